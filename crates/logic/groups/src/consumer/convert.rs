//! Turns a classic group into a KIP-848 group and back, in one batch each, while its members consume.
//!
//! *Invariants*: in both directions a member holds afterwards every partition that it may still be consuming.
//!
//! The coordinator writes the conversion as one batch, with about 1 KiB for each member that reads five topics. If that
//! batch exceeds `max.message.bytes`, the group stays classic. If the conversion back would take about 1 MiB, the group
//! keeps the type `consumer`. Classic members still work in such a group, but the broker assigns their partitions.

use std::sync::Arc;

use super::member::{Member, hold, includes, places};
use super::mixed::{by_id, subscribing};
use super::{Batch, FIRST_EPOCH, Group};
use crate::assignor::Assignment;
use crate::classic::{self, CONSUMER};
use crate::record::consumer::{AssignmentEpoch, Change, ClassicProfile, Current, GroupEpoch, MemberState, Profile};
use crate::record::{GroupValue, Key, MemberValue};
use crate::subscription::{self, Partitions, Subscription};
use crate::{Catalog, Error, Now, Record, Refusal, limits};

impl Group {
    /// Plans the records that replace `classic`, and returns the group that they will make.
    pub(crate) fn from_classic(
        classic: &classic::Group,
        catalog: &dyn Catalog,
        batch: &mut Batch,
    ) -> Result<Group, Refusal> {
        let mut group = Group::new(classic.id().clone());
        if classic.is_vacant() {
            return Ok(group);
        }
        let refuse =
            |why| Refusal::new(Error::GroupIdNotFound, format!("the classic group cannot be converted: {why}"));
        let handover = classic.handover().ok_or_else(|| refuse("its members are not consumers"))?;
        let group_epoch = handover.generation.max(FIRST_EPOCH);
        let mut changes = vec![
            Change::Epoch(Some(GroupEpoch { group_epoch, topics_hash: 0 })),
            Change::AssignmentEpoch(Some(AssignmentEpoch { assignment_epoch: group_epoch, timestamp_ms: 0 })),
        ];
        for (member, assignment) in handover.members {
            let assigned = subscription::plainly_assigned(assignment, handover.needs_user_data);
            let converted = assigned.and_then(|assigned| converted(member, &assigned, group_epoch, catalog));
            changes.extend(converted.ok_or_else(|| refuse("its assignor has a format of its own"))?);
        }
        batch.push_record(Record { key: Key::Group { group_id: classic.id() }.write(), value: None });
        for change in changes {
            batch.push(&change);
            group.replay(0, change);
        }
        Ok(group)
    }

    /// Whether all members are classic, and the conversion fits into a batch. If it does not, this group goes on serving
    /// them: a refused conversion would refuse every join.
    pub(crate) fn is_due_to_be_classic(&self) -> bool {
        let mut bytes = 0;
        let mut fits = |member: &Member| {
            bytes += self.classic_bytes(member);
            bytes <= limits::CLASSIC_CONVERSION_BYTES
        };
        self.classic_members > 0 && self.classic_members == self.members.len() && self.members.values().all(&mut fits)
    }

    /// At most what a member adds to the batch of [`Group::to_classic`]: three tombstones, and its part of the group's record.
    fn classic_bytes(&self, member: &Member) -> usize {
        let Profile { instance_id, client_id, client_host, classic, .. } = &*member.profile;
        let texts = instance_id.as_deref().map_or(0, str::len) + client_id.len() + client_host.len();
        let protocols = classic.iter().flat_map(|classic| &classic.protocols);
        let subscription = protocols.map(|(_, metadata)| metadata.len()).max().unwrap_or(0);
        // An assignment names no more topics than the subscription.
        let assignment = subscription + 8 * member.current.held().count();
        100 + 3 * self.id.len() + 4 * member.id.len() + texts + subscription + assignment
    }

    /// Plans the records that replace this group, whose members are all classic. The classic group has no leader, and
    /// therefore begins with a rebalance.
    pub(crate) fn to_classic(&self, now: Now, catalog: &dyn Catalog, batch: &mut Batch) {
        let members = self.members.values().filter_map(|member| {
            let mut held = Assignment::new();
            for (topic, partition) in member.current.held() {
                held.entry(topic).or_default().insert(partition);
            }
            Some((member, member.profile.classic.as_ref()?, member.classic_assignment(catalog, &held)))
        });
        let members: Vec<_> = members.collect();
        let is_shared = |name: &&str| members.iter().all(|(_, classic, _)| classic.metadata(name).is_some());
        let offered = members.iter().take(1).flat_map(|(_, classic, _)| &classic.protocols);
        let protocol = offered.map(|(name, _)| &**name).find(is_shared).unwrap_or_default();
        let values = members.iter().map(|(member, classic, assignment)| MemberValue {
            member_id: &member.id,
            instance_id: member.profile.instance_id.as_deref(),
            client_id: &member.profile.client_id,
            client_host: &member.profile.client_host,
            rebalance_timeout_ms: member.profile.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            subscription: classic.metadata(protocol).map_or(&[], |metadata| metadata),
            assignment,
        });
        let value = GroupValue {
            protocol_type: CONSUMER,
            // The members commit with their own epoch before they rejoin.
            generation: self.members.values().map(|member| member.current.member_epoch).fold(0, i32::max),
            protocol: Some(protocol),
            leader: None,
            state_timestamp_ms: now.wall_ms,
            members: values.collect(),
        };
        self.tombstones().for_each(|tombstone| batch.push_record(tombstone));
        batch.push_record(Record { key: Key::Group { group_id: &self.id }.write(), value: Some(value.write()) });
    }
}

/// The records of a classic member; `None` if the coordinator cannot do the work of the member's assignor.
fn converted<'a>(
    member: &'a classic::Member,
    assigned: &Partitions<'_>,
    member_epoch: i32,
    catalog: &dyn Catalog,
) -> Option<[Change<'a>; 3]> {
    let subscription = Subscription::read(&member.protocols.first()?.metadata).ok()?;
    let target = by_id(catalog, assigned);
    let mut current = Current { member_epoch, previous_epoch: member_epoch, ..Current::default() };
    places(&target).for_each(|place| hold(&mut current.assigned, place, member_epoch));
    // A cooperative member may still consume what it owned when it joined.
    for place in places(&by_id(catalog, &subscription.owned)).filter(|place| !includes(&target, *place)) {
        hold(&mut current.revoking, place, member_epoch);
        current.state = MemberState::Unrevoked;
    }
    let protocols = member.protocols.iter().map(|protocol| (protocol.name.clone(), protocol.metadata.clone()));
    let profile = Profile {
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(ClassicProfile { session_timeout_ms: member.session_timeout_ms, protocols: protocols.collect() }),
        ..subscribing(&subscription)
    };
    Some([
        Change::Member(&member.id, Some(Arc::new(profile))),
        Change::Target(&member.id, Some(Arc::new(target))),
        Change::Current(&member.id, Some(Arc::new(current))),
    ])
}
