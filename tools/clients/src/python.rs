//! Python clients: runs kafka-python's own tests, and our application tests for the other clients, all with pytest.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use project::command::{command, quietly};
use project::install::python::{environment, pip};
use project::install::{Need, ensure_packages};
use project::workspace;

use super::{Outcome, PORT, Skip, Test, brokers, brokers_with, run_suite, selection};
use crate::security::{ACLS, Protocol, secrets};

const REQUIREMENTS: &str = "tests/clients/requirements.txt";
const ENVIRONMENT: &str = "python-clients";

/// Installs kafka-python, and unpacks the sources of its tests.
pub(crate) fn install_kafka_python(client: &str) -> Result<String> {
    let version = install(client)?;
    let sources = sources(&version);
    if !sources.join("test/__init__.py").exists() {
        unpack(&version)?;
    }
    fs::copy(workspace::root().join("tests/clients/service.py"), sources.join("test/service.py"))?;
    Ok(version)
}

fn unpack(version: &str) -> Result<()> {
    let downloads = workspace::target().join("kafka-python");
    fs::create_dir_all(&downloads)?;
    let mut download = pip(&python(), "download");
    download.args(["--no-deps", "--no-binary", ":all:", &format!("kafka-python=={version}"), "-d"]);
    quietly(download.arg(&downloads))?;
    let archive = downloads.join(format!("kafka_python-{version}.tar.gz"));
    quietly(command("tar", ["xzf"]).arg(archive).arg("-C").arg(&downloads))?;
    // Without this file Python would import its own package `test` instead.
    Ok(fs::write(sources(version).join("test/__init__.py"), "")?)
}

pub(crate) fn run_kafka_python(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    // Some members in these tests have a session timeout of 3 s, which is less than the default minimum.
    let settings = ["num.partitions=4", "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000"];
    // Some tests ask for a listener with a certain protocol.
    let ports = || ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].into_iter().zip(PORT..);
    let listeners: Vec<String> = ports().map(|(protocol, port)| format!("{protocol}://127.0.0.1:{port}")).collect();
    let own = [vec![format!("listeners={}", listeners.join(","))], secrets().tls_settings(), secrets().sasl_settings()];
    let settings: Vec<&str> = own.iter().flatten().map(String::as_str).chain(settings).chain(ACLS).collect();
    let _cluster = brokers_with(Protocol::Plaintext, 1, &settings, |_, options| options)?;
    fs::copy(secrets().path("ca.pem"), secrets().path("ca-cert"))?;
    let version = install(client)?;
    let folder = sources(&version);
    let mut pytest = pytest(&folder);
    pytest.envs(ports().map(|(protocol, port)| (format!("PORT_{protocol}"), port.to_string())));
    pytest.args(["-p", "test.service"]).env("KAFKA_VERSION", "4.2.0");
    // The tests require KAFKA_ROOT, but do not start a broker from it.
    pytest.env("KAFKA_ROOT", &folder).env("PYTHONPATH", &folder);
    run(pytest.arg("test/integration"), client, skips)
}

/// Creates the environment for all Python clients. Returns the version of this client.
pub(crate) fn install(client: &str) -> Result<String> {
    ensure_packages(Need::Clients)?;
    environment(ENVIRONMENT, REQUIREMENTS)?;
    let requirements = workspace::read(REQUIREMENTS)?;
    let version = requirements.lines().find_map(|line| line.strip_prefix(client)?.strip_prefix("=="));
    version.map(str::to_owned).with_context(|| format!("{REQUIREMENTS} names no version of {client}"))
}

pub(crate) fn python() -> PathBuf {
    workspace::target().join(ENVIRONMENT).join("bin/python")
}

fn sources(version: &str) -> PathBuf {
    workspace::target().join("kafka-python").join(format!("kafka_python-{version}"))
}

pub(crate) fn run_ours(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let cluster = brokers(3, &["group.initial.rebalance.delay.ms=0"])?;
    let mut pytest = pytest(&workspace::root().join("tests/clients"));
    run(
        pytest.arg(format!("test_{}.py", client.replace('-', "_"))).env("BOOTSTRAP", cluster.bootstrap()),
        client,
        skips,
    )
}

fn pytest(folder: &Path) -> Command {
    let mut pytest = command(python(), ["-B", "-m", "pytest", "-v", "--timeout=120", "--tb=short"]);
    pytest.args(["-p", "no:cacheprovider"]).current_dir(folder);
    pytest
}

fn run(pytest: &mut Command, client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    for skip in skips {
        pytest.args(["--deselect", &skip.test]);
    }
    pytest.args(["-k", &selection::texts().join(" or ")]);
    run_suite(client, pytest, verdicts)
}

/// Reads lines such as `file.py::test PASSED   [ 10%]`. A test's threads may print between its name and its verdict.
fn verdicts(printed: &str) -> Vec<(String, Outcome)> {
    let mut running = None;
    let all = printed.lines().filter_map(|line| {
        let named = line.split_once(' ').filter(|(name, _)| name.contains("::"));
        running = named.map(|(name, _)| name).or(running);
        let outcome = outcome(named.map_or(line, |(_, rest)| rest))?;
        Some((running.take()?.to_owned(), outcome))
    });
    all.collect()
}

fn outcome(text: &str) -> Option<Outcome> {
    Some(match text.split_whitespace().next()? {
        "PASSED" => Outcome::Passed,
        "SKIPPED" => Outcome::SkippedItself(text.trim_start_matches("SKIPPED").split('[').next()?.trim().to_owned()),
        "FAILED" | "ERROR" => Outcome::Failed,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_read_from_lines() {
        let printed = [
            "collected 14 items",
            "a.py::b[x] PASSED     [  7%]",
            "a.py::c SKIPPED (old) [ 14%]",
            "a.py::d Done!",
            "PASSED [ 21%]",
            "a.py::e ERROR [ 28%]",
            "ERROR a.py::e - OSError",
        ];
        let expected = [
            ("a.py::b[x]", Outcome::Passed),
            ("a.py::c", Outcome::SkippedItself("(old)".into())),
            ("a.py::d", Outcome::Passed),
            ("a.py::e", Outcome::Failed),
        ];
        assert_eq!(verdicts(&printed.join("\n")), expected.map(|(name, outcome)| (name.to_owned(), outcome)));
    }
}
