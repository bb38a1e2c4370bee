//! Keeps the writes of followers that catch up out of the flush cycles. Their records are committed already, so they
//! wait for the drive as background work, and are written in groups.
//!
//! *Invariants*: one group is in flight at a time, and no flush cycle waits for it. A log that waits here is planned
//! anew when it gets more records. So it joins the cycles as soon as it has a record that a producer may wait for.
//! *Not here*: the writing (`logs::flush`).

use std::collections::{BTreeSet, VecDeque};

use model::{Monotonic, PartitionId};

#[derive(Default)]
pub(crate) struct Copies {
    turns: VecDeque<PartitionId>,
    waiting: BTreeSet<PartitionId>,
    /// When the group in flight was planned.
    pub(crate) in_flight_since: Option<Monotonic>,
}

impl Copies {
    pub(super) fn push(&mut self, id: PartitionId) {
        if self.waiting.insert(id) {
            self.turns.push_back(id);
        }
    }

    /// Takes the log that has waited longest. A cycle may have written it meanwhile.
    pub(crate) fn pop(&mut self) -> Option<PartitionId> {
        self.turns.pop_front().inspect(|id| _ = self.waiting.remove(id))
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = PartitionId> {
        self.turns.iter().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }
}
