//! Stores results of benchmarks: one line of JSON for each run, in bench-results/.
//!
//! Invariants: each line names the commit that was measured. Nothing is stored from a tree with uncommitted changes.
//! Not here: measuring.

use std::fs::{self, File};
use std::io::Write;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::command::{command, output};
use crate::workspace;

/// Whether the tree has no uncommitted changes. Results in bench-results/ do not count.
fn tree_is_clean() -> Result<bool> {
    let changed = output(&mut command("git", ["status", "--porcelain", "--", ".", ":!bench-results"]))?;
    Ok(changed.trim().is_empty())
}

/// Returns an error if the tree has uncommitted changes.
pub(crate) fn require_clean_tree() -> Result<()> {
    ensure!(tree_is_clean()?, "the tree has changes: a result must name the commit that it measured");
    Ok(())
}

/// Stores a result as [`append`] does. If the tree has uncommitted changes, prints that the result is not stored.
pub(crate) fn append_if_clean(file: &str, what: Value) -> Result<()> {
    if tree_is_clean()? {
        return append(file, what);
    }
    println!("not kept: the tree has changes");
    Ok(())
}

/// Appends a result to `bench-results/<file>.jsonl`.
pub(crate) fn append(file: &str, what: Value) -> Result<()> {
    require_clean_tree()?;
    let mut line = json!({
        "commit": output(&mut command("git", ["rev-parse", "HEAD"]))?.trim(),
        "date": output(&mut command("date", ["-u", "+%FT%TZ"]))?.trim(),
        "machine": machine()?,
    });
    let fields = line.as_object_mut().expect("an object was just made");
    fields.extend(what.as_object().context("a run is an object")?.clone());
    let folder = workspace::root().join("bench-results");
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{file}.jsonl"));
    let mut results =
        File::options().create(true).append(true).open(&path).with_context(|| path.display().to_string())?;
    writeln!(results, "{line}").with_context(|| path.display().to_string())?;
    println!("kept in bench-results/{file}.jsonl");
    Ok(())
}

/// Describes the machine, so that results can be compared: processor, cores, memory, kernel, file system.
fn machine() -> Result<Value> {
    let cpu_info = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpu_info.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let memory_info = fs::read_to_string("/proc/meminfo")?;
    let memory = memory_info.lines().find_map(|line| line.strip_prefix("MemTotal:")).unwrap_or_default();
    let kib: u64 = memory.trim().trim_end_matches(" kB").parse().unwrap_or(0);
    let file_system = output(command("stat", ["-f", "-c", "%T"]).arg(workspace::target()))?;
    Ok(json!({
        "cpu": model.trim_start_matches([' ', '\t', ':']),
        "cores": std::thread::available_parallelism()?.get(),
        "memory_gib": kib >> 20,
        "kernel": output(&mut command("uname", ["-r"]))?.trim(),
        "file_system": file_system.trim(),
    }))
}
