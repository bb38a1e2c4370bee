//! The stored results: one line of JSON for each row, in bench-results/rows.jsonl.
//!
//! Invariants: each line names the commit and the machine that were measured. Only figures of the profile `dist` are
//!   stored, and none from a tree with uncommitted changes.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use project::build::{self, Binary};
use project::command::{command, output};
use project::workspace;
use serde::{Deserialize, Serialize};

use crate::docs::CHART;
use crate::memory;
use crate::turns::Turns;

const FILE: &str = "bench-results/rows.jsonl";
const CANNOT_STORE: &str = "cannot store the figures (--no-store only prints them)";

/// The saved result of one row of the table of measurements.
#[derive(Deserialize, Serialize)]
pub(crate) struct StoredRow {
    pub row: String,
    pub origin: Origin,
    pub turns: Turns,
}

/// The commit and the machine that a result was measured on.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Origin {
    pub commit: String,
    pub date: String,
    pub cpu: String,
    pub cores: usize,
    pub memory_gib: u64,
    pub kernel: String,
    /// A description of the file system and the disk that had the brokers' data.
    pub storage: String,
    /// A remark that the docs print with the machine, such as how Kafka was warmed up. It has whole sentences.
    pub note: String,
}

impl Origin {
    /// Builds the programs in the Cargo profile `dist`, and notes the commit and the machine. The working tree must be
    /// clean during the build, and may be edited while the measurement runs.
    pub(crate) fn build(programs: &[Binary]) -> Result<Self> {
        if let Some(program) = programs.iter().find(|program| program.is_prebuilt_outside_dist()) {
            bail!("{CANNOT_STORE}: {} names no program in a folder `dist`", program.variable);
        }
        let commit = clean_commit()?;
        build::choose_dist()?;
        build::binaries(programs)?;
        ensure!(clean_commit()? == commit, "{CANNOT_STORE}: the commit has changed during the build");
        Ok(Self {
            commit,
            date: stdout_of("date", "-u +%FT%TZ")?,
            cpu: proc_field("/proc/cpuinfo", "model name")?,
            cores: std::thread::available_parallelism()?.get(),
            memory_gib: memory::bytes_of("MemTotal")? >> 30,
            kernel: stdout_of("uname", "-r")?,
            ..Self::default()
        })
    }
}

/// Returns the current commit. Fails if the tree has changes, except in the results and the files that show them.
fn clean_commit() -> Result<String> {
    let changes = stdout_of("git", &format!("status --porcelain -- . :!bench-results :!*.md :!{CHART}"))?;
    ensure!(changes.is_empty(), "{CANNOT_STORE}: the tree has changes, and a result must name its commit");
    stdout_of("git", "rev-parse HEAD")
}

fn stdout_of(program: &str, arguments: &str) -> Result<String> {
    Ok(output(&mut command(program, arguments.split(' ')))?.trim().to_owned())
}

/// The value in the line `name: value` of a file in /proc. It is empty if there is no such line.
fn proc_field(file: &str, name: &str) -> Result<String> {
    let text = fs::read_to_string(file)?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    Ok(value.trim_start_matches([' ', '\t', ':']).to_owned())
}

pub(crate) fn all() -> Result<Vec<StoredRow>> {
    workspace::read(FILE)?.lines().map(|line| serde_json::from_str(line).context(FILE)).collect()
}

/// Saves a row's result in place of its earlier one. The other rows' lines are copied as text, so their digits stay.
pub(crate) fn put(row: &str, origin: Origin, turns: Turns) -> Result<()> {
    let text = workspace::read(FILE)?;
    let new = serde_json::to_string(&StoredRow { row: row.to_owned(), origin, turns })?;
    let others = text.lines().zip(all()?).filter(|(_, stored)| stored.row != row);
    let mut lines = Vec::from_iter(others.map(|(line, _)| line).chain([new.as_str()]));
    lines.sort_unstable();
    fs::write(workspace::root().join(FILE), lines.join("\n") + "\n").context(FILE)
}
