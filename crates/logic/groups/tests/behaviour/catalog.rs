//! The topics of the test broker, and the formats in which classic consumers name partitions.

use std::collections::{BTreeMap, BTreeSet};

use groups::Catalog;
use groups::assignor::Assignment;
use model::{LeaderEpoch, PartitionId, TopicId};
use uuid::Uuid;

#[derive(Clone, Debug, Default)]
pub(crate) struct Topics {
    pub version: i64,
    topics: BTreeMap<String, (TopicId, i32)>,
    /// No client may describe these.
    pub hidden: BTreeSet<String>,
}

impl Topics {
    /// Creates or changes a topic. Without partitions it is deleted.
    pub(crate) fn set(&mut self, id: TopicId, partitions: i32) {
        self.version += 1;
        self.topics.insert(name_in(id), (id, partitions));
        self.topics.retain(|_, (_, partitions)| *partitions > 0);
    }
}

impl Catalog for Topics {
    fn version(&self) -> i64 {
        self.version
    }

    fn topic(&self, name: &str) -> Option<(TopicId, i32)> {
        self.topics.get(name).copied()
    }

    fn name_of(&self, id: TopicId) -> Option<&str> {
        self.topics.iter().find(|(_, (known, _))| *known == id).map(|(name, _)| name.as_str())
    }

    fn leader_epoch(&self, _: PartitionId) -> Option<LeaderEpoch> {
        Some(LeaderEpoch(0))
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.topics.keys().map(String::as_str))
    }

    fn may_describe(&self, name: &str) -> bool {
        !self.hidden.contains(name)
    }
}

/// An id that spells the beginning of the topic's name, and ends with how often the topic was created again.
pub(crate) fn id_of(name: &str, recreated: u8) -> TopicId {
    let mut bytes = [0; 16];
    bytes.iter_mut().zip(name.bytes()).for_each(|(byte, letter)| *byte = letter);
    bytes[15] = recreated;
    TopicId(Uuid::from_bytes(bytes))
}

pub(crate) fn name_in(id: TopicId) -> String {
    id.0.as_bytes()[..15].iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect()
}

/// A subscription of protocol type "consumer": version 0, or with `owned` version 1.
pub(crate) fn subscription(topics: &[&str], owned: Option<&Assignment>) -> Vec<u8> {
    let mut out = vec![0, owned.is_some().into(), 0, 0, 0, topics.len() as u8];
    topics.iter().for_each(|topic| put_name(&mut out, topic));
    out.extend([0xff; 4]);
    owned.into_iter().for_each(|owned| put_partitions(&mut out, owned));
    out
}

/// An assignment of protocol type "consumer", without user data.
pub(crate) fn assignment(assigned: &Assignment) -> Vec<u8> {
    let mut out = vec![0, 0];
    put_partitions(&mut out, assigned);
    out.extend([0xff; 4]);
    out
}

fn put_partitions(out: &mut Vec<u8>, assignment: &Assignment) {
    out.extend((assignment.len() as i32).to_be_bytes());
    for (id, partitions) in assignment {
        put_name(out, &name_in(*id));
        out.extend((partitions.len() as i32).to_be_bytes());
        out.extend(partitions.iter().flat_map(|partition| partition.to_be_bytes()));
    }
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    out.extend([0, name.len() as u8]);
    out.extend(name.as_bytes());
}

/// A heartbeat of version 1 to the group `g` in which nothing has changed.
pub(crate) fn heartbeat(member_id: &str, member_epoch: i32) -> groups::ConsumerHeartbeat<'_> {
    groups::ConsumerHeartbeat {
        group_id: "g",
        member_id,
        member_epoch,
        instance_id: None,
        rack_id: None,
        client_id: "client",
        client_host: "/1.2.3.4",
        rebalance_timeout_ms: -1,
        topics: None,
        regex: None,
        assignor: None,
        owned: None,
        fresh_uuid: "uuid",
        must_name_member: true,
    }
}
