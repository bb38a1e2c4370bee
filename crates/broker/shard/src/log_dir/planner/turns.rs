//! The logs that wait for the drive outside the flush cycles, and whose turn it is. They are written in groups.
//!
//! *Invariants*: logs that all have records waiting get the same bytes. A log that wants less than that comes first.
//! *Not here*: the writing (`logs::flush`), the turns of the shards (`storage::drive`).
//! *Why* each write costs more than its bytes: a log that is written in small pieces then falls behind, and its next write
//! is larger.
//!
//! This is start-time fair queueing: each log has a virtual time, which advances by the cost of its writes, and the log
//! with the lowest one comes next.

use std::collections::{BTreeMap, BTreeSet};

use model::{Monotonic, PartitionId};
use storage::drive::OPERATION_BYTES;

#[derive(Default)]
pub(crate) struct Turns {
    /// By virtual time, and then in the order of their arrival.
    queue: BTreeMap<(u64, u64), PartitionId>,
    waiting: BTreeSet<PartitionId>,
    arrivals: u64,
    /// The virtual times of the logs that have had a turn. Those below `virtual_now` mean nothing.
    virtual_times: BTreeMap<PartitionId, u64>,
    /// The virtual time at which the latest turn began.
    virtual_now: u64,
    /// When the group in flight was planned.
    pub(crate) in_flight_since: Option<Monotonic>,
}

impl Turns {
    pub(super) fn push(&mut self, id: PartitionId) {
        if self.waiting.insert(id) {
            self.arrivals += 1;
            let virtual_time = self.virtual_times.get(&id).copied().unwrap_or(0).max(self.virtual_now);
            self.queue.insert((virtual_time, self.arrivals), id);
        }
    }

    /// Takes the log whose turn it is. A cycle may have written it meanwhile.
    pub(crate) fn pop(&mut self) -> Option<PartitionId> {
        let ((virtual_time, _), id) = self.queue.pop_first()?;
        self.virtual_now = virtual_time;
        self.waiting.remove(&id);
        Some(id)
    }

    /// The log that was taken last writes this many bytes.
    pub(super) fn charge(&mut self, id: PartitionId, bytes: usize) {
        let virtual_time = self.virtual_now + (bytes + OPERATION_BYTES) as u64;
        let is_new = self.virtual_times.insert(id, virtual_time).is_none();
        if is_new && self.virtual_times.len().is_power_of_two() {
            self.virtual_times.retain(|_, virtual_time| *virtual_time > self.virtual_now);
        }
    }

    /// Forgets what the logs have written.
    pub(super) fn forgive(&mut self) {
        self.virtual_times.clear();
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = PartitionId> {
        self.queue.values().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
