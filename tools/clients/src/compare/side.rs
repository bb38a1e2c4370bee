//! Starts Chronik or Kafka for the comparison, and runs a pattern against that broker.
//!
//! Invariants: the measured traffic is only the pattern's own. Other clients write its input topic before the count
//!   begins, and read its output after the count ends.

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
use super::program::ClientProgram;
use super::relay::Relay;
use super::report::{PatternRun, RecordCounts};
use super::{NAME, disk};
use crate::lines::eventually;
use crate::take_over::topics;
use crate::{PORT, kcat, logs, run_folder};

const SHARDS: u32 = 8;
const KAFKA_PORT: u16 = 19_092;
const GROUP_RESOURCE: i8 = 32;

/// One of the two compared brokers, with the proxy through which the clients reach it.
pub(super) struct Side {
    pub name: &'static str,
    cluster: Cluster,
    relay: Relay,
}

impl Side {
    pub(super) fn chronik(folder: &Path) -> Result<Self> {
        let relay = Relay::start(PORT)?;
        // The delay of a new group is turned off, because the harness also turns it off for Kafka.
        let options = Options::with(&["group.initial.rebalance.delay.ms=0"]).shards(SHARDS);
        let options = options.arguments(&["--advertised-addr", &relay.address]);
        let cluster = Cluster::chronik(&SERVER.path(), folder, PORT, 1, |_| options.clone())?;
        Ok(Self { name: "chronik", cluster, relay })
    }

    pub(super) fn kafka(folder: &Path) -> Result<Self> {
        let relay = Relay::start(KAFKA_PORT)?;
        // Kafka sends transaction markers and the state of share groups to itself. A separate listener for those
        // requests keeps them out of the relay's count.
        let own = format!("OWN://127.0.0.1:{}", KAFKA_PORT + 2);
        let settings = [
            &format!("listeners=PLAINTEXT://127.0.0.1:{KAFKA_PORT},CONTROLLER://127.0.0.1:{},{own}", KAFKA_PORT + 1),
            &format!("advertised.listeners=PLAINTEXT://{},{own}", relay.address),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OWN:PLAINTEXT",
            "inter.broker.listener.name=OWN",
        ];
        // The JVM's optimising compiler is turned off. It would work for minutes, and take CPU time from the patterns.
        let java = |flags: &[&str]| kafka::java(&[flags, &["-XX:TieredStopAtLevel=1"]].concat(), "");
        Ok(Self { name: "kafka", cluster: harness::kafka::start(java, folder, KAFKA_PORT, 1, &settings)?, relay })
    }

    pub(super) fn warm_up(&self, pattern: &Pattern, program: &mut ClientProgram) -> Result<()> {
        let group = format!("{}-warm-up", pattern.name);
        prepare(&self.relay.address, &group, pattern)?;
        program.run(pattern, &self.relay.address, &group).map(drop)
    }

    pub(super) fn measure(&self, pattern: &Pattern, program: &mut ClientProgram) -> Result<PatternRun> {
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
        let outcome = RecordCounts {
            handled: answer.handled,
            written: keys.lines().count(),
            distinct: keys.lines().collect::<HashSet<_>>().len(),
            committed: committed(bootstrap, group)?,
        };
        Ok(PatternRun { outcome, traffic, flushes, total_ms, work_ms: answer.work_ms })
    }
}

impl Drop for Side {
    fn drop(&mut self) {
        // The broker is killed, because an orderly stop of Kafka flushes each partition, which is slow on this disk.
        let broker = &mut self.cluster.brokers[0];
        broker.kill_if_running();
        let _unsaved = logs(NAME).map(|logs| fs::write(logs.join(format!("{}.log", self.name)), broker.log()));
    }
}

/// Creates the input and output topics of a pattern's run, and fills the input topic.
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
    // The long linger makes each batch end by its number of records, so that both brokers get the same batches.
    quietly(kcat.args(["-X", "batch.num.messages=2000", "-X", "linger.ms=300", "-l"]).arg(file))
}

/// Returns the keys of a topic's committed records, one in each line. Waits until all records are committed, because a
/// broker writes a transaction's markers only after it has answered the commit.
fn keys(bootstrap: &str, topic: &str) -> Result<String> {
    let stored = kcat::count_uncommitted(bootstrap, topic)?;
    eventually(|| {
        let keys = kcat::read(bootstrap, topic, "%k")?;
        ensure!(keys.lines().count() >= stored, "{topic} has records of an open or aborted transaction");
        Ok(keys)
    })
}

/// Makes the share group `group` start at the beginning of its topics.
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
