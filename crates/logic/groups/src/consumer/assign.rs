//! Raises the group epoch, and runs the assignor when the targets are older than it.
//!
//! *Why* a pause: the assignor runs on the shard's thread, between produce requests. After each run it pauses in
//! proportion to the size of the group, so that many joins share one run, and a small group never waits.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TopicId;

use super::advance::Draft;
use super::member::{Member, target_bytes};
use super::{Batch, Group, Surroundings, Targets};
use crate::assignor::{self, Assignor};
use crate::context::Context;
use crate::memory::ASSIGNMENT_BYTES_INCLUDED;
use crate::record::consumer::{AssignmentEpoch, Change, Profile};
use crate::{Catalog, Refusal, limits};

/// The assignor's input.
struct Subscribed<'a> {
    members: Vec<&'a Member>,
    /// The topics of each distinct subscription.
    topics: BTreeMap<Subscription<'a>, BTreeSet<TopicId>>,
    partition_counts: BTreeMap<TopicId, i32>,
}

type Subscription<'a> = (&'a BTreeSet<Arc<str>>, &'a Option<Arc<str>>);

fn subscription(profile: &Profile) -> Subscription<'_> {
    (&profile.topics, &profile.regex)
}

impl Group {
    /// Returns the assignment epoch after the batch. `is_changed`: the batch changes members or subscriptions.
    pub(super) fn assign(
        &mut self,
        cx: &mut Context<'_>,
        around: Surroundings<'_>,
        draft: &mut Draft,
        is_changed: bool,
        batch: &mut Batch,
    ) -> Result<i32, Refusal> {
        let (mut next, version) = (self.next_epoch(is_changed), around.catalog.version());
        let mut targets = if batch.records.is_empty() { self.unwritten.take() } else { None };
        let is_due = next.group_epoch > self.assignment_epoch() || self.checked_version != Some(version);
        if targets.is_none() && is_due && self.assign_at <= cx.now.monotonic_ms {
            let subscribed = self.subscribed(around.catalog, draft);
            let topics_hash = subscribed.hash();
            if topics_hash != next.topics_hash && next.group_epoch <= self.assignment_epoch() {
                next = self.next_epoch(true);
            }
            next.topics_hash = topics_hash;
            let (pause_ms, is_outdated) = (subscribed.pause_ms(), next.group_epoch > self.assignment_epoch());
            let assigned = is_outdated.then(|| subscribed.assign(around.room));
            self.assign_at = cx.now.monotonic_ms + pause_ms;
            // A new hash counts as checked only when it is found in the log: its batch may be refused.
            self.checked_version = (self.epoch == Some(next)).then_some(version);
            if let Some(None) = assigned {
                // A new member is refused. The others keep their targets until there is room.
                let refusal = self.over_budget(cx);
                draft.before.as_ref().ok_or(refusal)?;
            }
            targets = assigned.flatten();
        }
        if self.epoch != Some(next) {
            batch.push(&Change::Epoch(Some(next)));
        }
        if !targets.is_some_and(|targets| self.write_targets(targets, draft, batch)) {
            return Ok(self.assignment_epoch());
        }
        let assigned = AssignmentEpoch { assignment_epoch: next.group_epoch, timestamp_ms: cx.now.wall_ms };
        batch.push(&Change::AssignmentEpoch(Some(assigned)));
        Ok(next.group_epoch)
    }

    /// Writes the targets that have changed, and returns whether all of them fit into the batch. If not, the following
    /// heartbeats write the rest, unless this batch changes the group in other ways too.
    fn write_targets(&mut self, targets: Targets, draft: &mut Draft, batch: &mut Batch) -> bool {
        let (is_alone, bytes_max) = (batch.records.is_empty(), batch.bytes + limits::TARGET_BYTES);
        for (id, target) in &targets {
            let is_sender = *id == draft.member.id;
            let member = if is_sender { Some(&draft.member) } else { self.members.get(id) };
            if member.is_none_or(|member| member.target == *target) {
                continue;
            }
            if batch.bytes >= bytes_max {
                self.unwritten = is_alone.then_some(targets);
                return false;
            }
            batch.push(&Change::Target(id, Some(target.clone())));
            if is_sender {
                draft.member.target = target.clone();
            }
        }
        true
    }

    fn subscribed<'a>(&'a self, catalog: &dyn Catalog, draft: &'a Draft) -> Subscribed<'a> {
        let is_sender = |member: &Member| draft.before.as_ref().is_some_and(|before| before.id == member.id);
        let members: Vec<_> = self.members.values().filter(|it| !is_sender(it)).chain([&draft.member]).collect();
        let (mut topics, mut partition_counts) = (BTreeMap::new(), BTreeMap::new());
        for Member { profile, .. } in &members {
            topics.entry(subscription(profile)).or_insert_with(|| {
                let names = profile.topics.iter().chain(self.matched(profile, draft).into_iter().flatten());
                let found: BTreeMap<_, _> = names.filter_map(|name| catalog.topic(name)).collect();
                partition_counts.extend(&found);
                found.into_keys().collect()
            });
        }
        Subscribed { members, topics, partition_counts }
    }
}

impl Subscribed<'_> {
    /// FNV-1a, which stays the same in every build.
    fn hash(&self) -> i64 {
        let topics = self.partition_counts.iter();
        let bytes = topics.flat_map(|(id, count)| id.0.into_bytes().into_iter().chain(count.to_be_bytes()));
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
            as i64
    }

    fn pause_ms(&self) -> u64 {
        let partitions: u64 = self.partition_counts.values().map(|count| u64::from(count.unsigned_abs())).sum();
        let topics =
            |member: &&Member| member.profile.topics.len().max(self.topics[&subscription(&member.profile)].len());
        let subscriptions = self.members.len() + self.members.iter().map(topics).sum::<usize>();
        ((partitions + subscriptions as u64) / limits::ASSIGNED_PER_PAUSE_MS).min(limits::ASSIGNOR_PAUSE_MS)
    }

    /// Returns `None` if the targets would grow by more than `room` bytes, and more than a small change needs.
    fn assign(&self, room: usize) -> Option<Targets> {
        let members = self.members.iter().map(|member| assignor::Member {
            id: &member.id,
            instance_id: member.profile.instance_id.as_deref(),
            topics: &self.topics[&subscription(&member.profile)],
            owned: &member.target,
        });
        let members: Vec<_> = members.collect();
        let targets = preferred(self.members.iter().copied()).assign(&members, &self.partition_counts);
        let before: usize = members.iter().map(|member| target_bytes(member.owned)).sum();
        let growth = targets.iter().map(target_bytes).sum::<usize>().saturating_sub(before);
        let ids = self.members.iter().map(|member| member.id.clone());
        (growth <= room.max(members.len() * ASSIGNMENT_BYTES_INCLUDED))
            .then(|| ids.zip(targets.into_iter().map(Arc::new)).collect())
    }
}

/// The assignor that most members name. In a tie, and if none is named, it is the uniform one.
pub(super) fn preferred<'a>(members: impl Iterator<Item = &'a Member> + Clone) -> Assignor {
    let votes = |name| members.clone().filter(|member| member.profile.assignor.as_deref() == Some(name)).count();
    Assignor::ALL.into_iter().min_by_key(|assignor| Reverse(votes(assignor.name()))).unwrap_or(Assignor::Uniform)
}
