//! The sessions of a share group's members, which are not in the log, and the removal of members.

use std::sync::Arc;

use super::Group;
use crate::record::share::Change;
use crate::{Now, Record, Settings};

impl Group {
    /// Renews a member's session, and applies the timeout that came with its heartbeat. Returns the time by which the
    /// group's sessions must next be checked.
    pub(crate) fn renew_session(&mut self, now: Now, member_id: &str, timeout_ms: i32) -> u64 {
        self.members.get_mut(member_id).into_iter().for_each(|member| member.session.renew(now));
        let wait_ms = if self.session_timeout.set(timeout_ms) { 0 } else { timeout_ms };
        now.monotonic_ms.saturating_add_signed(wait_ms.into())
    }

    pub(crate) fn renew_all_sessions(&mut self, now: Now) {
        self.members.values_mut().for_each(|member| member.session.renew(now));
    }

    pub(crate) fn expired_members(&self, now_ms: u64, settings: &Settings) -> Vec<Arc<str>> {
        self.session_expiries_ms(settings).filter(|(_, at)| *at <= now_ms).map(|(id, _)| id.clone()).collect()
    }

    /// When the next session ends that is still running; `u64::MAX` if there is none.
    pub(crate) fn next_session_expiry_ms(&self, now_ms: u64, settings: &Settings) -> u64 {
        self.session_expiries_ms(settings).map(|(_, at)| at).filter(|at| *at > now_ms).fold(u64::MAX, u64::min)
    }

    fn session_expiries_ms(&self, settings: &Settings) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let timeout_ms = self.session_timeout.ms_or(settings.share_max_session_timeout_ms);
        self.members.iter().filter_map(move |(id, member)| Some((id, member.session.expires_at_ms(timeout_ms)?)))
    }

    pub(crate) fn remove(&self, member_ids: &[Arc<str>]) -> Vec<Record> {
        let tombstones = member_ids.iter().flat_map(|id| [Change::Current(id, None), Change::Member(id, None)]);
        tombstones.map(|it| it.write(&self.id)).chain((!member_ids.is_empty()).then(|| self.raise_epoch())).collect()
    }
}
