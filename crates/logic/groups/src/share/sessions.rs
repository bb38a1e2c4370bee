//! The sessions of a share group's members, which are not in the log, and the removal of members.

use std::sync::Arc;

use super::Group;
use crate::Record;
use crate::record::share::Change;

impl Group {
    pub(crate) fn renew_session(&mut self, member_id: &str, expires_at: u64) {
        self.members.get_mut(member_id).into_iter().for_each(|member| member.expires_at = expires_at);
    }

    pub(crate) fn renew_all_sessions(&mut self, expires_at: u64) {
        self.members.values_mut().for_each(|member| member.expires_at = expires_at);
    }

    pub(crate) fn expired(&self, now_ms: u64) -> Vec<Arc<str>> {
        self.members.iter().filter(|(_, member)| member.expires_at <= now_ms).map(|(id, _)| id.clone()).collect()
    }

    /// When the next session ends that is still running; `u64::MAX` if there is none.
    pub(crate) fn next_expiry(&self, now_ms: u64) -> u64 {
        self.members.values().map(|member| member.expires_at).filter(|at| *at > now_ms).fold(u64::MAX, u64::min)
    }

    pub(crate) fn remove(&self, member_ids: &[Arc<str>]) -> Vec<Record> {
        let tombstones = member_ids.iter().flat_map(|id| [Change::Current(id, None), Change::Member(id, None)]);
        tombstones.map(|it| it.write(&self.id)).chain((!member_ids.is_empty()).then(|| self.raise_epoch())).collect()
    }
}
