//! Reads imported transactions, with `read_committed` and each of the clients that the project tests.
//!
//! Why: imported producer ids are above 2^62, which a JavaScript number cannot hold. A client that rounds them takes one
//! producer's aborted transactions for another's.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use project::command::{command, quietly};
use project::install::kafka;

use super::clusters::{Clusters, finish};
use super::load::{ONE_ABORT, TRANSACTIONS};
use super::{NAME, python_script, source, topics};
use crate::lines::ensure_once;
use crate::{go, java, kcat, node};

/// These commit exactly what they have printed. franz-go and Java commit leader epochs too.
pub(super) const COMMITTING: [&str; 3] = ["franz-go", "java", "confluent-kafka"];
pub(super) const OTHERS: [&str; 5] = ["sarama", "kafka-python", "aiokafka", "kafkajs", "platformatic"];

/// That of Kafka's console consumer.
const FORMAT: &str = "Partition:%p\tOffset:%o\t%s";
const SCRIPT: &str = "read.mjs";

pub(super) fn install() -> Result<()> {
    node::install("kafkajs")?;
    fs::copy(source(SCRIPT), node::home().join(SCRIPT))?;
    quietly(command("go", ["build", "-buildvcs=false", "-o"]).arg(go::home().join(NAME)).current_dir(source("go")))
}

/// A consumer group, with all that it has read in any cluster.
pub(super) struct Group {
    pub name: String,
    client: &'static str,
    topic: &'static str,
    read: Vec<String>,
}

impl Group {
    pub(super) fn new(client: &'static str, number: usize) -> Self {
        // Whatever the producer ids, kafkajs shows an aborted transaction that encloses another, and platformatic hides
        // only each producer's last one in a response.
        let topic = if ["kafkajs", "platformatic"].contains(&client) { ONE_ABORT } else { TRANSACTIONS };
        Self { name: format!("{client}-{number}"), client, topic, read: Vec::new() }
    }

    /// Reads a little more than Kafka has now, moves the group, and reads on in Chronik.
    pub(super) fn read_and_move(&mut self, clusters: &Clusters) -> Result<()> {
        // No multiple of a transaction's size, so that the group stops inside one.
        const MORE: usize = 53;
        let [kafka, chronik] = &clusters.addresses();
        self.read(clusters, kafka, topics::records(kafka, self.topic, "read_committed")?.len() + MORE)?;
        clusters.take_over(&format!("group {} --timeout 120", self.name))?;
        self.read(clusters, chronik, MORE)
    }

    /// Reads the rest in Chronik. The group must then have read each committed record once.
    pub(super) fn finish(&mut self, clusters: &Clusters) -> Result<()> {
        let chronik = &clusters.chronik.bootstrap();
        let committed = &committed(chronik, self.topic)?;
        self.read(clusters, chronik, committed.len().saturating_sub(self.read.len()))?;
        ensure_once(committed, &self.read.join("\n")).with_context(|| format!("the group {}", self.name))
    }

    fn read(&mut self, clusters: &Clusters, bootstrap: &str, count: usize) -> Result<()> {
        let reader = clusters.start(&self.name, self.reader(bootstrap, &count.to_string())?)?;
        let printed = finish(reader).with_context(|| format!("{} reads {count} records in {bootstrap}", self.name))?;
        self.read.extend(printed.lines().filter(|line| line.starts_with("Partition:")).map(str::to_owned));
        Ok(())
    }

    fn reader(&self, bootstrap: &str, count: &str) -> Result<Command> {
        let arguments = [self.client, bootstrap, self.topic, &self.name, count];
        Ok(match self.client {
            "franz-go" | "sarama" => command(go::home().join(NAME), arguments),
            "kafkajs" | "platformatic" => {
                let mut node = command("node", [node::home().join(SCRIPT)]);
                node.args(arguments);
                node
            }
            "java" => {
                let mut java = kafka::java(&java::FLAGS, "")?;
                java.args(["org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", bootstrap]);
                java.args(["--topic", self.topic, "--group", &self.name, "--max-messages", count]);
                java.args(["--from-beginning", "--isolation-level", "read_committed"]);
                java.args([
                    "--formatter-property",
                    "print.partition=true",
                    "--formatter-property",
                    "print.offset=true",
                ]);
                java
            }
            _ => python_script("read.py", &arguments),
        })
    }
}

/// The committed records that a cluster has now, as the readers print them.
pub(super) fn committed(bootstrap: &str, topic: &str) -> Result<Vec<String>> {
    Ok(kcat::read(bootstrap, topic, FORMAT)?.lines().map(str::to_owned).collect())
}
