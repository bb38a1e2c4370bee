//! Lets an executor's other tasks run during a loop over many cheap entries, such as the partitions of a request.
//!
//! *Invariants*: on a real executor, a short loop neither pauses nor reads a clock.

use crate::Rt;

/// Counts the iterations of a long loop, and yields to the executor's other tasks now and then. Nested loops share one
/// `Pauses`.
pub struct Pauses<'a> {
    rt: &'a Rt,
    entries: u32,
}

impl Rt {
    pub fn pauses(&self) -> Pauses<'_> {
        Pauses { rt: self, entries: 0 }
    }
}

impl Pauses<'_> {
    /// Counts one iteration. Every few iterations, this yields if the executor's time slice is used up.
    pub async fn count(&mut self) {
        let entries_per_check = match self.rt {
            Rt::Ring => 64,
            // Requests in simulations have few entries, and should exercise the pauses too.
            Rt::Sim(_) => 4,
        };
        self.entries += 1;
        if self.entries == entries_per_check {
            self.entries = 0;
            self.rt.yield_if_needed().await;
        }
    }

    /// Collects `entries` into a vector, and may yield after each. Do not pass a filtered iterator: the entries that it
    /// skips are not counted, so it could run long without yielding.
    pub async fn collect<T>(&mut self, entries: impl Iterator<Item = T>) -> Vec<T> {
        let mut collected = Vec::with_capacity(entries.size_hint().0);
        for entry in entries {
            collected.push(entry);
            self.count().await;
        }
        collected
    }

    /// Like [`Vec::retain`], but may yield after each entry, and returns the removed entries.
    pub async fn retain<T>(&mut self, entries: &mut Vec<T>, mut stays: impl FnMut(&T) -> bool) -> Vec<T> {
        let mut removed = Vec::new();
        for entry in std::mem::replace(entries, Vec::with_capacity(entries.len())) {
            if stays(&entry) {
                entries.push(entry);
            } else {
                removed.push(entry);
            }
            self.count().await;
        }
        removed
    }
}
