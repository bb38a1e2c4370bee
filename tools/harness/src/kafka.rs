//! Runs Apache Kafka from its jars: combined broker/controller nodes.
//!
//! Why these settings: the JVM flags are those of Kafka's own start scripts, and all other settings are its defaults.
//! The exceptions are its addresses, and what a small cluster needs (replication of internal topics, no initial delay
//! of rebalances).

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::broker::Broker;
use crate::cluster::{Cluster, ports};

/// The JVM flags of `kafka-server-start.sh` and `kafka-run-class.sh`.
const SERVER_FLAGS: [&str; 9] = [
    "-Xms1G",
    "-Xmx1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
];

/// Formats the storage of `nodes` brokers, and starts them. `settings` are further lines of `name=value`.
/// `java` returns the command for a JVM with the given flags, and Kafka's jars on its class path.
pub fn start(
    java: impl Fn(&[&str]) -> Result<Command> + Copy,
    home: &Path,
    first: u16,
    nodes: u16,
    settings: &[&str],
) -> Result<Cluster> {
    start_each(java, home, first, nodes, |_| settings.iter().map(ToString::to_string).collect())
}

/// As [`start`], with the settings for each node id.
pub fn start_each(
    java: impl Fn(&[&str]) -> Result<Command> + Copy,
    home: &Path,
    first: u16,
    nodes: u16,
    settings: impl Fn(i32) -> Vec<String>,
) -> Result<Cluster> {
    let id = storage_tool(java, &["random-uuid"])?;
    let broker = |(node, port)| {
        let file = home.join(format!("server-{node}.properties"));
        let data = home.join(format!("data-{node}"));
        let text = properties(&data, node, port, first, nodes) + &settings(node).join("\n");
        fs::write(&file, text).with_context(|| file.display().to_string())?;
        storage_tool(java, &["format", &format!("--cluster-id={}", id.trim()), "-c", &file.display().to_string()])?;
        let mut server = java(&SERVER_FLAGS)?;
        server.arg("kafka.Kafka").arg(file);
        Broker::foreign(server, port, home.join(format!("log-{port}")))
    };
    Cluster::start(home, ports(first, nodes).map(broker).collect::<Result<_>>()?)
}

fn storage_tool(java: impl Fn(&[&str]) -> Result<Command>, arguments: &[&str]) -> Result<String> {
    let output = java(&["-Xmx256m"])?.arg("kafka.tools.StorageTool").args(arguments).output().context("java")?;
    let [printed, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    ensure!(output.status.success(), "kafka-storage {arguments:?} ended with {}:\n{printed}{errors}", output.status);
    Ok(printed)
}

fn properties(data: &Path, node: i32, port: u16, first: u16, nodes: u16) -> String {
    let voters: Vec<String> =
        ports(first, nodes).map(|(node, port)| format!("{node}@127.0.0.1:{}", port + 1)).collect();
    format!(
        "process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs={data}
offsets.topic.replication.factor={nodes}
group.initial.rebalance.delay.ms=0
transaction.state.log.replication.factor={nodes}
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor={nodes}
share.coordinator.state.topic.min.isr=1
",
        voters = voters.join(","),
        controller = port + 1,
        data = data.display()
    )
}
