//! Handles the coordinator's timer: transactions time out, idle ids expire, and waiting requests are tried again.
//!
//! Timeouts and expiry count from timestamps in the records, so that a new coordinator goes on where the last one was.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Stage, Transactions};
use crate::limits::IDS_PER_TIMER;
use crate::{Effects, Now, State, record};

impl Transactions {
    /// When to call [`Transactions::on_timer`], in monotonic milliseconds; `None`: not before the next call.
    pub fn next_deadline(&self) -> Option<u64> {
        let stored = self.table.by_due().next().map(|(due_ms, _)| {
            let left_ms = u64::try_from(due_ms.saturating_sub(self.clock.wall_ms)).unwrap_or(0);
            self.clock.monotonic_ms.saturating_add(left_ms).max(self.paused_until_ms)
        });
        let parked = self.parked.by_time().next().map(|(wake_ms, _)| *wake_ms);
        let set_back = self.table.starting_after(self.clock.wall_ms).next();
        let set_back = set_back.map(|_| self.clock.monotonic_ms.max(self.paused_until_ms));
        stored.into_iter().chain(parked).chain(set_back).min().filter(|_| self.stage == Stage::Loaded)
    }

    /// Handles a limited number of ids. If more are due, `next_deadline` stays in the past. An early call is harmless.
    pub fn on_timer(&mut self, now: Now, effects: &mut Effects) {
        self.clock = now;
        if self.stage != Stage::Loaded {
            return;
        }
        let woken = self.parked.by_time().take_while(|(wake_ms, _)| *wake_ms <= now.monotonic_ms);
        let mut active: BTreeSet<Arc<str>> = woken.take(IDS_PER_TIMER).map(|(_, id)| id.clone()).collect();
        let mut records = Vec::new();
        let may_write = now.monotonic_ms >= self.paused_until_ms;
        active.extend(self.table.starting_after(now.wall_ms).take_while(|_| may_write).take(IDS_PER_TIMER).cloned());
        let due = self.table.by_due().take_while(|(due_ms, _)| may_write && *due_ms <= now.wall_ms);
        for (_, id) in due.take(IDS_PER_TIMER) {
            let Some(entry) = self.table.get(id) else { continue };
            if entry.state.is_unfinished() || self.parked.count(id) > 0 {
                active.insert(id.clone());
            } else {
                // An id that only seems old begins its idle time again. Without it, its producer could not go on.
                let renewed = now.has_jumped.then(|| State { updated_ms: now.wall_ms, ..entry.state.clone() });
                records.push(record::encode(id, renewed.as_ref()));
            }
        }
        for id in active {
            self.advance(now, &id, None, effects);
        }
        if !records.is_empty() {
            self.write(records, Vec::new(), effects);
        }
    }
}
