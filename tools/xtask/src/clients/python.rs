//! Python clients: runs kafka-python's own tests, and our application tests for the other clients, all with pytest.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Outcome, Skip, Test, brokers, run_suite};
use crate::command::{command, quietly};
use crate::tools::{Need, ensure_packages, pip, python_environment};
use crate::workspace;

const REQUIREMENTS: &str = "tests/clients/requirements.txt";
const ENVIRONMENT: &str = "python-clients";

/// Installs kafka-python, and unpacks the sources of its tests.
pub(crate) fn install_kafka_python() -> Result<String> {
    let version = install("kafka-python")?;
    let sources = sources(&version);
    if sources.join("test/service.py").exists() {
        return Ok(version);
    }
    let downloads = workspace::target().join("kafka-python");
    fs::create_dir_all(&downloads)?;
    let mut download = pip(&python(), "download");
    download.args(["--no-deps", "--no-binary", ":all:", &format!("kafka-python=={version}"), "-d"]);
    quietly(download.arg(&downloads))?;
    let archive = downloads.join(format!("kafka_python-{version}.tar.gz"));
    quietly(command("tar", ["xzf"]).arg(archive).arg("-C").arg(&downloads))?;
    // Without this file Python would import its own package `test` instead.
    fs::write(sources.join("test/__init__.py"), "")?;
    fs::copy(workspace::root().join("tests/clients/service.py"), sources.join("test/service.py"))?;
    Ok(version)
}

/// Runs kafka-python's own tests.
pub(crate) fn run_kafka_python(skips: &[Skip]) -> Result<Vec<Test>> {
    // Some members in these tests have a session timeout of 3 s, which is less than the default minimum.
    let settings = ["num.partitions=4", "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000"];
    let peer = brokers(1, &settings)?;
    let version = install("kafka-python")?;
    let folder = sources(&version);
    let mut pytest = pytest(&folder);
    pytest.env("KAFKA_URI", format!("kafka://{}", peer.bootstrap())).env("KAFKA_VERSION", "4.2.0");
    // The tests require KAFKA_ROOT, but do not start a broker from it.
    pytest.env("KAFKA_ROOT", &folder).env("PYTHONPATH", &folder);
    run(pytest.arg("test/integration"), "kafka-python", skips)
}

pub(crate) fn install_confluent() -> Result<String> {
    install("confluent-kafka")
}

pub(crate) fn run_confluent(skips: &[Skip]) -> Result<Vec<Test>> {
    run_ours("confluent-kafka", "test_confluent_kafka.py", skips)
}

pub(crate) fn install_aiokafka() -> Result<String> {
    install("aiokafka")
}

pub(crate) fn run_aiokafka(skips: &[Skip]) -> Result<Vec<Test>> {
    run_ours("aiokafka", "test_aiokafka.py", skips)
}

/// Creates the environment for all Python clients. Returns the version of this client.
fn install(client: &str) -> Result<String> {
    ensure_packages(Need::Clients)?;
    python_environment(ENVIRONMENT, REQUIREMENTS)?;
    let requirements = fs::read_to_string(workspace::root().join(REQUIREMENTS))?;
    let version = requirements.lines().find_map(|line| line.strip_prefix(client)?.strip_prefix("=="));
    version.map(str::to_owned).with_context(|| format!("{REQUIREMENTS} names no version of {client}"))
}

fn python() -> PathBuf {
    workspace::target().join(ENVIRONMENT).join("bin/python")
}

fn sources(version: &str) -> PathBuf {
    workspace::target().join("kafka-python").join(format!("kafka_python-{version}"))
}

fn run_ours(client: &str, file: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let peer = brokers(3, &["group.initial.rebalance.delay.ms=0"])?;
    let mut pytest = pytest(&workspace::root().join("tests/clients"));
    run(pytest.arg(file).env("BOOTSTRAP", peer.bootstrap()), client, skips)
}

fn pytest(folder: &Path) -> Command {
    let mut pytest =
        command(&python().display().to_string(), ["-B", "-m", "pytest", "-v", "--timeout=120", "--tb=short"]);
    pytest.args(["-p", "no:cacheprovider"]).current_dir(folder);
    pytest
}

fn run(pytest: &mut Command, client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    for skip in skips {
        pytest.args(["--deselect", &skip.test]);
    }
    run_suite(client, pytest, |said| said.lines().filter_map(outcome).collect())
}

/// Parses a line such as `file.py::test PASSED   [ 10%]`.
fn outcome(line: &str) -> Option<(String, Outcome)> {
    let (name, rest) = line.split_once(' ').filter(|(name, _)| name.contains("::"))?;
    let outcome = match rest.split_whitespace().next()? {
        "PASSED" => Outcome::Passed,
        "SKIPPED" => Outcome::SkippedItself(rest.trim_start_matches("SKIPPED").split('[').next()?.trim().to_owned()),
        "FAILED" | "ERROR" => Outcome::Failed,
        _ => return None,
    };
    Some((name.to_owned(), outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_read_from_lines() {
        assert_eq!(outcome("a.py::test_b[x] PASSED     [  7%]"), Some(("a.py::test_b[x]".into(), Outcome::Passed)));
        assert_eq!(
            outcome("a.py::b SKIPPED (old) [ 7%]"),
            Some(("a.py::b".into(), Outcome::SkippedItself("(old)".into())))
        );
        assert_eq!(outcome("a.py::b ERROR [ 7%]"), Some(("a.py::b".into(), Outcome::Failed)));
        assert_eq!(outcome("collected 14 items"), None);
    }
}
