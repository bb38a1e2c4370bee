//! Kafka Connect: a distributed worker copies a file through a topic into another file, and is killed partway through.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::checks::{Check, run_checks};
use super::java;
use super::lines::{Lines, ensure_arrived, eventually};
use super::{Skip, Test, kcat};

const NAME: &str = "kafka-connect";
const CHECKS: [Check; 1] =
    [("every line of a file comes through a topic into another file, although the worker is killed", copy)];

/// Port of the worker's REST interface.
const PORT: u16 = 8083;

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[1, 3], &CHECKS, skips)
}

fn copy(bootstrap: &str) -> Result<()> {
    let folder = java::empty_folder(NAME)?;
    let (source, sink, settings) = (folder.join("source"), folder.join("sink"), folder.join("worker.properties"));
    fs::write(&settings, worker(bootstrap))?;
    let class = "org.apache.kafka.connect.cli.ConnectDistributed";
    let mut worker = java::start(NAME, class, &[&settings.display().to_string()])?;

    let mut lines = Lines::new(File::create(&source)?);
    let file = |class: &str, path: &Path| json!({ "connector.class": class, "tasks.max": 1, "file": path });
    let mut reader = file("FileStreamSource", &source);
    reader["topic"] = "lines".into();
    reader["topic.creation.default.partitions"] = 4.into();
    reader["topic.creation.default.replication.factor"] = (-1).into();
    lines.write_until(|| configure("source", &reader))?;
    lines.write_until(|| kcat::read(bootstrap, "lines", "%s"))?;
    let mut writer = file("FileStreamSink", &sink);
    writer["topics"] = "lines".into();
    lines.write_until(|| configure("sink", &writer))?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &fs::read_to_string(&sink)?))?;

    worker.kill_if_running();
    worker.start()?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &fs::read_to_string(&sink)?))?;
    let (written, _) = lines.end();
    eventually(|| ensure_arrived(&written, &fs::read_to_string(&sink)?))?;
    worker.shut_down();
    Ok(())
}

fn worker(bootstrap: &str) -> String {
    // The worker's own clients and those of its tasks are set up separately.
    let for_each_client = |line| ["", "producer.", "consumer.", "admin."].map(|prefix| format!("{prefix}{line}\n"));
    let properties = crate::security::java_properties();
    let security: String = properties.lines().flat_map(for_each_client).collect();
    // Shortens timeouts and intervals whose defaults (up to five minutes) would only slow the test down.
    format!(
        "bootstrap.servers={bootstrap}
group.id=connect
listeners=http://127.0.0.1:{PORT}
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
config.storage.replication.factor=-1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=-1
status.storage.topic=connect-status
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
