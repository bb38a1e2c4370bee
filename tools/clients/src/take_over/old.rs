//! Takes over Kafka 2.8 with ZooKeeper. One topic has the old message format, and must stop without the others.

use std::fs;
use std::io::Write;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::broker::Broker;
use harness::cluster::Cluster;
use project::command::command;

use super::clusters::{Clusters, KAFKA_PORT, QUICK, while_running};
use super::load::{self, EAGER, Load};
use super::readers::Group;
use super::topics;
use crate::{brokers, java, kcat, run_folder};

pub(super) const SUITE: &str = "old-kafka";
const ZOOKEEPER_PORT: u16 = 2181;
const LEGACY: &str = "legacy";
const LEGACY_START: i64 = 417;

pub(super) fn run() -> Result<()> {
    let _zookeeper = start_zookeeper()?;
    let mut clusters = Clusters::new("old", start_kafka()?, brokers(1, &QUICK)?)?;
    let [kafka, chronik] = &clusters.addresses();
    topics::create(kafka, LEGACY, 1, &[("message.format.version", "0.10.2")])?;
    let mut producer = kcat::Producer::start_with(kafka, LEGACY, &[])?;
    producer.write_all("record\n".repeat(1000).as_bytes())?;
    producer.finish()?;
    topics::trim(kafka, LEGACY, Some(LEGACY_START))?;

    let mut load = Load::in_kafka(&clusters)?;
    let mut copier = clusters.start_subcommand("copy --yes")?;
    load.await_copy(&clusters, &mut copier)?;
    let mut group = Group::new("confluent-kafka", 0);
    group.read_and_move(&clusters)?;
    load.await_copy(&clusters, &mut copier)?;
    load.stop()?;
    let blocker = while_running(&mut [&mut copier], || {
        let (status, printed) = clusters.attempt("status")?;
        let names_it = |line: &&str| [LEGACY, &LEGACY_START.to_string(), "format"].iter().all(|it| line.contains(it));
        let blocker = printed.lines().find(names_it).filter(|_| status.code() == Some(3));
        blocker.map(str::to_owned).ok_or_else(|| anyhow::anyhow!("status ended with {status}:\n{printed}"))
    })?;
    println!("status says: {}", blocker.trim());
    let (status, printed) = clusters.attempt("promote --yes --timeout 5")?;
    ensure!(status.code() == Some(1) && printed.contains(LEGACY), "promote ended with {status}:\n{printed}");
    ensure!(topics::ends(chronik, LEGACY)?[0] <= LEGACY_START, "the copy has skipped records of {LEGACY}");

    copier.shut_down();
    clusters.arguments = vec!["--exclude-topics".to_owned(), format!("__.*|{LEGACY}")];
    load::promote_and_compare(&clusters, clusters.start_subcommand("copy --yes")?)?;
    group.finish(&clusters)
}

fn start_zookeeper() -> Result<Cluster> {
    let folder = run_folder("zookeeper")?;
    let mut server = old_java();
    server.args(["-Dzookeeper.admin.enableServer=false", "org.apache.zookeeper.server.ZooKeeperServerMain"]);
    server.arg(ZOOKEEPER_PORT.to_string()).arg(folder.join("data"));
    Cluster::start(&folder, vec![Broker::foreign(server, ZOOKEEPER_PORT, folder.join("log"))?])
}

fn start_kafka() -> Result<Cluster> {
    let folder = run_folder("kafka")?;
    let own = format!(
        "zookeeper.connect=127.0.0.1:{ZOOKEEPER_PORT}
listeners=PLAINTEXT://127.0.0.1:{KAFKA_PORT}
log.dirs={}/data
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1",
        folder.display()
    );
    fs::write(folder.join("server.properties"), [&[own.as_str()][..], &QUICK, &EAGER].concat().join("\n"))?;
    let mut server = old_java();
    server.arg("kafka.Kafka").arg(folder.join("server.properties"));
    Cluster::start(&folder, vec![Broker::foreign(server, KAFKA_PORT, folder.join("log"))?])
}

/// A JVM that has none of the current release's jars.
fn old_java() -> Command {
    let mut java = command("java", java::FLAGS);
    java.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]).arg(java::home(SUITE).join("*"));
    java
}
