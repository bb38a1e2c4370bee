//! Group state for monitoring: rebalances, members and committed offsets.
//!
//! *Invariants*: nothing here changes a group. Each rebalance that was started is completed, failed or under way.

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use model::share::Progress;
use model::{PartitionId, TopicId};

use super::Entry;
use crate::assignor::Assignment;
use crate::record::consumer::Current;
use crate::subscription::{self, Partitions};
use crate::{Error, GroupState, GroupType, Groups};

/// Rebalance counters for one leadership of the partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rebalances {
    /// Number of times that the members of a group were asked to rejoin.
    pub started: u64,
    /// Number of rebalances that ended with an assignment for every member, or with an empty group.
    pub completed: u64,
    /// Number of rebalances that had to restart because a member was missing or the assignment could not be stored, or
    /// that were interrupted by the end of the leadership.
    pub failed: u64,
}

#[derive(Clone, Debug)]
pub struct GroupStatus {
    pub group_id: Arc<str>,
    pub group_type: GroupType,
    pub state: GroupState,
    pub members: Vec<MemberStatus>,
    /// When the last member left a consumer group.
    pub empty_since_ms: Option<i64>,
    pub offsets: Vec<OffsetStatus>,
    /// What a share group has in place of offsets. It includes hidden topics, whose undeletion changes no record.
    pub progress: Vec<ProgressStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgressStatus {
    /// With the first id that the topic had.
    pub partition: PartitionId,
    /// `None` while the start is undecided.
    pub progress: Option<Arc<Progress>>,
}

#[derive(Clone, Copy, Debug)]
pub struct OffsetStatus {
    /// As clients knew the topic at the commit.
    pub topic_id: TopicId,
    pub partition: i32,
    pub offset: i64,
    pub commit_timestamp_ms: i64,
    /// The time of the first known commit of this offset. It can be before the latest commit, because Java clients
    /// commit an unchanged offset again and again.
    pub first_commit_timestamp_ms: i64,
}

/// A member of any protocol. Every field is shared with the group, so its cost does not depend on the assignment.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub assigned: Assigned,
}

/// A member's assignment, as its group keeps it.
#[derive(Clone, Debug)]
pub enum Assigned {
    /// A classic group is rebalancing, or its members are not consumers.
    Unknown,
    Classic(Bytes),
    Consumer(Arc<Current>),
    /// Other members may have the same partitions.
    Share(Arc<Assignment>),
}

impl Assigned {
    /// Pays for decoding out of `budget_bytes`, or else becomes unknown. Clients choose the size of a classic assignment.
    ///
    /// User data is free, because it is never decoded. In Kafka Streams it describes the whole group to each member.
    pub fn charge(&mut self, budget_bytes: &mut usize) {
        let Assigned::Classic(bytes) = self else { return };
        let affordable = &bytes[..bytes.len().min(*budget_bytes)];
        let decoded_bytes = subscription::assigned_bytes(affordable).ok();
        *budget_bytes -= decoded_bytes.unwrap_or(affordable.len());
        if decoded_bytes.is_none() && !bytes.is_empty() {
            *self = Assigned::Unknown;
        }
    }

    /// The partitions that the member may be consuming; `None` if they are unknown or malformed.
    pub fn partitions<'a>(&'a self, name_of: impl Fn(TopicId) -> Option<&'a str>) -> Option<Partitions<'a>> {
        match self {
            Assigned::Unknown => None,
            Assigned::Classic(bytes) if bytes.is_empty() => Some(Vec::new()),
            Assigned::Classic(bytes) => subscription::assigned(bytes).ok(),
            Assigned::Share(topics) => {
                Some(topics.iter().filter_map(|(id, it)| Some((name_of(*id)?, it.iter().copied().collect()))).collect())
            }
            Assigned::Consumer(current) => {
                let held = current.assigned.iter().chain(&current.revoking);
                Some(held.filter_map(|(id, held)| Some((name_of(*id)?, held.keys().copied().collect()))).collect())
            }
        }
    }
}

impl Rebalances {
    pub fn since(self, earlier: Rebalances) -> Rebalances {
        Rebalances {
            started: self.started - earlier.started,
            completed: self.completed - earlier.completed,
            failed: self.failed - earlier.failed,
        }
    }

    pub fn under_way(self) -> u64 {
        self.started - self.completed - self.failed
    }
}

impl Groups {
    /// Returns the rebalance counts since the partition was loaded.
    pub fn rebalances(&self) -> Rebalances {
        self.rebalances
    }

    /// The offset after the last applied record. The result of [`Groups::statuses`] can change only if this offset or
    /// [`Groups::rebalances`] changes, or while a rebalance is in progress.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The members of a group, including changes that are not replicated yet.
    pub fn member_statuses(&self, group_id: &str) -> Result<Vec<MemberStatus>, Error> {
        self.check_loaded()?;
        if let Some(group) = self.shares.get(group_id) {
            return Ok(group.member_statuses());
        }
        let group = &self.entries.get(group_id).ok_or(Error::GroupIdNotFound)?.group;
        Ok(group.consumer().map_or_else(|| group.classic.member_statuses(), |group| group.member_statuses()))
    }

    /// Returns the next page of groups after `group_id`, sorted by id. The page ends once its number of groups, members and
    /// offsets reaches `offsets_max`. An empty page means that there are no more groups.
    pub fn statuses(&self, group_id: Option<&str>, offsets_max: usize) -> Vec<GroupStatus> {
        let bound = group_id.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut statuses, mut weight) = (Vec::new(), 0);
        let mut others = self.entries.range::<str, _>((bound, Bound::Unbounded)).peekable();
        let mut shares = self.shares.after(group_id).peekable();
        loop {
            let share = shares.next_if(|share| others.peek().is_none_or(|(id, _)| share.id() < *id));
            let status = share.map(|share| share.status()).or_else(|| Some(self.status(others.next()?.1)));
            let Some(status) = status else { break };
            weight += 1 + status.members.len() + status.offsets.len() + status.progress.len();
            statuses.push(status);
            if weight >= offsets_max {
                break;
            }
        }
        statuses
    }

    fn status(&self, Entry { group, offsets, .. }: &Entry) -> GroupStatus {
        let offsets = self.as_listed(Cow::Borrowed(offsets), false);
        let offsets = offsets.iter().map(|(_, partition, it)| OffsetStatus {
            topic_id: it.topic_id.into(),
            partition,
            offset: it.offset,
            commit_timestamp_ms: it.commit_timestamp_ms,
            first_commit_timestamp_ms: it.first_commit_timestamp_ms(),
        });
        GroupStatus {
            group_id: group.id().clone(),
            group_type: group.consumer().map_or(GroupType::Classic, |_| GroupType::Consumer),
            state: group.state(),
            members: self.member_statuses(group.id()).unwrap_or_default(),
            empty_since_ms: group.empty_since_ms(),
            offsets: offsets.collect(),
            progress: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_pays_for_its_partitions_but_not_for_its_user_data() {
        let partitions = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07";
        let bytes = Bytes::from([&partitions[..], &1000_i32.to_be_bytes(), &[0; 1000]].concat());
        let mut budget_bytes = 3 * partitions.len() - 1;
        for is_known in [true, true, false] {
            let mut assigned = Assigned::Classic(bytes.clone());
            assigned.charge(&mut budget_bytes);
            assert_eq!(assigned.partitions(|_| None), is_known.then(|| vec![("t", vec![7])]));
        }
    }
}
