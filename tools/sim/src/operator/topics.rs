//! The deletion of the wrong topic.

use cluster::limits::DISK_CHECK_INTERVAL;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use rand::seq::IteratorRandom;

use super::{Operator, PATIENCE_NS, Step};
use crate::client::requests::{TIMEOUT_MS, topic_name};
use crate::mix::{Feature, TopicMix};
use crate::world::Crash;

/// With a deleted topic's id in this tagged field, CreateTopics undeletes it.
const DELETED_TAG: i32 = 17_250;

impl Operator<'_> {
    /// In half of the runs, a broker restarts while the topic is deleted.
    pub(super) fn delete_topic(&mut self) -> Step {
        let mix = self.run.mix.clone();
        // Groups lose their offsets with the deletion, which their checkers would not forgive.
        let has_offsets =
            |it: &TopicMix| it.is_read_committed() || it.name == mix.records.name && mix.has(Feature::Groups);
        let Some(topic) = mix.topics().filter(|it| !has_offsets(it)).choose(&mut self.run.world.dice) else {
            return Ok(());
        };
        // Until its next look at a disk that was full, a broker purges deleted topics at once.
        self.pass(2 * DISK_CHECK_INTERVAL.as_nanos() as u64)?;
        let (name, broker) = (topic.name, self.any());
        let id = self.image().topic_by_name(name).expect("the cluster is whole").id;
        self.log(format_args!("deletes {name}"));
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
        self.ask(broker, delete.with_timeout_ms(TIMEOUT_MS), 5)?;
        self.pause(1..2_000)?;
        if self.run.world.chance(2) {
            self.crash(&[broker], Crash::Power);
            self.start(&[broker]);
        }
        self.pause(1..2_000)?;
        let topic = CreatableTopic::default().with_name(topic_name(name));
        let topic = topic.with_unknown_tagged_field(DELETED_TAG, id.0.as_bytes().to_vec().into());
        let undelete = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        self.until("the topic is back", PATIENCE_NS, |it| {
            it.ask(broker, undelete.clone(), 7)?;
            Ok(it.image().topic_by_name(name).is_some())
        })
        .map(drop)
    }
}
