//! Kafka Connect: a distributed worker copies a file through a topic into another file, and is killed partway through.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::checks::{Check, run_checks};
use super::java;
use super::lines::{Lines, ensure_arrived, ensure_once, eventually};
use super::{Skip, Test, kcat};

const NAME: &str = "kafka-connect";
const CHECKS: [Check; 2] = [
    ("every line of a file comes through a topic into another file, although the worker is killed", at_least_once),
    ("an exactly-once source writes each line once, although the worker is killed", exactly_once),
];

/// Port of the worker's REST interface.
const PORT: u16 = 8083;

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[1, 3], &CHECKS, skips)
}

fn at_least_once(bootstrap: &str) -> Result<()> {
    copy(bootstrap, "plain", "disabled").map(drop)
}

fn exactly_once(bootstrap: &str) -> Result<()> {
    let written = copy(bootstrap, "once", "enabled")?;
    ensure_once(&written, &kcat::read(bootstrap, "once-lines", "%s")?)
}

/// Copies lines through the topic `NAME-lines`, and returns them.
fn copy(bootstrap: &str, name: &str, exactly_once: &str) -> Result<Vec<String>> {
    let topic = format!("{name}-lines");
    let folder = java::empty_folder(NAME)?;
    let (source, sink, settings) = (folder.join("source"), folder.join("sink"), folder.join("worker.properties"));
    fs::write(&settings, worker(bootstrap, name, exactly_once))?;
    let class = "org.apache.kafka.connect.cli.ConnectDistributed";
    let mut worker = java::start(NAME, class, &[&settings.display().to_string()])?;

    let mut lines = Lines::new(File::create(&source)?);
    let file = |class: &str, path: &Path| json!({ "connector.class": class, "tasks.max": 1, "file": path });
    let mut reader = file("FileStreamSource", &source);
    reader["topic"] = topic.as_str().into();
    reader["topic.creation.default.partitions"] = 4.into();
    reader["topic.creation.default.replication.factor"] = (-1).into();
    lines.write_until(|| configure(&format!("{name}-source"), &reader))?;
    lines.write_until(|| kcat::read(bootstrap, &topic, "%s"))?;
    let mut writer = file("FileStreamSink", &sink);
    writer["topics"] = topic.into();
    lines.write_until(|| configure(&format!("{name}-sink"), &writer))?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &fs::read_to_string(&sink)?))?;

    worker.kill_if_running();
    worker.start()?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &fs::read_to_string(&sink)?))?;
    let (written, _) = lines.end();
    eventually(|| ensure_arrived(&written, &fs::read_to_string(&sink)?))?;
    worker.shut_down();
    Ok(written)
}

fn worker(bootstrap: &str, name: &str, exactly_once: &str) -> String {
    // The worker's own clients and those of its tasks are set up separately.
    let for_each_client = |line| ["", "producer.", "consumer.", "admin."].map(|prefix| format!("{prefix}{line}\n"));
    let properties = crate::security::java_properties();
    let security: String = properties.lines().flat_map(for_each_client).collect();
    // Shortens timeouts and intervals whose defaults (up to five minutes) would only slow the test down.
    format!(
        "bootstrap.servers={bootstrap}
group.id={name}
exactly.once.source.support={exactly_once}
listeners=http://127.0.0.1:{PORT}
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic={name}-configs
config.storage.replication.factor=-1
offset.storage.topic={name}-offsets
offset.storage.replication.factor=-1
status.storage.topic={name}-status
status.storage.replication.factor=-1
plugin.discovery=service_load
offset.flush.interval.ms=1000
session.timeout.ms=6000
heartbeat.interval.ms=1000
scheduled.rebalance.max.delay.ms=0
{security}"
    )
}

/// Creates or changes a connector through the worker's REST interface.
fn configure(connector: &str, config: &Value) -> Result<()> {
    let config = config.to_string();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, PORT))?;
    write!(
        stream,
        "PUT /connectors/{connector}/config HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{config}",
        config.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let status = answer.split(' ').nth(1).unwrap_or_default();
    ensure!(status.starts_with('2'), "the connector {connector} was refused: {answer}");
    Ok(())
}
