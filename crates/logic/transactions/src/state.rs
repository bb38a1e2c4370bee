//! What is stored for a transactional id. Each record holds all of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::transaction::{Outcome, Producer};
use model::{PartitionId, ProducerId, TopicId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// In [`Status::Prepare`], the id and epoch of the markers.
    pub producer: Producer,
    /// The id that replaces the producer's once the markers are written, because its epochs are used up.
    pub next_id: Option<ProducerId>,
    /// What the same client was before its epoch was last raised. It may repeat its request, or recover from a timeout.
    /// `None` once another instance has taken over, or the next transaction has begun.
    pub predecessor: Option<Producer>,
    pub timeout_ms: i32,
    pub status: Status,
    /// Empty unless the transaction is ongoing or prepared.
    pub partitions: Partitions,
    pub is_v2: bool,
    /// Whether the latest transaction is committed, and an AddPartitionsToTxn of its producer has been refused since.
    pub has_refused_add_partitions: bool,
    pub updated_ms: i64,
    /// When the latest transaction began; -1 if there was none.
    pub started_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The producer has not begun a transaction yet.
    Empty,
    Ongoing,
    /// The outcome is decided, and markers may be missing.
    Prepare(Outcome),
    /// All markers are replicated.
    Complete(Outcome),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partitions(pub BTreeMap<TopicId, Topic>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The name when the topic was added.
    pub name: Arc<str>,
    pub partitions: BTreeSet<i32>,
}

impl State {
    /// The id and epoch with which the client goes on.
    pub(crate) fn current(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        matches!(self.status, Status::Ongoing | Status::Prepare(_))
    }

    /// The memory that the id is charged, with its share of the tables.
    pub(crate) fn memory(&self, transactional_id: &str) -> usize {
        400 + transactional_id.len() + self.partitions.memory()
    }
}

impl Status {
    /// In the order of their numbers in records.
    pub const ALL: [Status; 6] = [
        Status::Empty,
        Status::Ongoing,
        Status::Prepare(Outcome::Commit),
        Status::Prepare(Outcome::Abort),
        Status::Complete(Outcome::Commit),
        Status::Complete(Outcome::Abort),
    ];

    /// The name in Kafka's protocol.
    pub fn name(self) -> &'static str {
        match self {
            Status::Empty => "Empty",
            Status::Ongoing => "Ongoing",
            Status::Prepare(Outcome::Commit) => "PrepareCommit",
            Status::Prepare(Outcome::Abort) => "PrepareAbort",
            Status::Complete(Outcome::Commit) => "CompleteCommit",
            Status::Complete(Outcome::Abort) => "CompleteAbort",
        }
    }

    pub fn named(name: &str) -> Option<Status> {
        Status::ALL.into_iter().find(|status| status.name() == name)
    }
}

impl Partitions {
    pub fn ids(&self) -> impl Iterator<Item = PartitionId> {
        self.0.iter().flat_map(|(&topic_id, topic)| {
            topic.partitions.iter().map(move |&partition| PartitionId { topic_id, partition })
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.0.values().map(|topic| topic.partitions.len()).sum()
    }

    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        self.0.get(&id.topic_id).is_some_and(|topic| topic.partitions.contains(&id.partition))
    }

    pub(crate) fn insert(&mut self, id: PartitionId, name: &Arc<str>) {
        let new = || Topic { name: name.clone(), partitions: BTreeSet::new() };
        self.0.entry(id.topic_id).or_insert_with(new).partitions.insert(id.partition);
    }

    pub(crate) fn remove(&mut self, id: PartitionId) {
        let topic = self.0.get_mut(&id.topic_id);
        if topic.is_some_and(|topic| topic.partitions.remove(&id.partition) && topic.partitions.is_empty()) {
            self.0.remove(&id.topic_id);
        }
    }

    pub(crate) fn memory(&self) -> usize {
        // The first node of a tree has room for eleven entries.
        let root = if self.0.is_empty() { 0 } else { 640 };
        root + self.0.values().map(|topic| 200 + topic.name.len() + 12 * topic.partitions.len()).sum::<usize>()
    }
}
