//! One of the two brokers, and a run of a pattern against it.
//!
//! Invariants: the relay's count covers only the pattern. Other clients write its input, and read what it has left.

use std::collections::HashSet;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::wire::{Wire, error_name, text};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, OffsetFetchRequest};
use project::build::SERVER;
use project::command::quietly;
use project::install::kafka;

use super::patterns::Pattern;
use super::program::Program;
use super::relay::Relay;
use super::report::{Outcome, Run};
use super::{NAME, disk};
use crate::lines::eventually;
use crate::take_over::topics;
use crate::{PORT, kcat, logs, run_folder};

const SHARDS: u32 = 8;
const KAFKA_PORT: u16 = 19_092;
const GROUP_RESOURCE: i8 = 32;

pub(super) struct Side {
    pub name: &'static str,
    cluster: Cluster,
    relay: Relay,
}

impl Side {
    pub(super) fn chronik(folder: &Path) -> Result<Self> {
        let relay = Relay::start(PORT)?;
        // The harness starts Kafka without this delay too.
        let options = Options::with(&["group.initial.rebalance.delay.ms=0"]).shards(SHARDS);
        let options = options.arguments(&["--advertised-addr", &relay.address]);
        let cluster = Cluster::chronik(&SERVER.path(), folder, PORT, 1, |_| options.clone())?;
        Ok(Self { name: "chronik", cluster, relay })
    }

    pub(super) fn kafka(folder: &Path) -> Result<Self> {
        let relay = Relay::start(KAFKA_PORT)?;
        // Kafka sends transaction markers and the state of share groups to itself, which the relay must not count.
        let own = format!("OWN://127.0.0.1:{}", KAFKA_PORT + 2);
        let settings = [
            &format!("listeners=PLAINTEXT://127.0.0.1:{KAFKA_PORT},CONTROLLER://127.0.0.1:{},{own}", KAFKA_PORT + 1),
            &format!("advertised.listeners=PLAINTEXT://{},{own}", relay.address),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OWN:PLAINTEXT",
            "inter.broker.listener.name=OWN",
        ];
        // The optimising compiler would take minutes to warm up, and compete with the patterns meanwhile.
        let java = |flags: &[&str]| kafka::java(&[flags, &["-XX:TieredStopAtLevel=1"]].concat(), "");
        Ok(Self { name: "kafka", cluster: harness::kafka::start(java, folder, KAFKA_PORT, 1, &settings)?, relay })
    }

    pub(super) fn warm_up(&self, pattern: &Pattern, program: &mut Program) -> Result<()> {
        let group = format!("{}-warm-up", pattern.name);
        prepare(&self.relay.address, &group, pattern)?;
        program.run(pattern, &self.relay.address, &group).map(drop)
    }

    pub(super) fn measure(&self, pattern: &Pattern, program: &mut Program) -> Result<Run> {
        let bootstrap = &self.relay.address;
        let group = pattern.name;
        prepare(bootstrap, group, pattern)?;

        let flushes_before = disk::flushes()?;
        self.relay.take();
        let started = Instant::now();
        let answer = program.run(pattern, bootstrap, group)?;
        let total_ms = started.elapsed().as_millis().try_into()?;
        let traffic = self.relay.take();
        let flushes = disk::flushes()? - flushes_before;

        let keys = keys(bootstrap, &format!("{group}-out"))?;
        let outcome = Outcome {
            handled: answer.handled,
            written: keys.lines().count(),
            distinct: keys.lines().collect::<HashSet<_>>().len(),
            committed: committed(bootstrap, group)?,
        };
        Ok(Run { outcome, traffic, flushes, total_ms, work_ms: answer.work_ms })
    }
}

impl Drop for Side {
    fn drop(&mut self) {
        // An orderly stop of Kafka flushes each partition, which takes long on this disk.
        let broker = &mut self.cluster.brokers[0];
        broker.kill_if_running();
        let _unsaved = logs(NAME).map(|logs| fs::write(logs.join(format!("{}.log", self.name)), broker.log()));
    }
}

fn prepare(bootstrap: &str, group: &str, pattern: &Pattern) -> Result<()> {
    let input = format!("{group}-in");
    topics::create(bootstrap, &input, pattern.partitions, &[])?;
    topics::create(bootstrap, &format!("{group}-out"), pattern.partitions, &[])?;
    share_from_earliest(bootstrap, group)?;
    fill(bootstrap, &input, pattern.records)
}

/// Writes records with numbers as keys, in compressed batches.
fn fill(bootstrap: &str, topic: &str, records: u64) -> Result<()> {
    let mut lines = Vec::new();
    (0..records).try_for_each(|number| writeln!(lines, "{number}:{:0100}", number.pow(3)))?;
    let file = run_folder("input")?.join("lines");
    fs::write(&file, lines)?;
    let mut kcat = kcat::kcat(bootstrap, &["-P", "-t", topic, "-K:", "-z", "lz4"]);
    // Batches end by their size, and not by time, so that both brokers get the same.
    quietly(kcat.args(["-X", "batch.num.messages=2000", "-X", "linger.ms=300", "-l"]).arg(file))
}

/// The keys of a topic's committed records. The markers of a transaction follow the response to its commit.
fn keys(bootstrap: &str, topic: &str) -> Result<String> {
    let stored = kcat::count_uncommitted(bootstrap, topic)?;
    eventually(|| {
        let keys = kcat::read(bootstrap, topic, "%k")?;
        ensure!(keys.lines().count() >= stored, "{topic} has records of an open or aborted transaction");
        Ok(keys)
    })
}

fn share_from_earliest(bootstrap: &str, group: &str) -> Result<()> {
    let config = AlterableConfig::default().with_name(text("share.auto.offset.reset"));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(group))
        .with_configs(vec![config.with_value(Some(text("earliest")))]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    for response in Wire::greet(bootstrap, NAME)?.call(&request, 1)?.responses {
        ensure!(response.error_code == 0, "configuring {group}: {}", error_name(response.error_code));
    }
    Ok(())
}

/// The sum of a group's committed offsets, which is 0 if there is no such consumer group.
fn committed(bootstrap: &str, group: &str) -> Result<i64> {
    let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(None);
    let response = Wire::greet(bootstrap, NAME)?.call(&request, 7)?;
    Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.committed_offset).sum())
}
