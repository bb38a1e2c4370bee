//! Removes the members of share groups whose sessions have ended, and the progress in topics that are gone for good.
//! Counts added partitions, so that they have a lag even if no member asks for them.
//!
//! A hidden topic keeps its progress, which goes by the topic's first id. So an undeletion needs no record.

use std::sync::Arc;

use model::TopicId;

use super::{Entry, Shares};
use crate::coordinator::Deadlines;
use crate::{Budget, Effects, Groups, Missed, Now, Removal, limits};

#[derive(Debug)]
pub(super) struct Session {
    pub(super) group_id: Arc<str>,
    pub(super) member_id: Arc<str>,
    pub(super) timeout_ms: i32,
}

impl Shares {
    pub(in crate::coordinator) fn next_deadline(&self) -> u64 {
        self.deadlines.first().unwrap_or(u64::MAX)
    }

    pub(in crate::coordinator) fn on_loaded(&mut self, now: Now) {
        for entry in self.entries.values_mut() {
            entry.group.renew_all_sessions(now);
            // Topics may have grown or been purged while no broker had this partition loaded.
            entry.wake_by(&mut self.deadlines, now.monotonic_ms);
        }
    }

    pub(in crate::coordinator) fn wake_groups_of(&mut self, now: Now, id: TopicId) {
        for entry in self.entries.values_mut().filter(|entry| entry.group.has_topic(id)) {
            entry.wake_by(&mut self.deadlines, now.monotonic_ms);
        }
    }

    pub(super) fn renew(&mut self, now: Now, session: &Session) {
        let Some(entry) = self.entries.get_mut(&session.group_id) else { return };
        let due = entry.group.renew_session(now, &session.member_id, session.timeout_ms);
        entry.wake_by(&mut self.deadlines, due);
    }
}

impl Entry {
    fn wake_by(&mut self, deadlines: &mut Deadlines, deadline: u64) {
        if deadline < self.armed_at {
            deadlines.set(self.group.id(), &mut self.armed_at, deadline);
        }
    }
}

impl Groups {
    /// Must be called when a topic has got more partitions. Topics go by their first ids.
    pub fn on_topic_grown(&mut self, now: Now, id: TopicId) {
        if self.check_loaded().is_ok() {
            self.shares.wake_groups_of(now, id);
        }
    }

    pub(in crate::coordinator) fn on_share_timer(&mut self, now: Now, effects: &mut Effects) {
        let now_ms = now.monotonic_ms;
        // Idle groups must not take the reserve of those that work.
        let mut room = self.allowance.room(Budget::Groups, true);
        for _ in 0..limits::GROUPS_PER_TIMER {
            let Some(group_id) = self.shares.deadlines.due(now_ms) else { break };
            let Entry { group, armed_at } = &mut **self.shares.entries.get_mut(&group_id).expect("it has a deadline");
            let member_ids = group.expired_members(now_ms, &self.settings);
            let mut records = group.remove(&member_ids);
            records.extend(group.delete_topics(|id| self.topics.find(id.into()).is_none()));
            let growths = group.growths(&self.settings, &*self.topics);
            // The append may be refused, and the budget may be full.
            let is_done = records.is_empty() && growths.is_empty();
            for (change, bytes) in growths {
                let Some(left) = room.checked_sub(bytes) else { continue };
                records.push(change.write(&group_id));
                room = left;
            }
            let retry_at = if is_done { u64::MAX } else { now_ms.saturating_add_signed(limits::RETRY_MS) };
            self.shares.deadlines.set(
                &group_id,
                armed_at,
                group.next_session_expiry_ms(now_ms, &self.settings).min(retry_at),
            );
            self.write_removal(Removal { group_id, missed: Missed::Heartbeat, member_ids }, records, effects);
        }
    }
}
