//! The timers of a KIP-848 group's members, which are not in the log: sessions, and the time to revoke partitions or to
//! rejoin.

use super::member::Member;
use super::{Batch, Group};
use crate::context::{Context, Purpose, Written};
use crate::record::consumer::MemberState;
use crate::{GroupState, Missed, Settings, limits};

impl Group {
    /// Starts the timers that replayed records call for, and counts rebalances. `replay` cannot: it has no clock.
    pub(crate) fn settle(&mut self, cx: &mut Context<'_>) {
        for id in std::mem::take(&mut self.unsettled) {
            let Some(member) = self.members.get_mut(&id) else { continue };
            if member.current.state == MemberState::Unrevoked && member.due.is_none() {
                member.due = Some((member.rebalance_deadline(cx), Missed::Revocation));
            }
            if !member.session.has_begun() {
                self.touch(cx, &id);
            }
        }
        let is_settled = matches!(self.state(), GroupState::Empty | GroupState::Stable);
        let (counted_epoch, was_under_way) = self.counted;
        let is_started = !was_under_way && counted_epoch != self.group_epoch();
        cx.rebalances.started += u64::from(is_started);
        cx.rebalances.completed += u64::from((was_under_way || is_started) && is_settled);
        self.counted = (self.group_epoch(), (was_under_way || is_started) && !is_settled);
    }

    pub(crate) fn on_loaded(&mut self, cx: &mut Context<'_>) {
        self.counted.0 = self.group_epoch();
        self.settle(cx);
    }

    /// Whether a rebalance was counted as started, and not yet as completed.
    pub(crate) fn is_rebalancing(&self) -> bool {
        self.counted.1
    }

    /// Takes the session timeout from the group's config. It applies to the sessions that are running, too.
    pub(crate) fn set_session_timeout(&mut self, cx: &mut Context<'_>, timeout_ms: i32) {
        if self.session_timeout.set(timeout_ms) {
            cx.deadline_in(0);
        }
    }

    /// Begins the member's session anew.
    pub(super) fn touch(&mut self, cx: &mut Context<'_>, member_id: &str) {
        let usual_ms = self.usual_session_ms(cx.settings);
        if let Some(member) = self.members.get_mut(member_id) {
            member.session.renew(cx.now);
            cx.deadline_in(member.session_ms(usual_ms));
        }
    }

    fn usual_session_ms(&self, settings: &Settings) -> i32 {
        self.session_timeout.ms_or(settings.consumer_max_session_timeout_ms)
    }

    /// The time at which [`Group::on_deadline`] must next run; `u64::MAX` if there is no deadline.
    pub(crate) fn next_deadline(&self, settings: &Settings) -> u64 {
        let deadlines = self.members.values().filter_map(|member| member.deadline(self.usual_session_ms(settings)));
        deadlines.map(|(deadline, _)| deadline).fold(u64::MAX, u64::min).max(self.expire_at)
    }

    /// Removes the members that have missed a deadline, as many as fit into a batch.
    pub(crate) fn on_deadline(&mut self, cx: &mut Context<'_>) {
        let (now, usual_ms) = (cx.now.monotonic_ms, self.usual_session_ms(cx.settings));
        if now < self.expire_at {
            return;
        }
        let (mut late, mut removed, mut bytes) = (Vec::new(), Vec::new(), 0);
        for member in self.members.values() {
            let Some((_, missed)) = member.deadline(usual_ms).filter(|(deadline, _)| *deadline <= now) else {
                continue;
            };
            late.push(member);
            removed.push((missed, member.id.clone()));
            bytes += 4 * (self.id.len() + member.id.len()) + member.profile.regex.as_deref().map_or(0, str::len);
            if bytes >= limits::TOMBSTONE_BYTES {
                break;
            }
        }
        if !late.is_empty() {
            let mut batch = Batch::new(&self.id);
            self.remove(cx.now, &late, &mut batch);
            self.expire_at = cx.deadline_in(limits::RETRY_MS);
            cx.write(batch.records, Purpose::Consumer(Box::new(Written { removed, ..Written::new(&self.id) })));
        }
    }

    /// The batch of [`Group::on_deadline`] was appended: further members may expire.
    pub(crate) fn on_expired(&mut self, cx: &mut Context<'_>) {
        self.expire_at = cx.deadline_in(0);
    }
}

impl Member {
    pub(super) fn rebalance_deadline(&self, cx: &mut Context<'_>) -> u64 {
        cx.deadline_in(self.profile.rebalance_timeout_ms.max(limits::MIN_REBALANCE_MS))
    }

    fn session_ms(&self, usual_ms: i32) -> i32 {
        self.profile.classic.as_ref().map_or(usual_ms, |classic| classic.session_timeout_ms)
    }

    fn deadline(&self, usual_session_ms: i32) -> Option<(u64, Missed)> {
        let session = self.session.expires_at_ms(self.session_ms(usual_session_ms)).map(|at| (at, Missed::Heartbeat));
        session.into_iter().chain(self.due).min_by_key(|(deadline, _)| *deadline)
    }
}
