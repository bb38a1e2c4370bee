//! Apache Kafka's own integration tests, with our processes as their brokers. The Java program in `tests/clients/kafka`
//! runs them; this module installs and starts it, and reads its verdicts.
//!
//! Invariants: only a run without flags for that program may be written into the table.
//! Why `skips.txt` has no entries for this suite: hundreds of tests are left out, so `left-out.txt` names them by
//!   patterns, and others end when they ask for an object inside Kafka's broker.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use project::build::{self, COMMAND, SERVER};
use project::command::{command, quietly};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use super::{Outcome, Skip, Test, java, logs, selection};

pub(crate) const NAME: &str = "kafka";
const SOURCES: &str = "tests/clients/kafka";

/// The flags after `--`, such as `--continue` or `--server kafka`. `Options.java` describes them.
static FLAGS: OnceLock<Vec<String>> = OnceLock::new();

pub(crate) fn choose_flags(flags: &[String]) {
    FLAGS.get_or_init(|| flags.to_vec());
}

fn flags() -> &'static [String] {
    FLAGS.get().map_or(&[], Vec::as_slice)
}

/// Whether the counts are those of all tests against this broker.
pub(crate) fn is_whole_run() -> bool {
    flags().iter().all(|flag| flag == "--continue")
}

/// Fetches the jars of both releases if necessary, and compiles the program. Returns the newer release.
pub(crate) fn install(client: &str) -> Result<String> {
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::Suites)?;
    build::binaries(&[SERVER, COMMAND])?;
    let (sources, home) = (workspace::root().join(SOURCES), java::home(client));
    let pom = workspace::read(sources.join("pom.xml"))?;
    let older_pom = pom
        .replace("${release}", &kafka::pom_property(&pom, "older.release")?)
        .replace("<activeByDefault>true", "<activeByDefault>false");
    for (name, pom) in [("newer", &pom), ("older", &older_pom)] {
        let jars = home.join(name);
        once(&jars, pom, || {
            fs::write(jars.join("pom.xml"), pom)?;
            kafka::fetch_jars(&jars.join("pom.xml"), &jars)
        })?;
    }
    // Two lints are off because they are about the manifests and annotations of the jars.
    let mut compiler = command("javac", ["-proc:none", "-Xlint:all,-path,-classfile", "-Werror", "-d"]);
    compiler.arg(workspace::empty_folder(home.join("classes"))?).arg("-cp").arg(home.join("newer/*"));
    let mut files: Vec<PathBuf> = fs::read_dir(&sources)?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "java"));
    quietly(compiler.args(files))?;
    kafka::pom_property(&pom, "release")
}

/// Each text of `--test` is a regular expression here.
pub(crate) fn run(client: &str, _skips: &[Skip]) -> Result<Vec<Test>> {
    // A run that judges a failure must not overwrite the results from which the whole run continues.
    let is_whole = is_whole_run() && selection::texts().is_empty();
    let mut logs = logs(client)?.join(if is_whole { "whole" } else { "chosen" });
    if !flags().iter().any(|flag| flag == "--continue") {
        logs = workspace::empty_folder(logs)?;
    }
    let home = java::home(client);
    let mut suite = command("java", java::FLAGS);
    suite.arg("-cp").arg(home.join("classes")).arg("Suite").arg("--home").arg(&home);
    suite.arg("--sources").arg(workspace::root().join(SOURCES)).arg("--logs").arg(&logs);
    suite.arg("--server").arg(SERVER.path()).arg("--command").arg(COMMAND.path());
    suite.arg("--tests").arg(selection::texts().join("|")).args(flags());
    let status = suite.status().context("java")?;
    // The program removes this file when it starts, and writes it when it has run all tests.
    let verdicts = fs::read_to_string(logs.join("verdicts.tsv"));
    let verdicts = verdicts.with_context(|| format!("the tests ended with {status}; `-- --continue` goes on"))?;
    verdicts.lines().map(|line| parse(line, &logs)).collect()
}

/// Parses a line that `Result.java` has written.
fn parse(line: &str, logs: &Path) -> Result<Test> {
    let fields: Vec<&str> = line.split('\t').collect();
    let [word, test, variant, _seconds, remark, _junit_id] = fields[..] else { bail!("not a verdict: {line}") };
    let outcome = match word {
        "passed" => Outcome::Passed,
        "passed-alone" => Outcome::PassedAlone,
        "failed" | "failed-twice" => Outcome::Failed,
        "left-out" => {
            let kind = remark.split_once(": ").map_or("", |(kind, _)| kind);
            ensure!(!kind.is_empty(), "{test} is left out without a reason");
            Outcome::LeftOut(kind.to_owned())
        }
        _ => bail!("not a verdict: {line}"),
    };
    let log = logs.join(format!("{test}.failure"));
    Ok(Test { name: format!("{test} {variant}").trim_end().to_owned(), outcome, log })
}

/// Moves the tests that a suite has left out from `tests` to `skips`.
pub(crate) fn move_left_out(client: &str, tests: &mut Vec<Test>, skips: &mut Vec<Skip>) {
    tests.retain(|test| {
        let Outcome::LeftOut(reason) = &test.outcome else { return true };
        skips.push(Skip { client: client.to_owned(), test: test.name.clone(), reason: reason.clone() });
        false
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_has_its_outcome_and_the_kind_of_its_reason() {
        let outcome = |line: &str| parse(line, Path::new("logs")).ok().map(|test| test.outcome);
        assert_eq!(outcome("passed\tT.a\t#1\t3\t\tid"), Some(Outcome::Passed));
        assert_eq!(outcome("passed-alone\tT.a\t\t3\ttimed out\tid"), Some(Outcome::PassedAlone));
        assert_eq!(outcome("failed-twice\tT.a\t\t3\ttimed out\tid"), Some(Outcome::Failed));
        assert_eq!(outcome("left-out\tT.a\t\t0\tplugins: It needs: one.\t"), Some(Outcome::LeftOut("plugins".into())));
        assert_eq!(outcome("left-out\tT.a\t\t0\t\t"), None);
        assert_eq!(outcome("passed\tT.a"), None);
    }
}
