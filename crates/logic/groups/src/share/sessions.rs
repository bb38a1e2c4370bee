//! The sessions of a share group's members, which are not in the log, and the removal of members.

use std::sync::Arc;

use super::Group;
use crate::Record;
use crate::record::share::Change;

impl Group {
    /// Returns whether the timeout has changed.
    pub(crate) fn set_session_timeout(&mut self, timeout_ms: i32) -> bool {
        std::mem::replace(&mut self.session_timeout_ms, timeout_ms) != timeout_ms
    }

    pub(crate) fn renew_session(&mut self, member_id: &str, now_ms: u64) {
        self.members.get_mut(member_id).into_iter().for_each(|member| member.seen_at = now_ms);
    }

    pub(crate) fn renew_all_sessions(&mut self, now_ms: u64) {
        self.members.values_mut().for_each(|member| member.seen_at = now_ms);
    }

    pub(crate) fn expired(&self, now_ms: u64) -> Vec<Arc<str>> {
        self.members.iter().filter(|(_, it)| self.expiry(it.seen_at) <= now_ms).map(|(id, _)| id.clone()).collect()
    }

    /// When the next session ends that is still running; `u64::MAX` if there is none.
    pub(crate) fn next_expiry(&self, now_ms: u64) -> u64 {
        self.members.values().map(|it| self.expiry(it.seen_at)).filter(|at| *at > now_ms).fold(u64::MAX, u64::min)
    }

    pub(crate) fn expiry(&self, seen_at: u64) -> u64 {
        seen_at.saturating_add_signed(self.session_timeout_ms.into())
    }

    pub(crate) fn remove(&self, member_ids: &[Arc<str>]) -> Vec<Record> {
        let tombstones = member_ids.iter().flat_map(|id| [Change::Current(id, None), Change::Member(id, None)]);
        tombstones.map(|it| it.write(&self.id)).chain((!member_ids.is_empty()).then(|| self.raise_epoch())).collect()
    }
}
