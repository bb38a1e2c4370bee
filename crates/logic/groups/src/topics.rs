//! The topics that offsets belong to, and the name under which each topic's offsets are stored.
//!
//! The key of an offset has a topic's name, and a hidden topic has given its name up. Its offsets are therefore *parked*
//! under a name that no topic can have.

use std::fmt;
use std::sync::Arc;

use model::{LeaderEpoch, kafka_id};

use crate::record::TopicId;

/// Sorts before all names of topics.
const PARKED: &str = "+deleted.";

/// The present metadata. The caller follows each change with [`crate::Groups::on_topic_changed`].
pub trait Topics {
    /// The topic that clients find under this name.
    fn id_of(&self, name: &str) -> Option<TopicId>;

    /// The topic that has ever had this id; `None` if it is gone for good.
    fn find(&self, id: TopicId) -> Option<KnownTopic>;

    /// 0 if the topic is gone for good.
    fn partition_count(&self, id: TopicId) -> i32;

    /// Whether the leader epoch is from another topic, which had the name while this one was hidden.
    fn has_skipped(&self, _id: TopicId, _epoch: LeaderEpoch) -> bool {
        false
    }
}

impl dyn Topics {
    /// The topic of an offset whose record has only this name. The default id belongs to no topic.
    pub(crate) fn owner_of(&self, name: &str) -> TopicId {
        let parked = name.strip_prefix(PARKED).and_then(kafka_id::from_text).map(|id| TopicId(id.into_bytes()));
        parked.or_else(|| self.id_of(name)).unwrap_or_default()
    }
}

impl fmt::Debug for dyn Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Topics")
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownTopic {
    /// The first id that it had.
    pub id: TopicId,
    pub name: Arc<str>,
    pub is_hidden: bool,
}

impl KnownTopic {
    pub(crate) fn parking(&self) -> Arc<str> {
        format!("{PARKED}{}", kafka_id::to_text(uuid::Uuid::from_bytes(self.id.0))).into()
    }

    /// Whether its offsets belong under this name, given that one is stored there.
    pub(crate) fn is_at_home(&self, name: &str) -> bool {
        if self.is_hidden { is_parked(name) } else { *self.name == *name }
    }
}

pub(crate) fn is_parked(name: &str) -> bool {
    name.starts_with(PARKED)
}
