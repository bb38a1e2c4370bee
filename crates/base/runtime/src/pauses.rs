//! Lets an executor's other tasks run during a loop over many cheap entries, such as the partitions of a request.
//!
//! *Invariants*: on a real executor, a short loop neither pauses nor reads a clock.

use crate::Rt;

/// Counts the iterations of a long loop, and yields to the executor's other tasks now and then. Nested loops share one
/// `Pauses`.
pub struct Pauses<'a> {
    rt: &'a Rt,
    iterations_since_check: u32,
}

impl Rt {
    pub fn pauses(&self) -> Pauses<'_> {
        Pauses { rt: self, iterations_since_check: 0 }
    }
}

impl Pauses<'_> {
    /// Counts one iteration. Every few iterations, this yields if the executor's time slice is used up.
    pub async fn count(&mut self) {
        let iterations_per_check = match self.rt {
            Rt::Ring => 64,
            // Simulations check more often, because their requests have few entries, and their loops should sometimes
            // yield too.
            Rt::Sim(_) => 4,
        };
        self.iterations_since_check += 1;
        if self.iterations_since_check == iterations_per_check {
            self.iterations_since_check = 0;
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
    pub async fn retain<T>(&mut self, entries: &mut Vec<T>, mut should_keep: impl FnMut(&T) -> bool) -> Vec<T> {
        let mut removed = Vec::new();
        for entry in std::mem::replace(entries, Vec::with_capacity(entries.len())) {
            if should_keep(&entry) {
                entries.push(entry);
            } else {
                removed.push(entry);
            }
            self.count().await;
        }
        removed
    }
}
