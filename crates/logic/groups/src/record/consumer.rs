//! The records of KIP-848 groups, as Kafka writes them. All values have version 0, which is flexible.
//!
//! ```text
//! key 3    group            group epoch i32, tag 0: hash of the subscribed topics i64
//! key 5    group, member    instance id ?string, rack ?string, client id, client host, [topic], regex ?string,
//!                           rebalance timeout i32, assignor ?string,
//!                           tag 0: 1, session timeout i32, [protocol name, metadata bytes] of a classic member
//! key 6    group            assignment epoch i32, tag 0: timestamp i64
//! key 7    group, member    target [topic id, [partition i32]]
//! key 8    group, member    member epoch i32, previous epoch i32, state i8, assigned [held], revoking [held]
//! held                      topic id, [partition i32], tag 0: [member epoch i32 in which each was assigned]
//! key 16   group, regex     [topic], version of the metadata i64, timestamp i64
//! ```
//!
//! * A member's *target* assignment lists the partitions that it will get, and its *current* assignment lists those
//!   that it has.
//! * A member is `unrevoked` while it must give up partitions, and `unreleased` while it waits for other members'
//!   partitions.
//! * Member epoch -2 marks a static member that is expected to return.
//! * Assignments of the consumer protocol name topics by id. You find a topic's id in the file `partition.metadata`
//!   of each partition.

mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::TopicId;
use model::fields::{Malformed, Reader, put_i16, put_string};

use super::value::{read, write};
use crate::Record;
use crate::assignor::Assignment;

/// A record, without the group id in its key. The string is a member id or a regular expression; `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    Epoch(Option<GroupEpoch>),
    Member(&'a str, Option<Arc<Profile>>),
    AssignmentEpoch(Option<AssignmentEpoch>),
    Target(&'a str, Option<Arc<Assignment>>),
    Current(&'a str, Option<Arc<Current>>),
    Regex(&'a str, Option<Arc<Resolved>>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpoch {
    pub group_epoch: i32,
    /// Of the ids and partition counts of the subscribed topics. Not Kafka's hash function.
    pub topics_hash: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignmentEpoch {
    /// The group epoch for which the targets were computed.
    pub assignment_epoch: i32,
    /// When they were computed. In an empty group: when its last member left.
    pub timestamp_ms: i64,
}

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
    /// Never empty.
    pub regex: Option<Arc<str>>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// Only for a member that speaks the classic protocol.
    pub classic: Option<ClassicProfile>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicProfile {
    pub session_timeout_ms: i32,
    /// Names and metadata, in the member's order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

/// Partitions, each with the member epoch in which the member got it (KIP-1251). No topic is without partitions.
pub type Held = BTreeMap<TopicId, BTreeMap<i32, i32>>;

/// How far a member has come on the way to its target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub member_epoch: i32,
    /// The member epoch before this record.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Held,
    /// What the member was told to give up, and may still be consuming.
    pub revoking: Held,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// The member must give up partitions.
    Unrevoked = 1,
    /// The member waits for partitions that other members hold.
    Unreleased = 2,
}

/// The topics that a regular expression matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub topics: BTreeSet<Arc<str>>,
    pub catalog_version: i64,
    pub timestamp_ms: i64,
}

impl<'a> Change<'a> {
    /// Decodes a record into its group id and the rest. Returns `None` if it is not a record of a KIP-848 group.
    pub fn read(key: &'a [u8], value: Option<&[u8]>) -> Result<Option<(&'a str, Change<'a>)>, Malformed> {
        let mut key = Reader::new(key);
        Ok(Some(match key.i16()? {
            3 => (key.string()?, Change::Epoch(read(value)?)),
            5 => (key.string()?, Change::Member(key.string()?, read(value)?.map(Arc::new))),
            6 => (key.string()?, Change::AssignmentEpoch(read(value)?)),
            7 => (key.string()?, Change::Target(key.string()?, read(value)?.map(Arc::new))),
            8 => (key.string()?, Change::Current(key.string()?, read(value)?.map(Arc::new))),
            16 => (key.string()?, Change::Regex(key.string()?, read(value)?.map(Arc::new))),
            _ => return Ok(None),
        }))
    }

    pub fn write(&self, group_id: &str) -> Record {
        let (version, name, value) = match self {
            Change::Epoch(value) => (3, None, value.as_ref().map(write)),
            Change::Member(name, value) => (5, Some(name), value.as_deref().map(write)),
            Change::AssignmentEpoch(value) => (6, None, value.as_ref().map(write)),
            Change::Target(name, value) => (7, Some(name), value.as_deref().map(write)),
            Change::Current(name, value) => (8, Some(name), value.as_deref().map(write)),
            Change::Regex(name, value) => (16, Some(name), value.as_deref().map(write)),
        };
        let mut key = Vec::new();
        put_i16(&mut key, version);
        put_string(&mut key, group_id);
        if let Some(name) = name {
            put_string(&mut key, name);
        }
        Record { key: key.into(), value }
    }
}
