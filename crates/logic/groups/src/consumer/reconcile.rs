//! Moves one member towards its target: first it gives up partitions, then it takes those that are free.

use std::sync::Arc;

use model::TopicId;

use super::Group;
use super::advance::Draft;
use super::member::{each, hold, includes, places};
use crate::Catalog;
use crate::assignor::Assignment;
use crate::context::Context;
use crate::record::consumer::{Current, Held, MemberState};

impl Group {
    /// `owned` is `None` if the member has not said what it consumes.
    pub(super) fn reconcile(
        &self,
        cx: &Context<'_>,
        catalog: &dyn Catalog,
        draft: &mut Draft,
        assignment_epoch: i32,
        owned: Option<&Assignment>,
    ) {
        let (profile, current) = (&draft.member.profile, &*draft.member.current);
        let matched = self.matched(profile, draft);
        let is_subscribed = |topic: &TopicId| {
            let is_named = |name| profile.topics.contains(name) || matched.is_some_and(|names| names.contains(name));
            catalog.name_of(*topic).is_some_and(is_named)
        };
        let may_own = |held: &Held| each(held).any(|(place, _)| owned.is_none_or(|owned| includes(owned, place)));
        let mut next =
            Current { previous_epoch: current.member_epoch, state: MemberState::Unrevoked, ..current.clone() };
        if may_own(&current.revoking) {
            for (topic, partitions) in next.assigned.extract_if(.., |topic, _| !is_subscribed(topic)) {
                next.revoking.entry(topic).or_default().extend(partitions);
            }
        } else {
            let mut target = Assignment::clone(&draft.member.target);
            target.retain(|topic, _| is_subscribed(topic));
            (next.assigned, next.revoking) = Default::default();
            for (place, since) in each(&current.assigned) {
                hold(if includes(&target, place) { &mut next.assigned } else { &mut next.revoking }, place, since);
            }
            // A member keeps its epoch while it has more to give up, so that it can repeat an unanswered heartbeat.
            if !may_own(&next.revoking) {
                let is_free = |place| cx.settings.injected.assign_before_revoke.is_on() || self.is_free(place, current);
                take(&mut next, &target, assignment_epoch, is_free);
            }
        }
        debug_assert!(
            each(&next.revoking)
                .all(|((topic, index), _)| !next.assigned.get(&topic).is_some_and(|it| it.contains_key(&index))),
            "a member keeps a partition that it must give up"
        );
        let is_same = (next.member_epoch, next.state, &next.assigned, &next.revoking)
            == (current.member_epoch, current.state, &current.assigned, &current.revoking);
        if !is_same {
            draft.member.current = Arc::new(next);
        }
    }

    /// Whether no member holds the partition, except perhaps the one with `current`.
    pub(super) fn is_free(&self, place: (TopicId, i32), current: &Current) -> bool {
        self.holders.get(&place).is_none_or(|holders| *holders == u32::from(current.held_since(place).is_some()))
    }
}

/// The member has nothing left to give up: it takes the assignment epoch, and the free partitions of its target.
fn take(next: &mut Current, target: &Assignment, assignment_epoch: i32, is_free: impl Fn((TopicId, i32)) -> bool) {
    (next.member_epoch, next.state) = (assignment_epoch, MemberState::Stable);
    next.revoking.clear();
    for place in places(target) {
        if next.held_since(place).is_some() {
            continue;
        }
        if is_free(place) {
            hold(&mut next.assigned, place, assignment_epoch);
        } else {
            next.state = MemberState::Unreleased;
        }
    }
}
