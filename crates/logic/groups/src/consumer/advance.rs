//! The steps that a heartbeat and a classic member's join have in common: update the member, assign, reconcile. They
//! plan one batch, which is empty for a steady member.

use std::sync::Arc;

use super::member::Member;
use super::{Batch, Group, Surroundings};
use crate::assignor::Assignment;
use crate::context::Context;
use crate::effects::Notices;
use crate::record::consumer::{Change, MemberState, Resolved};
use crate::{Budget, Error, Refusal, limits, membership};

/// The sender of a request, as it will be once the batch is replayed.
pub(super) struct Draft {
    pub(super) member: Member,
    /// The member as it is, or the static member whose place it takes.
    pub(super) before: Option<Member>,
    /// What the member's regular expression matches, if the batch changes that.
    pub(super) resolved: Option<Arc<Resolved>>,
}

impl Draft {
    pub(super) fn new(member_id: &str, before: Option<&Member>) -> Draft {
        let member = match before {
            Some(before) if *before.id == *member_id => before.clone(),
            Some(before) => Member { id: member_id.into(), ..before.clone() },
            None => Member::new(member_id),
        };
        Draft { member, before: before.cloned(), resolved: None }
    }

    /// Whether the request changes the input of the assignor.
    fn changes_subscription(&self) -> bool {
        let new = &self.member.profile;
        self.before.as_ref().map(|before| &before.profile).is_none_or(|old| {
            old != new && (old.topics != new.topics || old.regex != new.regex || old.assignor != new.assignor)
        })
    }
}

impl Group {
    /// `owned` is what the member says it consumes. After an error the caller must drop the batch.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        around: Surroundings<'_>,
        draft: &mut Draft,
        owned: Option<&Assignment>,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        self.resolve(cx, around.catalog, draft)?;
        let room = self.afford(cx, around.room, draft)?;
        self.write_profile(draft, batch);
        let is_changed = draft.changes_subscription() || draft.resolved.is_some();
        let assignment_epoch = self.assign(cx, Surroundings { room, ..around }, draft, is_changed, batch)?;
        let current = &draft.member.current;
        if is_changed || current.state != MemberState::Stable || current.member_epoch != assignment_epoch {
            self.reconcile(cx, around.catalog, draft, assignment_epoch, owned);
        }
        let Member { id, current, .. } = &draft.member;
        if self.members.get(id).is_none_or(|known| known.current != *current) {
            batch.push(&Change::Current(id, Some(current.clone())));
        }
        self.touch(cx, id);
        Ok(())
    }

    /// Checks the limits of the group and the budget. Returns the room that is left for targets.
    fn afford(&self, cx: &mut Context<'_>, room: usize, draft: &Draft) -> Result<usize, Refusal> {
        let max_members = membership::members_max(cx.settings.consumer_max_size);
        if draft.before.is_none() && self.members.len() >= max_members {
            return Err(Refusal::new(Error::GroupMaxSizeReached, format!("the group may have {max_members} members")));
        }
        let mut growth = match &draft.before {
            Some(before) if before.profile == draft.member.profile && before.id == draft.member.id => 0,
            before => draft.member.profile_bytes().saturating_sub(before.as_ref().map_or(0, Member::profile_bytes)),
        };
        if let Some((expression, resolved)) = draft.member.profile.regex.as_ref().zip(draft.resolved.as_ref()) {
            let present = self.regexes.get(expression).map_or(0, |regex| regex.resolved.bytes(expression));
            growth += resolved.bytes(expression).saturating_sub(present);
        }
        let room = room.min(limits::CONSUMER_GROUP_BYTES.saturating_sub(self.bytes));
        room.checked_sub(growth).ok_or_else(|| self.over_budget(cx))
    }

    pub(super) fn over_budget(&self, cx: &mut Context<'_>) -> Refusal {
        cx.effects.over_budget(&self.id, Budget::Members);
        Refusal::new(Error::GroupMaxSizeReached, "the coordinator has no memory left for the members of this group")
    }

    fn write_profile(&self, draft: &Draft, batch: &mut Batch) {
        let Member { id, profile, target, .. } = &draft.member;
        let replaced = draft.before.as_ref().filter(|before| before.id != *id);
        if let Some(replaced) = replaced {
            batch.push_tombstones(&replaced.id);
        }
        if self.members.get(id).is_none_or(|known| known.profile != *profile) {
            batch.push(&Change::Member(id, Some(profile.clone())));
        }
        if replaced.is_some() {
            batch.push(&Change::Target(id, Some(target.clone())));
        }
        if let Some(before) = draft.before.as_ref().filter(|before| before.profile.regex != profile.regex) {
            self.drop_regexes(&[before], batch);
        }
        if let Some((expression, resolved)) = profile.regex.as_ref().zip(draft.resolved.clone()) {
            batch.push(&Change::Regex(expression, Some(resolved)));
        }
    }
}
