//! Removes members: they leave, an administrator removes them, or they have missed a deadline.

use std::collections::BTreeMap;

use super::member::Member;
use super::{Batch, Group};
use crate::classic::left;
use crate::record::consumer::{AssignmentEpoch, Change};
use crate::{Error, Leave, LeftMember, Now};

impl Batch {
    pub(super) fn push_tombstones(&mut self, member_id: &str) {
        self.push(&Change::Current(member_id, None));
        self.push(&Change::Target(member_id, None));
        self.push(&Change::Member(member_id, None));
    }
}

impl Group {
    /// The next heartbeat of another member assigns the partitions that become free.
    pub(super) fn remove(&self, now: Now, members: &[&Member], batch: &mut Batch) {
        if !members.is_empty() {
            members.iter().for_each(|member| batch.push_tombstones(&member.id));
            self.drop_regexes(members, batch);
            batch.push(&Change::Epoch(Some(self.next_epoch(true))));
            if members.len() == self.members.len() {
                // Kafka's records have no other field for the time since which a group is empty.
                let assigned = AssignmentEpoch { assignment_epoch: self.assignment_epoch(), timestamp_ms: now.wall_ms };
                batch.push(&Change::AssignmentEpoch(Some(assigned)));
            }
        }
    }

    /// When the last member left; `None` while the group has members.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        self.assigned.filter(|_| self.members.is_empty()).map(|assigned| assigned.timestamp_ms)
    }

    /// LeaveGroup, with which an administrator can remove members of either protocol.
    pub(crate) fn leave(&self, now: Now, request: &Leave<'_>, batch: &mut Batch) -> Vec<LeftMember> {
        let mut members = BTreeMap::new();
        let results = request.members.iter().map(|leaving| {
            let member = match leaving.instance_id {
                Some(instance_id) if leaving.member_id.is_empty() => {
                    self.with_instance_id(instance_id).ok_or(Error::UnknownMemberId)
                }
                instance_id => self.member(leaving.member_id, instance_id),
            };
            members.extend(member.map(|member| (&member.id, member)));
            left(leaving, member.map(drop))
        });
        let results = results.collect();
        self.remove(now, &members.into_values().collect::<Vec<_>>(), batch);
        results
    }
}
