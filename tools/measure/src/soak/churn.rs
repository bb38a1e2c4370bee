//! One round of the soak: topics, groups, producers and connections with names that were never used before.
//!
//! Invariants: a round deletes only what never expires: the topics and the share group of an earlier round. Consumer
//!   groups, producer ids, transactional ids and an open transaction are left to the brokers.
//! Why new clients use lasting topics, and lasting groups use new topics: a broker keeps some state for a pair, such as
//!   a group's offsets in a topic. It must free that state when either the group or the topic is gone.

use std::iter;

use anyhow::{Context, Result};
use harness::wire::Wire;
use project::build::COMMAND;
use project::command::{capture, command};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::CLIENT_TIMEOUT;
use super::audit::{self, Audit, PARTITIONS, TOPIC};
use crate::chronik_bench;

/// The number of rounds after which a round's topics are deleted. That is long enough for them to be compacted.
const TOPIC_LIFETIME_ROUNDS: usize = 4;
const CONNECTIONS_PER_BROKER: usize = 16;
const OFFSET_RESET: &str = "share.auto.offset.reset";

/// Runs the rounds of the soak, each of which creates new topics, groups, producers and connections.
pub(super) struct Churn {
    bootstrap: String,
    audit: Audit,
}

impl Churn {
    pub(super) fn start(bootstrap: String) -> Result<Self> {
        chronik(&bootstrap, &format!("topic create {TOPIC} --partitions {PARTITIONS}"))?;
        chronik(&bootstrap, &format!("group config lasting-workers --set {OFFSET_RESET}=earliest"))?;
        // No client reaches this quota. It only makes the brokers keep state for each client id, which could leak.
        chronik(&bootstrap, "quota set --default-client-id producer_byte_rate=1000000000")?;
        Ok(Self { audit: Audit::start(&bootstrap)?, bootstrap })
    }

    /// Runs the round with the number `round`. The first round has the number 1.
    pub(super) fn round(&mut self, round: usize) -> Result<()> {
        if round > TOPIC_LIFETIME_ROUNDS {
            self.delete(round - TOPIC_LIFETIME_ROUNDS)?;
        }
        self.fill_topics(round)?;
        self.produce(round).context("the producers")?;
        self.audit.check().context("the audit")?;
        self.consume(round).context("the consumers")?;
        self.transact(round).context("the transactions")?;
        self.audit.write(None)?;
        self.audit.check().context("the audit")?;
        self.connect();
        Ok(())
    }

    fn chronik(&self, arguments: &str) -> Result<()> {
        chronik(&self.bootstrap, arguments)
    }

    fn fill_topics(&self, round: usize) -> Result<()> {
        let bench = |arguments: &str| {
            let load =
                format!("--client java-like --idempotence --warm-up 0s --timeout {CLIENT_TIMEOUT:?} --partitions 3");
            chronik_bench::run(&self.bootstrap, &format!("{load} --message-size 100 --records 200 {arguments}"))
                .map(drop)
        };
        bench(&format!("--topic plain-{round} --topic-config retention.ms=-1 --mode end-to-end --groups 1 --audit"))?;
        let compacted = "--keys 30 --topic-config cleanup.policy=compact";
        bench(&format!("--topic compacted-{round} --topic-config segment.ms=5000 {compacted}"))?;
        // A second write seals a segment, which can then be compacted.
        bench(&format!("--topic compacted-{} --topic-config segment.ms=5000 {compacted}", (round - 1).max(1)))?;
        bench(&format!("--topic compacted {compacted}"))
    }

    fn produce(&mut self, round: usize) -> Result<()> {
        let mut config = audit::client(&self.bootstrap, &format!("idempotent-{round}"));
        self.audit.write(Some(&config.set("enable.idempotence", "true").create()?))
    }

    fn consume(&self, round: usize) -> Result<()> {
        for protocol in ["classic", "consumer"] {
            // The consumer commits its offsets when it is dropped, so each group leaves offsets that must expire.
            audit::receive(&audit::member(&self.bootstrap, &format!("{protocol}-{round}"), protocol)?)?;
        }
        self.chronik(&format!("consume plain-{round} --group lasting-readers --until-end"))?;
        self.chronik(&format!("consume plain-{round} --group lasting-workers --share --until-end"))?;
        self.chronik(&format!("group config workers-{round} --set {OFFSET_RESET}=earliest"))?;
        self.chronik(&format!("consume {TOPIC} compacted-{round} --group workers-{round} --share --count 50"))
    }

    /// Aborts one transaction, and commits one with an offset. A third stays open in a topic that will be deleted.
    fn transact(&mut self, round: usize) -> Result<()> {
        let name = format!("transactional-{round}");
        let mut config = audit::client(&self.bootstrap, &name);
        let group: BaseConsumer = config.clone().set("group.id", &name).create()?;
        config.set("transactional.id", &name).set("transaction.timeout.ms", CLIENT_TIMEOUT.as_millis().to_string());
        let producer: BaseProducer = config.create()?;
        let aborted = || iter::repeat_n("aborted".to_owned(), PARTITIONS);
        producer.init_transactions(CLIENT_TIMEOUT)?;

        producer.begin_transaction()?;
        audit::send(&producer, TOPIC, aborted())?;
        producer.abort_transaction(CLIENT_TIMEOUT)?;

        producer.begin_transaction()?;
        self.audit.write(Some(&producer))?;
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(TOPIC, 0, Offset::Offset(0))?;
        producer.send_offsets_to_transaction(&offsets, &group.group_metadata().context("no group")?, CLIENT_TIMEOUT)?;
        producer.commit_transaction(CLIENT_TIMEOUT)?;

        producer.begin_transaction()?;
        audit::send(&producer, &format!("plain-{round}"), aborted())
    }

    /// Opens many connections to each broker, and closes them once all are open.
    fn connect(&self) {
        let addresses = self.bootstrap.split(',').flat_map(|address| iter::repeat_n(address, CONNECTIONS_PER_BROKER));
        // Errors are ignored, because `Wire::greet` has a short timeout, which a busy machine may exceed.
        drop(Vec::from_iter(addresses.map(|address| Wire::greet(address, "soak"))));
    }

    fn delete(&self, round: usize) -> Result<()> {
        self.chronik(&format!("group delete workers-{round} --yes"))?;
        self.chronik(&format!("group config workers-{round} --unset {OFFSET_RESET}"))?;
        self.chronik(&format!("topic delete plain-{round} compacted-{round} --yes"))
    }
}

fn chronik(bootstrap: &str, arguments: &str) -> Result<()> {
    let mut chronik = command(COMMAND.path(), arguments.split(' '));
    capture(chronik.args(["--bootstrap-server", bootstrap, "--timeout", &format!("{CLIENT_TIMEOUT:?}")])).map(drop)
}
