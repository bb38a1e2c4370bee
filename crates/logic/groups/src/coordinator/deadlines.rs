//! The deadlines of the groups: at most one entry for each group.
//!
//! Postponing a deadline, as each heartbeat does, leaves the group's entry unchanged. When the entry is due, the
//! group's actual next deadline replaces it.

use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Deadlines(BTreeSet<(u64, Arc<str>)>);

impl Deadlines {
    /// Moves the group's entry from `armed_at` to `deadline`; `u64::MAX` stands for no entry.
    pub(super) fn set(&mut self, group_id: &Arc<str>, armed_at: &mut u64, deadline: u64) {
        if *armed_at != u64::MAX {
            let was_armed = self.0.remove(&(*armed_at, group_id.clone()));
            debug_assert!(was_armed, "group {group_id} has no deadline at {armed_at}");
        }
        if deadline != u64::MAX {
            self.0.insert((deadline, group_id.clone()));
        }
        *armed_at = deadline;
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.0.first().map(|(deadline, _)| *deadline)
    }

    /// A group whose entry is due.
    pub(super) fn due(&self, now: u64) -> Option<Arc<str>> {
        self.0.first().filter(|(deadline, _)| *deadline <= now).map(|(_, group_id)| group_id.clone())
    }
}
