//! `cargo xtask check`: tells quickly whether an edit works.
//!
//! The unit tests of a crate run as soon as they are linked, while cargo builds the crates above it. Real brokers come
//! next, and the formatting and the house rules last. No test program or step begins after one has failed.
//! Invariants: nothing is installed. A test program is left out only if it has passed, and neither it nor a file of its
//!   package has changed since. So an edit runs the tests of its crate and of the crates that use it.
//! Not here: slow tests and seeds (`cargo xtask test`), and clippy (`cargo xtask lint`).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use project::build::dev_cargo;
use project::workspace;
use serde::{Deserialize, Serialize};

use crate::runner::programs::{BLACK_BOX, Program};
use crate::runner::report::{self, Outcome};
use crate::runner::selection::{self, BLACK_BOX_OF_CHECK};
use crate::runner::{Skip, Step, Suite, Tally, Time, parallel};

/// A test that has once taken longer than this is left to `cargo xtask test`. The build runs beside the tests, so the
/// wall time is a rough measure.
const SLOW: Time = Time { cpu: Duration::from_millis(300), wall: Duration::from_secs(2) };
const RECORD_FILE: &str = "check.json";

pub(crate) fn run() -> Result<()> {
    let (started, mut done, mut black_box) = (Instant::now(), Vec::new(), Vec::new());
    Suite::Test.prepare()?;
    for step in [Step::Unit, Step::BlackBox, Step::Fmt, Step::Tidy] {
        done.push(Outcome::of(step.name(), |tally| match step {
            Step::Unit => build_and_run_changed(tally).map(|built| black_box = built),
            Step::BlackBox => run_black_box(&black_box, tally),
            _ => step.run(Suite::Lint, &|_| true, tally),
        }));
        if done.iter().any(Outcome::has_failed) {
            break;
        }
    }
    report::conclude(&done, started.elapsed(), "The output is above")?;
    println!("Left out: slower tests (`cargo xtask test`), and clippy (`cargo xtask lint --only clippy`).");
    Ok(())
}

/// Builds all tests, and runs those that an edit may have affected. Returns the black-box tests, which it does not run.
fn build_and_run_changed(tally: &mut Tally) -> Result<Vec<Program>> {
    let (mut record, mut later, mut result) = (Record::load()?, Vec::new(), Ok(()));
    Program::build_each(dev_cargo("build").arg("--tests"), |program| {
        if program.is_of_a_crate && program.is_rebuilt && result.is_ok() {
            result = record.run_if_changed(&program, tally);
        } else {
            later.push(program);
        }
    })?;
    result?;
    let (black_box, mut others): (Vec<_>, Vec<_>) = later.into_iter().partition(|program| program.name == BLACK_BOX);
    others.retain(|program| !program.name.starts_with("fuzz"));
    others.sort_by_key(|program| !program.is_rebuilt);
    others.iter().try_for_each(|program| record.run_if_changed(program, tally))?;
    Ok(black_box)
}

fn run_black_box(programs: &[Program], tally: &mut Tally) -> Result<()> {
    let is_wanted = |test: &str| selection::has(BLACK_BOX_OF_CHECK, test);
    parallel::run(programs[0].runnable(Suite::Test, &is_wanted, tally)?, tally)
}

/// What earlier checks have found out.
#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// The programs that have passed, with the time of their newest file.
    passed: BTreeMap<PathBuf, SystemTime>,
    /// By package and program, how long each test took when it last passed.
    times: BTreeMap<String, BTreeMap<String, Time>>,
    /// The files of the working tree, with the times of their last changes.
    #[serde(skip)]
    files: Vec<(PathBuf, SystemTime)>,
}

impl Record {
    fn load() -> Result<Record> {
        let saved = fs::read(Suite::Test.file(RECORD_FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let files = workspace::files()?.into_iter().map(|file| workspace::root().join(file));
        let files = files.map(|file| (file.clone(), modified(&file))).collect();
        Ok(Record { files, ..saved.unwrap_or_default() })
    }

    /// Runs the program's tests that are not known to be slow, the quickest first. New tests count as the quickest.
    fn run_if_changed(&mut self, program: &Program, tally: &mut Tally) -> Result<()> {
        let of_package = self.files.iter().filter(|(file, _)| file.starts_with(&program.folder));
        let changed = of_package.map(|(_, time)| *time).fold(modified(&program.file), SystemTime::max);
        if self.passed.get(&program.file) == Some(&changed) {
            return Ok(());
        }
        let times = self.times.entry(program.folder.join(&program.name).display().to_string()).or_default();
        let is_quick = |test: &str| times.get(test).is_none_or(|time| time.cpu <= SLOW.cpu && time.wall <= SLOW.wall);
        let mut tests = program.runnable(Suite::Test, &|_| true, tally)?;
        tally.skips.extend(tests.extract_if(.., |test| !is_quick(&test.name)).map(|test| Skip::as_slow(&test.name)));
        tests.sort_by_key(|test| times.get(&test.name).copied());
        let earlier = tally.times.len();
        let result = parallel::run(tests, tally);
        let passed = tally.times[earlier..].iter().filter(|(_, test)| !tally.failures.contains(test));
        times.extend(passed.map(|(time, test)| (test.clone(), *time)));
        if result.is_ok() {
            self.passed.insert(program.file.clone(), changed);
        }
        fs::write(Suite::Test.file(RECORD_FILE), serde_json::to_vec(self)?)?;
        result
    }
}

fn modified(file: &Path) -> SystemTime {
    fs::metadata(file).and_then(|it| it.modified()).unwrap_or_else(|_| SystemTime::now())
}
