//! `cargo xtask check`: the part of the gate that is worth running after every edit.
//!
//! Invariants: a test program is left out only if it has passed, and neither it nor a file of its package has changed
//!   since. So an edit runs the unit tests of its crate and of the crates that use it.
//! Not here: optimised builds, slow unit tests, injected faults, fuzzing, most black-box tests: see `ci`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use project::build::{TESTS_AND_SIMULATOR, debug_cargo};
use project::command::{command, run as run_command};
use project::{install, workspace};
use serde::{Deserialize, Serialize};

use crate::ci::programs::{self, BLACK_BOX, Program};
use crate::ci::report::{self, Outcome};
use crate::ci::{Step, Tally};

/// Few, because the simulator is not optimised here.
const SEEDS: &str = "1..5";
/// A test that has once taken longer than this is left to the gate.
const SLOW: Duration = Duration::from_secs(1);

/// The black-box tests whose names begin like this. They are quick, and together they touch every part of a broker.
const BLACK_BOX_TESTS: [&str; 8] = [
    "clients::kcat::",
    "cluster::incidents::",
    "cluster::replication::",
    "configs::",
    "transactions::only_committed_records",
    "undelete::",
    "wire::records::",
    "wire::sessions::",
];

pub(crate) fn run() -> Result<()> {
    let (started, mut programs) = (Instant::now(), Vec::new());
    let step = |name: &str, run: &mut dyn FnMut(&mut Tally) -> Result<()>| Outcome::of(name.to_owned(), run);
    let mut done = vec![
        step("fmt", &mut |tally| Step::Fmt.run(&|_| true, tally)),
        step("tidy", &mut |tally| Step::Tidy.run(&|_| true, tally)),
        step("clippy", &mut |_| {
            run_command(debug_cargo("clippy", "dev").args(["--all-targets", "--", "-D", "warnings"]))
        }),
        step("build", &mut |_| {
            install::all()?;
            Program::build(debug_cargo("build", "dev").args(TESTS_AND_SIMULATOR)).map(|built| programs = built)
        }),
    ];
    if let Some(black_box) = programs.iter().find(|program| program.name == BLACK_BOX) {
        done.extend([
            step("test", &mut |tally| run_changed(&programs, tally)),
            step("sim", &mut |_| run_command(&mut command(workspace::debug_binary("sim"), ["--seeds", SEEDS]))),
            step("black-box", &mut |tally| run_black_box(black_box, tally)),
        ]);
    }
    report::conclude(&done, started.elapsed(), "Their output is above")
}

/// What earlier checks have found out.
#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// The programs that have passed, with the time of their newest file.
    passed: BTreeMap<PathBuf, SystemTime>,
    /// By program, the tests that have passed but were slow.
    slow: BTreeMap<String, BTreeSet<String>>,
}

fn run_changed(programs: &[Program], tally: &mut Tally) -> Result<()> {
    let path = workspace::target().join("check.json");
    let read = fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
    let (mut record, mut failed, mut left_out): (Record, _, _) = (read.unwrap_or_default(), Vec::new(), 0);
    let files: Vec<PathBuf> = workspace::files()?.iter().map(|file| workspace::root().join(file)).collect();
    for program in programs.iter().filter(|program| program.name != BLACK_BOX && !program.name.starts_with("fuzz")) {
        let inputs = files.iter().filter(|file| file.starts_with(&program.folder)).chain([&program.file]);
        let changed = inputs.filter_map(|file| modified(file)).max().unwrap_or_else(SystemTime::now);
        if record.passed.get(&program.file) == Some(&changed) {
            continue;
        }
        let (slow, earlier) = (record.slow.entry(program.name.clone()).or_default(), tally.times.len());
        left_out += slow.len();
        match programs::run(std::slice::from_ref(program), &|test| !slow.contains(test), tally) {
            Ok(()) => _ = record.passed.insert(program.file.clone(), changed),
            Err(_) => failed.push(program.name.as_str()),
        }
        let took_long =
            tally.times[earlier..].iter().filter(|(time, test)| time.wall > SLOW && !tally.failures.contains(test));
        slow.extend(took_long.map(|(_, test)| test.clone()));
        fs::write(&path, serde_json::to_vec(&record)?)?;
    }
    println!("{left_out} slow tests are left to the gate");
    ensure!(failed.is_empty(), "tests of {} have failed", failed.join(", "));
    Ok(())
}

fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).and_then(|it| it.modified()).ok()
}

fn run_black_box(program: &Program, tally: &mut Tally) -> Result<()> {
    let tests = program.tests(&[])?;
    let unknown = BLACK_BOX_TESTS.iter().find(|start| !tests.iter().any(|test| test.starts_with(*start)));
    ensure!(unknown.is_none(), "no test's name begins with {unknown:?}");
    let is_wanted = |test: &str| BLACK_BOX_TESTS.iter().any(|start| test.starts_with(start));
    programs::run(std::slice::from_ref(program), &is_wanted, tally)
}
