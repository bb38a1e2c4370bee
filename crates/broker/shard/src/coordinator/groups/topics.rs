//! Shows the groups what has become of the topics of their offsets.

use std::rc::Rc;

use groups::{KnownTopic, Topics, record};
use metadata::image::Topic;
use model::LeaderEpoch;

use super::GroupCoordinators;
use crate::context::Context;

impl Topics for Context {
    fn id_of(&self, name: &str) -> Option<record::TopicId> {
        self.image().topic_by_name(name).map(|topic| topic.public_id().into())
    }

    fn find(&self, id: record::TopicId) -> Option<KnownTopic> {
        let image = self.image();
        let keeps_hidden = !self.config.injected.drop_offsets_of_hidden_topics.is_on();
        image.topic_known_as(id.into()).filter(|topic| keeps_hidden || !topic.is_hidden()).map(|topic| known(topic))
    }

    fn partition_count(&self, id: record::TopicId) -> i32 {
        self.image().topic_known_as(id.into()).map_or(0, |topic| topic.partition_count())
    }

    fn has_skipped(&self, id: record::TopicId, epoch: LeaderEpoch) -> bool {
        self.image().topic_known_as(id.into()).is_some_and(|topic| topic.has_skipped(epoch))
    }
}

fn known(topic: &Topic) -> KnownTopic {
    KnownTopic { id: topic.id.into(), name: topic.name.clone(), is_hidden: topic.is_hidden() }
}

impl GroupCoordinators {
    pub(crate) fn on_topic_grown(self: &Rc<Self>, topic: &Topic) {
        for coordinator in self.all() {
            coordinator.act(self, |groups, now, _| groups.on_topic_grown(now, topic.id));
        }
    }

    /// The shard has just adopted an image in which this topic is hidden, undeleted, renamed or gone.
    pub(crate) fn on_topic_changed(self: &Rc<Self>, before: &Topic) {
        for coordinator in self.all() {
            coordinator.act(self, |groups, now, effects| groups.on_topic_changed(now, &known(before), effects));
        }
    }
}
