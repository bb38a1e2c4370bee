//! Deadlines: sessions expire, and rebalances time out.

use super::{Group, Member, Phase};
use crate::Missed;
use crate::context::Context;
use crate::effects::Notices;

impl Group {
    pub(crate) fn on_deadline(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.monotonic_ms;
        self.pending.retain(|_, deadline| *deadline > now);
        let members = self.members.len();
        let late_sync = self.sync_deadline() <= now;
        let is_late = |member: &Member| member.deadline() <= now;
        self.remove_late(cx, Missed::FirstJoin, |member| is_late(member) && member.has_joined());
        self.remove_late(cx, Missed::Heartbeat, is_late);
        self.remove_late(cx, Missed::Sync, |member| late_sync && member.must_sync);
        match self.phase {
            Phase::Preparing { deadline, .. } if deadline <= now => self.on_join_deadline(cx),
            _ => self.on_removed(cx, self.members.len() < members),
        }
    }

    /// Removes and reports the members that missed a deadline.
    fn remove_late(&mut self, cx: &mut Context<'_>, missed: Missed, is_late: impl Fn(&Member) -> bool) {
        let late: Vec<_> =
            self.members.iter().filter(|member| is_late(member)).map(|member| member.id.clone()).collect();
        for member_id in &late {
            self.remove(cx, member_id);
        }
        cx.effects.report(&self.id, missed, late);
    }

    /// The time at which [`Group::on_deadline`] must next run; `u64::MAX` if there is no deadline.
    pub(crate) fn next_deadline(&self) -> u64 {
        let join = if let Phase::Preparing { deadline, .. } = self.phase { deadline } else { u64::MAX };
        let members = self.members.iter().map(Member::deadline);
        let pending = self.pending.values().copied();
        members.chain(pending).fold(join.min(self.sync_deadline()), u64::min)
    }

    /// When the members of this generation must have synced; `u64::MAX` if all have.
    fn sync_deadline(&self) -> u64 {
        match self.phase {
            Phase::Completing { sync_deadline, .. } | Phase::Stable { sync_deadline }
                if self.members.iter().any(|member| member.must_sync) =>
            {
                sync_deadline
            }
            _ => u64::MAX,
        }
    }
}
