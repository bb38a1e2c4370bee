//! Lets an executor's other tasks run during a loop over many cheap entries, such as the partitions of a request.
//!
//! *Invariants*: on a real executor, a short loop neither pauses nor reads a clock.

use crate::Rt;

/// Counts the entries of some work. Nested loops share one count.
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
    /// Counts one entry, and yields if the executor's turn is over.
    pub async fn count(&mut self) {
        let entries_per_look = match self.rt {
            Rt::Ring => 64,
            // Simulated requests are small, and must pause too.
            Rt::Sim(_) => 4,
        };
        self.entries += 1;
        if self.entries == entries_per_look {
            self.entries = 0;
            self.rt.yield_if_needed().await;
        }
    }

    /// Collects `entries`, and counts each. A filter within `entries` would skip entries without a pause.
    pub async fn collect<T>(&mut self, entries: impl Iterator<Item = T>) -> Vec<T> {
        let mut collected = Vec::with_capacity(entries.size_hint().0);
        for entry in entries {
            collected.push(entry);
            self.count().await;
        }
        collected
    }

    /// As [`Vec::retain`], but counts each entry, and returns the removed ones.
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
