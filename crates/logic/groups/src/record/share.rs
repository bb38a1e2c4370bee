//! The records of share groups. All values have version 0, which is flexible.
//!
//! ```text
//! key 10     group, member               rack ?string, client id, client host, [topic]
//! key 11     group                       group epoch i32, 0 i64
//! key 14     group, member               member epoch i32, previous epoch i32, 0 i8, [topic id, [partition i32]]
//! key 10000  group, topic id             first partition count i32, partition count i32
//! key 10001  group, topic id, partition  state epoch i64, leader epoch i32, number i64, 0 i8 or 1 i8 and progress
//! progress   start offset i64, end offset i64, [leader epoch i32, end i64], [start i64, end i64, deliveries u16]
//! ```
//!
//! The first three are Kafka's, and name topics as clients do. The others are ours, and name a topic by its first id,
//! which outlasts an undeletion under another name. -1 stands for a missing epoch.

mod values;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::fields::{Malformed, Reader, put_i16, put_i32, put_string};
use model::share::{Progress, StateEpoch};
use model::{LeaderEpoch, PartitionId, TopicId};

use super::value::{read, topic_id, write};
use crate::Record;
use crate::assignor::Assignment;

/// A record, without the group id in its key. The string is a member id; `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    Member(&'a str, Option<Arc<Profile>>),
    Epoch(Option<GroupEpoch>),
    Current(&'a str, Option<Current>),
    Topic(TopicId, Option<PartitionCounts>),
    Partition(PartitionId, Option<PartitionState>),
}

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpoch(pub i32);

/// What the coordinator last told a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub member_epoch: i32,
    /// The member still has this epoch if it has missed the response.
    pub previous_epoch: i32,
    pub assigned: Arc<Assignment>,
}

/// The partitions of a topic in which the group has progress, whether or not they have a record yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// When the topic was new to the group. These partitions begin undecided, and later ones at offset 0.
    pub first: i32,
    pub present: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// `None` in the record of a reset, whose own offset is the state epoch.
    pub state_epoch: Option<StateEpoch>,
    /// Of the last leader that has loaded this state, or that led at its reset.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Of the last write.
    pub number: u64,
    /// `None` while the start is undecided.
    pub progress: Option<Arc<Progress>>,
}

impl<'a> Change<'a> {
    /// Decodes a record into its group id and the rest. Returns `None` if it is not a record of a share group.
    pub fn read(key: &'a [u8], value: Option<&[u8]>) -> Result<Option<(&'a str, Change<'a>)>, Malformed> {
        let mut key = Reader::new(key);
        Ok(Some(match key.i16()? {
            10 => (key.string()?, Change::Member(key.string()?, read(value)?.map(Arc::new))),
            11 => (key.string()?, Change::Epoch(read(value)?)),
            14 => (key.string()?, Change::Current(key.string()?, read(value)?)),
            10_000 => (key.string()?, Change::Topic(topic_id(&mut key)?, read(value)?)),
            10_001 => {
                let (group_id, topic_id, partition) = (key.string()?, topic_id(&mut key)?, key.i32()?);
                (group_id, Change::Partition(PartitionId { topic_id, partition }, read(value)?))
            }
            _ => return Ok(None),
        }))
    }

    pub fn write(&self, group_id: &str) -> Record {
        let (version, value) = match self {
            Change::Member(_, value) => (10, value.as_deref().map(write)),
            Change::Epoch(value) => (11, value.as_ref().map(write)),
            Change::Current(_, value) => (14, value.as_ref().map(write)),
            Change::Topic(_, value) => (10_000, value.as_ref().map(write)),
            Change::Partition(_, value) => (10_001, value.as_ref().map(write)),
        };
        let mut key = Vec::with_capacity(24 + group_id.len());
        put_i16(&mut key, version);
        put_string(&mut key, group_id);
        match self {
            Change::Epoch(_) => {}
            Change::Member(member_id, _) | Change::Current(member_id, _) => put_string(&mut key, member_id),
            Change::Topic(id, _) => key.extend_from_slice(id.0.as_bytes()),
            Change::Partition(id, _) => {
                key.extend_from_slice(id.topic_id.0.as_bytes());
                put_i32(&mut key, id.partition);
            }
        }
        Record { key: key.into(), value }
    }

    pub(crate) fn tombstone(self, group_id: &str) -> Record {
        let deleted = match self {
            Change::Member(id, _) => Change::Member(id, None),
            Change::Epoch(_) => Change::Epoch(None),
            Change::Current(id, _) => Change::Current(id, None),
            Change::Topic(id, _) => Change::Topic(id, None),
            Change::Partition(id, _) => Change::Partition(id, None),
        };
        deleted.write(group_id)
    }
}
