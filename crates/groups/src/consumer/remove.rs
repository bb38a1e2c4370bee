//! Removes members: they leave, an administrator removes them, or they have missed a deadline.

use std::collections::BTreeMap;

use super::member::Member;
use super::{Batch, Group};
use crate::classic::left;
use crate::record::consumer::Change;
use crate::{Error, Leave, LeftMember};

impl Batch {
    pub(super) fn push_tombstones(&mut self, member_id: &str) {
        self.push(&Change::Current(member_id, None));
        self.push(&Change::Target(member_id, None));
        self.push(&Change::Member(member_id, None));
    }
}

impl Group {
    /// The next heartbeat of another member assigns the partitions that become free.
    pub(super) fn remove(&self, members: &[&Member], batch: &mut Batch) {
        if !members.is_empty() {
            members.iter().for_each(|member| batch.push_tombstones(&member.id));
            self.drop_regexes(members, batch);
            batch.push(&Change::Epoch(Some(self.next_epoch(true))));
        }
    }

    /// LeaveGroup, with which an administrator can remove members of either protocol.
    pub(crate) fn leave(&self, request: &Leave<'_>, batch: &mut Batch) -> Vec<LeftMember> {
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
        self.remove(&members.into_values().collect::<Vec<_>>(), batch);
        results
    }
}
