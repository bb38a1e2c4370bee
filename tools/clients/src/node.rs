//! Clients in JavaScript: our tests of typical applications, run by Node.js.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use project::command::{command, quietly};
use project::install::{Need, ensure_packages, once};
use project::workspace;
use serde_json::Value;

use super::{Outcome, Skip, Test, brokers, run_suite, selection};

/// A failed test leaves its clients connected, which keeps Node.js running.
const SECONDS_MAX: &str = "300";

/// The folder with the npm packages. The tests are copied into it, because Node.js looks for packages from the
/// importing file's folder.
pub(crate) fn home() -> PathBuf {
    workspace::target().join("node-clients")
}

/// Installs the packages of all JavaScript clients. Returns the version of this client.
pub(crate) fn install(client: &str) -> Result<String> {
    ensure_packages(Need::Suites)?;
    let wanted = workspace::read("tests/clients/package.json")?;
    once(&home(), &wanted, || {
        fs::write(home().join("package.json"), &wanted)?;
        quietly(command("npm", ["install", "--no-audit", "--no-fund"]).current_dir(home()))
    })?;
    let client = if client == "platformatic" { "@platformatic/kafka" } else { client };
    let wanted: Value = serde_json::from_str(&wanted)?;
    wanted["dependencies"][client].as_str().map(str::to_owned).with_context(|| format!("package.json has no {client}"))
}

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    ensure!(skips.is_empty(), "our own tests are not left out");
    let cluster = brokers(3, &["group.initial.rebalance.delay.ms=0"])?;
    let file = &format!("{client}.test.mjs");
    fs::copy(workspace::root().join("tests/clients").join(file), home().join(file)).context(file.to_owned())?;
    let mut node = command("timeout", [SECONDS_MAX, "node", "--test", "--test-reporter=tap"]);
    node.args(selection::texts().iter().map(|text| format!("--test-name-pattern={text}"))).arg(file);
    node.current_dir(home()).env("BOOTSTRAP", cluster.bootstrap());
    run_suite(client, &mut node, |printed| printed.lines().filter_map(outcome).collect())
}

/// Parses a line of the Test Anything Protocol, such as `ok 1 - name`.
fn outcome(line: &str) -> Option<(String, Outcome)> {
    let (outcome, rest) = match line.strip_prefix("not ") {
        Some(rest) => (Outcome::Failed, rest),
        None => (Outcome::Passed, line),
    };
    let (_, name) = rest.strip_prefix("ok ")?.split_once(" - ")?;
    (!name.contains("# SKIP test name does not match")).then(|| (name.to_owned(), outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_read_from_lines() {
        assert_eq!(outcome("ok 1 - a name"), Some(("a name".into(), Outcome::Passed)));
        assert_eq!(outcome("not ok 2 - a name"), Some(("a name".into(), Outcome::Failed)));
        assert_eq!(outcome("# Subtest: a name"), None);
    }
}
