//! A Prometheus process with the example's configuration and the real rules, in which a minute lasts a second.
//!
//! Invariants: only the targets and the times differ from the files that operators get.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use harness::process::Process;
use serde_json::Value;

use super::read;
use crate::support::broker::free_port;
use crate::support::clients::program;
use crate::support::cluster::LIMIT;
use crate::support::temporary_folder;

/// Alerts about the test machine's disk and speed, which no test controls.
const OF_THE_MACHINE: [&str; 4] =
    ["ChronikDiskFilling", "ChronikSlowFlushes", "ChronikSlowProduces", "ChronikShardSaturated"];

pub(super) struct Prometheus {
    process: Process,
    port: u16,
    _folder: tempfile::TempDir,
}

impl Prometheus {
    /// Starts to scrape these admin ports on loopback, without waiting for a first result.
    pub(super) fn start(admin_ports: [u16; 3]) -> Self {
        let (folder, port) = (temporary_folder("prometheus-"), free_port());
        let mut config = read("monitoring/prometheus.yml").replace("15s", "500ms");
        for (node, admin_port) in (1..).zip(admin_ports) {
            let example = format!("kafka{node}.example.com:13092");
            assert!(config.contains(&example), "{config}");
            config = config.replace(&example, &format!("127.0.0.1:{admin_port}"));
        }
        let hurry = |line: &str| match line.strip_suffix('m') {
            Some(start) if start.trim_start().starts_with("for:") => format!("{start}s\n"),
            _ => format!("{line}\n"),
        };
        let rules: String = read("monitoring/alerts.yml").lines().map(hurry).collect();
        std::fs::write(folder.path().join("prometheus.yml"), config).expect("it can be written");
        std::fs::write(folder.path().join("alerts.yml"), rules).expect("it can be written");

        let mut command = program("prometheus");
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]).current_dir(folder.path());
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let mut process = Process::new(command, folder.path().join("prometheus.log")).expect("the log can be written");
        process.start().expect("Prometheus runs");
        process.await_until(|| get(port, "rules").is_some()).expect("Prometheus gets ready");
        Self { process, port, _folder: folder }
    }

    fn get(&self, route: &str) -> Value {
        get(self.port, route).unwrap_or_else(|| panic!("no answer to {route}\n{}", self.process.log_tail()))
    }

    /// Whether the query returns a number now.
    pub(super) fn has_data(&self, query: &str) -> bool {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let response = self.get(&format!("query?query={encoded}"));
        let series = response["data"]["result"].as_array().unwrap_or_else(|| panic!("{query}: {response}"));
        series.iter().any(|series| series["value"][1] != "NaN")
    }

    /// Waits until exactly these alerts fire, and no other is pending.
    pub(super) fn await_alerts(&self, expected: &[&str]) {
        let expected: BTreeSet<_> = expected.iter().map(|name| format!("{name} firing")).collect();
        let mut active = BTreeSet::new();
        let settled = harness::poll(LIMIT, harness::PAUSE, "the alerts settle", || {
            active = self.active_alerts();
            Ok((active == expected).then_some(()))
        });
        assert!(settled.is_ok(), "expected {expected:?}, found {active:?}");
    }

    /// The name and state of each alert that is pending or fires. Panics if a rule or its summary has failed.
    fn active_alerts(&self) -> BTreeSet<String> {
        let response = self.get("rules");
        let mut active = BTreeSet::new();
        for rule in response["data"]["groups"][0]["rules"].as_array().expect("the rules are loaded") {
            assert!(rule["health"] != "err" && !rule.to_string().contains("error expanding template"), "{rule}");
            let (name, state) = (rule["name"].as_str().expect("a label"), rule["state"].as_str().expect("a label"));
            // The tests may run on a file system that is not durable.
            let is_of_cluster = |alert: &Value| alert["labels"]["kind"] != "not-durable";
            if rule["alerts"].as_array().into_iter().flatten().any(is_of_cluster) && !OF_THE_MACHINE.contains(&name) {
                active.insert(format!("{name} {state}"));
            }
        }
        active
    }
}

/// Asks a route of the HTTP API. With HTTP/1.0 the body comes in one piece.
fn get(port: u16, route: &str) -> Option<Value> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(LIMIT)).ok()?;
    stream.write_all(format!("GET /api/v1/{route} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
}
