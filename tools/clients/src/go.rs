//! Clients written in Go. Their modules include the tests, which are compiled here and run against a cluster.
//!
//! Invariants: only tests that need a broker run.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::broker::Broker;
use project::command::{command, output, quietly};
use project::install::{Need, ensure_packages};
use project::workspace;
use serde_json::{Value, json};

use super::{Outcome, Skip, Test, brokers_with, logs, run_suite, selection};
use crate::security::{self, Protocol, secrets};

/// A module whose tests need a broker.
pub(crate) struct Module {
    client: &'static str,
    path: &'static str,
    version: &'static str,
    /// The package that holds the tests.
    package: &'static str,
    build_flags: &'static [&'static str],
    /// Only files whose names begin with this prefix are searched for tests.
    files: &'static str,
    /// A test needs a broker if it contains one of these calls. Empty: all tests in these files need one.
    calls: &'static [&'static str],
}

pub(crate) const FRANZ: Module = Module {
    client: "franz-go",
    path: "github.com/twmb/franz-go",
    version: "v1.22.6",
    package: "pkg/kgo",
    build_flags: &[],
    files: "",
    calls: &["newTestClient(", "getSeedBrokers()", "tmpTopic"],
};

const SARAMA: Module = Module {
    client: "sarama",
    path: "github.com/IBM/sarama",
    version: "v1.63.0",
    package: ".",
    build_flags: &["-tags", "functional"],
    files: "functional_",
    calls: &[],
};

/// This test stops reading after any two topics, and then misses one of its own if `__consumer_offsets` came first. So
/// it runs alone, and gets several attempts.
const RACY: &str = "Test848RegexBrokerResolves";
const RACY_ATTEMPTS: usize = 30;

/// The proxy whose API sarama's tests use to break connections.
const PROXY: &str = "github.com/Shopify/toxiproxy/v2/cmd/server@v2.13.0";
const PROXY_API: u16 = 8474;
/// Ports where sarama's tests expect brokers 1 to 5.
const PROXY_PORTS: std::ops::Range<u16> = 29_091..29_096;

pub(crate) fn run_franz(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let protocol = security::protocol_for(client);
    let cluster = brokers_with(protocol, 3, &["group.initial.rebalance.delay.ms=0"], |_, options| options)?;
    FRANZ.run(skips, |test| {
        // The default, half a million records, is meant for faster machines.
        test.env("KGO_SEEDS", cluster.bootstrap()).env("KGO_TEST_RECORDS", "50000").env("KGO_LOG_LEVEL", "none");
        if protocol == Protocol::Ssl {
            test.env("KGO_TEST_TLS", format!("ca:{}", secrets().path("ca.pem")));
        }
    })
}

/// Compiles sarama's tests and the proxy that they use to break connections.
pub(crate) fn install_sarama(_client: &str) -> Result<String> {
    let version = SARAMA.install()?;
    quietly(command("go", ["install", PROXY]).env("GOBIN", home()))?;
    Ok(version)
}

pub(crate) fn run_sarama(_client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let settings = ["group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false"];
    let cluster = brokers_with(Protocol::Plaintext, PROXY_PORTS.len().try_into()?, &settings, |node, options| {
        options.arguments(&["--advertised-addr", &format!("127.0.0.1:{}", i32::from(PROXY_PORTS.start) + node - 1)])
    })?;
    let routes = (1..).zip(PROXY_PORTS).zip(&cluster.brokers);
    let routes: Vec<Value> = routes
        .map(|((id, port), node)| {
            json!({ "name": format!("kafka{id}"), "listen": format!("127.0.0.1:{port}"), "upstream": node.bootstrap(), "enabled": true })
        })
        .collect();
    let config = logs(SARAMA.client)?.join("proxies.json");
    fs::write(&config, Value::from(routes).to_string())?;
    let mut proxy = command(home().join("server"), ["-host", "127.0.0.1", "-config"]);
    proxy.arg(&config);
    let mut proxy = Broker::foreign(proxy, PROXY_API, logs(SARAMA.client)?.join("proxy.log"))?;
    proxy.start()?;
    proxy.await_ready()?;
    SARAMA.run(skips, |test| {
        test.env("TOXIPROXY_ADDR", format!("http://localhost:{PROXY_API}")).env("KAFKA_VERSION", "4.1.0");
    })
}

impl Module {
    pub(crate) fn install(&self) -> Result<String> {
        ensure_packages(Need::Clients)?;
        fs::create_dir_all(home())?;
        let mut build = command("go", ["test", "-c"]);
        build.args(self.build_flags).arg("-o").arg(self.binary()).arg(format!("./{}", self.package));
        quietly(build.current_dir(self.folder()?))?;
        Ok(self.version.trim_start_matches('v').to_owned())
    }

    /// The folder that go has unpacked the module into. Downloads the module if necessary.
    fn folder(&self) -> Result<PathBuf> {
        let module = format!("{}@{}", self.path, self.version);
        let printed: Value = serde_json::from_str(&output(&mut command("go", ["mod", "download", "-json", &module]))?)?;
        Ok(printed["Dir"].as_str().context(module)?.into())
    }

