//! Requests for a topic that only the operator uses, and which may therefore lose records.

use kafka_client::requests;
use model::{BrokerId, PartitionId};
use records::batch::{BatchBuilder, NewRecord};

use super::{Operator, PATIENCE_NS, Step};
use crate::client::rpc::{self, PRODUCE_VERSION, TIMEOUT_MS};
use crate::world::SECOND;

impl Operator<'_> {
    /// Creates a topic with one partition and one record. Returns whether the first replica has stored that, in a whole
    /// cluster.
    pub(super) fn create_own_topic(&mut self, name: &str, replicas: &[i32], configs: &[(&str, &str)]) -> Step<bool> {
        self.ask(replicas[0], requests::create_topic_on(name, 1, replicas, configs).with_timeout_ms(TIMEOUT_MS), 4)?;
        let has_record = |it: &mut Self| Ok(it.produce_to(replicas[0], name, 0)?.is_some());
        Ok(self.image().topic_by_name(name).is_some()
            && self.until("the topic has a record", 5 * SECOND, has_record)?
            && self.until_whole()?)
    }

    pub(super) fn leader_of(&self, topic: &str) -> Option<i32> {
        Some(self.image().topic_by_name(topic)?.partition(0)?.leader?.0)
    }

    /// Asks the leader for the first partition's offset at `timestamp`. `None` if it does not tell that in time.
    pub(super) fn offset_of(&mut self, topic: &str, timestamp: i64) -> Step<Option<i64>> {
        let mut offset = None;
        self.until("the leader tells an offset", PATIENCE_NS, |it| {
            let Some(leader) = it.leader_of(topic) else { return Ok(false) };
            let answer = it.ask(leader, requests::list_offsets(topic, 0, timestamp), 5)?;
            let part = answer.and_then(|mut it| it.topics.pop()?.partitions.pop());
            offset = part.filter(|it| it.error_code == 0).map(|it| it.offset);
            Ok(offset.is_some())
        })?;
        Ok(offset)
    }

    /// Sends a record that is like no other. Returns its offset if it was acknowledged.
    pub(super) fn produce_to(&mut self, broker: i32, topic: &str, partition: i32) -> Step<Option<i64>> {
        let value = format!("record-{}", self.run.world.now_ns());
        let batch = BatchBuilder::new(self.console.rt.wall_ms()).with(NewRecord::value(value.as_bytes())).build();
        let answer = self.ask(broker, rpc::produce(topic, partition, batch, -1), PRODUCE_VERSION)?;
        Ok(answer.and_then(|it| rpc::produced(it).ok()).filter(|it| it.error_code == 0).map(|it| it.base_offset))
    }

    /// Asks once for unclean elections in all partitions, and tells the audit that any broker may win them.
    pub(super) fn elect_uncleanly(&mut self, broker: i32, name: &str) -> Step {
        let (image, all) = (self.image(), self.all());
        let Some(topic) = image.topic_by_name(name) else { return Ok(()) };
        let partitions = 0..topic.partition_count();
        let ids = partitions.clone().map(|partition| PartitionId { topic_id: topic.id, partition });
        self.run.audit.on_failover(ids.map(|id| (id, all.iter().copied().map(BrokerId).collect())).collect());
        let unclean = requests::elect_leaders(name, partitions).with_election_type(requests::UNCLEAN_ELECTION);
        self.ask(broker, unclean, 2).map(drop)
    }

    pub(super) fn delete_own_topic(&mut self, broker: i32, name: &str) -> Step {
        self.ask(broker, requests::delete_topic(name).with_timeout_ms(TIMEOUT_MS), 5).map(drop)
    }
}
