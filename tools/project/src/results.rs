//! Stores results of benchmarks: one line of JSON for each command, in bench-results/.
//!
//! Invariants: each line names the commit that was measured. Nothing is stored from a tree with uncommitted changes.
//!   Only [`prepare`] makes a [`Store`], and it builds the programs of a run that stores in the profile `dist`.
//! Not here: measuring.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::build::{self, Binary};
use crate::command::{command, output};
use crate::workspace;

/// The last line of a program's output that is a JSON object.
pub fn last_json(output: &str) -> Result<Value> {
    let line = output.lines().rfind(|line| line.starts_with('{'));
    Ok(serde_json::from_str(line.with_context(|| format!("no line of JSON in\n{output}"))?)?)
}

#[derive(Clone, Copy)]
pub enum Storing {
    Never,
    /// The run fails at its start if it cannot store them.
    Required,
    /// The run takes place in any case.
    IfPossible,
}

impl Storing {
    pub fn unless(self, no_store: bool) -> Self {
        if no_store { Storing::Never } else { self }
    }
}

/// Builds the programs of a run: in the profile `dist` if its figures will be stored, and otherwise in `measure`.
pub fn prepare(storing: Storing, binaries: &[Binary]) -> Result<Store> {
    let origin = match storing {
        Storing::Never => None,
        Storing::Required => {
            Some(Origin::now(binaries).context("cannot store the figures (--no-store only prints them)")?)
        }
        Storing::IfPossible => {
            Origin::now(binaries).inspect_err(|error| println!("the figures will not be stored: {error:#}")).ok()
        }
    };
    if origin.is_some() {
        build::choose_dist()?;
    }
    println!("what is built for this run has the profile {}: compare it only with such builds", build::profile());
    build::binaries(binaries)?;
    let store = Store(origin);
    store.require_same_tree().map(|()| store)
}

/// Takes the figures of one run. It drops them if the run stores none.
pub struct Store(Option<Origin>);

impl Store {
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Fails if the tree has changed since the run began. Call it after a build; later changes do no harm.
    pub fn require_same_tree(&self) -> Result<()> {
        let Some(origin) = &self.0 else { return Ok(()) };
        let is_same = clean_commit().is_ok_and(|commit| commit == origin.commit);
        ensure!(is_same, "the tree has changed, so the programs may not be those of commit {}", origin.commit);
        Ok(())
    }

    /// Stores a result in `bench-results/<file>.jsonl`, replacing the previous result of the same command.
    pub fn put(&self, file: &str, what: Value) -> Result<()> {
        self.0.as_ref().map_or(Ok(()), |origin| origin.store(file, what))
    }
}

/// The current commit. Fails if the tree has changes, except in bench-results/ and the pages that show those results.
fn clean_commit() -> Result<String> {
    let changed = output(&mut command("git", ["status", "--porcelain", "--", ".", ":!bench-results", ":!*.md"]))?;
    ensure!(changed.trim().is_empty(), "the tree has changes, and a result must name the commit that it measured");
    Ok(output(&mut command("git", ["rev-parse", "HEAD"]))?.trim().to_owned())
}

/// The commit and the machine that results come from. A run takes them at its start: the tree may change later.
struct Origin {
    commit: String,
    machine: Value,
}

impl Origin {
    /// Fails if figures of these programs must not be stored.
    fn now(binaries: &[Binary]) -> Result<Self> {
        if let Some(binary) = binaries.iter().find(|binary| binary.is_prebuilt_outside_dist()) {
            bail!("{} names no program in a folder `dist`, and only that profile is published", binary.variable);
        }
        Ok(Self { commit: clean_commit()?, machine: machine()? })
    }

    fn store(&self, file: &str, what: Value) -> Result<()> {
        let date = output(&mut command("date", ["-u", "+%FT%TZ"]))?;
        let mut line = json!({ "commit": self.commit, "date": date.trim(), "machine": self.machine });
        let fields = line.as_object_mut().expect("an object was just made");
        fields.extend(what.as_object().context("a run is an object")?.clone());
        let lines = replace(&stored(file)?, &line)?;
        fs::create_dir_all(workspace::root().join("bench-results"))?;
        fs::write(path(file), lines).with_context(|| path(file).display().to_string())?;
        println!("stored in bench-results/{file}.jsonl");
        Ok(())
    }
}

/// The lines of `bench-results/<file>.jsonl`, oldest first; none if the file is missing.
pub fn stored(file: &str) -> Result<String> {
    if path(file).exists() { workspace::read(path(file)) } else { Ok(String::new()) }
}

fn path(file: &str) -> PathBuf {
    workspace::root().join(format!("bench-results/{file}.jsonl"))
}

/// Removes the lines of `stored` that came from the same command as `new`, and appends `new`.
fn replace(stored: &str, new: &Value) -> Result<String> {
    let mut lines = String::new();
    for line in stored.lines() {
        if command_of(serde_json::from_str(line)?) != command_of(new.clone()) {
            lines += &format!("{line}\n");
        }
    }
    Ok(format!("{lines}{new}\n"))
}

/// Reduces a result to the fields that identify its command. Drops the commit, date and machine, the measurements, the
/// number and length of rounds, and unset options.
fn command_of(result: Value) -> Value {
    const IGNORED: [&str; 9] = ["commit", "date", "machine", "result", "ratios", "gaps", "rounds", "warm", "seconds"];
    let Value::Object(fields) = result else { return result };
    let counts = |(name, value): &(String, Value)| !IGNORED.contains(&&**name) && !value.is_null() && *value != false;
    fields.into_iter().filter(counts).map(|(name, value)| (name, command_of(value))).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_replaces_only_that_of_the_same_command() {
        let old = json!({ "commit": "a", "options": { "load": "closed", "rounds": 3 }, "ratios": [1] });
        let other = json!({ "commit": "a", "options": { "load": "java", "rounds": 3 }, "ratios": [2] });
        let new = json!({ "commit": "b", "options": { "load": "closed", "rounds": 4, "disk": null }, "ratios": [3] });
        assert_eq!(replace(&format!("{old}\n{other}\n"), &new).unwrap(), format!("{other}\n{new}\n"));
    }
}