    fn binary(&self) -> PathBuf {
        home().join(format!("{}.test", self.client))
    }

    fn run(&self, skips: &[Skip], prepare: impl Fn(&mut Command)) -> Result<Vec<Test>> {
        let folder = self.folder()?.join(self.package);
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(&folder)? {
            let file = entry?;
            let name = file.file_name().to_string_lossy().into_owned();
            if name.starts_with(self.files) && name.ends_with("_test.go") {
                names.extend(tests_in(&fs::read_to_string(file.path())?, self.calls));
            }
        }
        names.retain(|name| selection::includes(name) && !skips.iter().any(|skip| skip.test == *name));
        let mut results = Vec::new();
        if names.remove(RACY) {
            for _ in 0..RACY_ATTEMPTS {
                results = self.run_named(&[RACY.to_owned()], skips, &prepare)?;
                if results.iter().all(|test| test.outcome == Outcome::Passed) {
                    break;
                }
            }
        }
        if !names.is_empty() {
            results.extend(self.run_named(&Vec::from_iter(names), skips, &prepare)?);
        }
        Ok(results)
    }

    fn run_named(&self, names: &[String], skips: &[Skip], prepare: &impl Fn(&mut Command)) -> Result<Vec<Test>> {
        let folder = self.folder()?.join(self.package);
        let mut tests = command(self.binary(), ["-test.v=test2json", "-test.timeout=20m"]);
        tests.args(["-test.run", &format!("^({})$", names.join("|"))]).current_dir(folder);
        let parts: Vec<String> =
            skips.iter().filter(|skip| is_part(&skip.test)).map(|skip| pattern(&skip.test)).collect();
        if !parts.is_empty() {
            tests.args(["-test.skip", &parts.join("|")]);
        }
        prepare(&mut tests);
        let results = run_suite(self.client, &mut tests, outcomes)?;
        let ended = results.iter().filter(|test| !is_part(&test.name)).count();
        ensure!(ended == names.len(), "{}: {ended} of {} tests ended", self.client, names.len());
        Ok(results)
    }
}

pub(crate) fn home() -> PathBuf {
    workspace::target().join("go-clients")
}

/// Names of the tests in `source` whose code contains one of `calls`; all tests if `calls` is empty.
fn tests_in(source: &str, calls: &[&str]) -> Vec<String> {
    let functions = source.split("\nfunc Test").skip(1);
    let tests = functions.filter_map(|function| function.split_once('(')).filter(|(_, rest)| {
        let body = &rest[..rest.find("\n}").unwrap_or(rest.len())];
        // `TestMain` sets up the tests and is not one itself.
        body.starts_with("t *testing.T)") && (calls.is_empty() || calls.iter().any(|call| body.contains(call)))
    });
    tests.map(|(name, _)| format!("Test{name}")).collect()
}

/// Whether this is a subtest, such as `TestA/part`.
fn is_part(test: &str) -> bool {
    test.contains('/')
}

/// A `go test` pattern that matches only this test.
fn pattern(test: &str) -> String {
    test.split('/').map(|part| format!("^{part}$")).collect::<Vec<_>>().join("/")
}

/// Reads the verdicts from the output of `-test.v=test2json`: each begins with the character U+0016, even after other
/// output on the same line. Subtests that passed are left out, because the test that contains them has a verdict too.
fn outcomes(printed: &str) -> Vec<(String, Outcome)> {
    let verdicts = printed.split("\u{16}--- ").skip(1).filter_map(|verdict| {
        let (word, rest) = verdict.split_once(": ")?;
        let (name, rest) = rest.split_once(' ')?;
        let outcome = match word {
            "PASS" => Outcome::Passed,
            "SKIP" => Outcome::SkippedItself(rest.lines().nth(1).unwrap_or_default().trim().to_owned()),
            _ => Outcome::Failed,
        };
        (!is_part(name) || outcome != Outcome::Passed).then(|| (name.to_owned(), outcome))
    });
    verdicts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_that_need_a_broker_are_found() {
        let source = "package kgo\n\nfunc TestA(t *testing.T) {\n\tnewTestClient()\n}\n\nfunc TestB(t *testing.T) {\n}\n\nfunc TestMain(m *testing.M) {\n}\n\nfunc x() { newTestClient() }\n";
        assert_eq!(tests_in(source, &["newTestClient("]), ["TestA"]);
        assert_eq!(tests_in(source, &[]), ["TestA", "TestB"]);
    }

    #[test]
    fn verdicts_are_found_behind_other_output() {
        let printed =
            "=== RUN\nlog\u{16}--- PASS: TestA (0.10s)\n\u{16}--- PASS: TestA/b (0.1s)\n\u{16}--- FAIL: TestC/d (1s)\n";
        assert_eq!(outcomes(printed), [("TestA".into(), Outcome::Passed), ("TestC/d".into(), Outcome::Failed)]);
        assert_eq!(pattern("TestC/d"), "^TestC$/^d$");
    }
}
