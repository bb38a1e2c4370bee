//! The deletion of the wrong topic.

use cluster::limits::DISK_CHECK_INTERVAL;
use kafka_client::requests;
use rand::seq::IteratorRandom;

use super::{Operator, PATIENCE_NS, Step};
use crate::client::rpc::{TIMEOUT_MS, undelete};
use crate::world::Crash;

impl Operator<'_> {
    /// In half of the runs, a broker restarts while the topic is deleted.
    pub(super) fn delete_topic(&mut self) -> Step {
        let mix = self.run.mix.clone();
        let Some(topic) = mix.topics().filter(|it| it.import.is_none()).choose(&mut self.run.world.dice) else {
            return Ok(());
        };
        // Until its next look at a disk that was full, a broker purges deleted topics at once.
        self.pass(2 * DISK_CHECK_INTERVAL.as_nanos() as u64)?;
        let (name, broker) = (topic.name, self.any());
        let id = self.image().topic_by_name(name).expect("the cluster is whole").id;
        self.log(format_args!("deletes {name}"));
        self.run.status.on_deleted(name, u64::MAX);
        self.run.audit.on_topic_deleted(name);
        self.ask(broker, requests::delete_topic(name).with_timeout_ms(TIMEOUT_MS), 5)?;
        self.pause(1..2_000)?;
        if self.run.world.chance(2) {
            self.crash(&[broker], Crash::Power);
            self.start(&[broker]);
        }
        self.pause(1..2_000)?;
        self.until("the topic is back", PATIENCE_NS, |it| {
            it.ask(broker, undelete(id, name), 7)?;
            Ok(it.image().topic_by_name(name).is_some())
        })?;
        self.until_whole()?;
        // A broker answers when all its shards have the change.
        for broker in self.all() {
            self.ask(broker, undelete(id, name), 7)?;
        }
        self.run.status.on_deleted(name, self.run.world.now_ns());
        Ok(())
    }
}
