//! Remembers which logs have lately written much to their own files. On a crowded drive they leave the journal.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{Monotonic, PartitionId};

/// A log counts for one or two of these after its last large write.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct FloodingLogs {
    /// Those of this period, and of the previous one.
    periods: [BTreeSet<PartitionId>; 2],
    period_end: Monotonic,
}

impl FloodingLogs {
    pub(super) fn advance(&mut self, now: Monotonic) {
        if now >= self.period_end {
            let is_next = now.since(self.period_end) < PERIOD;
            let ended = std::mem::take(&mut self.periods[0]);
            (self.periods[1], self.period_end) = (if is_next { ended } else { BTreeSet::new() }, now.after(PERIOD));
        }
    }

    pub(super) fn insert(&mut self, id: PartitionId) {
        self.periods[0].insert(id);
    }

    pub(super) fn contains(&self, id: PartitionId) -> bool {
        self.periods.iter().any(|logs| logs.contains(&id))
    }
}
