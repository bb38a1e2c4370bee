//! Lets the read cache grow into spare memory, but only for pages that are read more than once.
//!
//! *Why* not always: a single pass over a backlog gains nothing from a larger cache, and touching new memory costs more
//! CPU than the reads do. So the cache remembers which pages it has evicted, and grows by a page whenever it must read
//! one of them again (as the ghost lists of ARC do). It ends up as large as the distance between its readers.

use std::collections::VecDeque;

use super::{PAGE_BYTES, PageId, PageSet};

const PAGE: usize = PAGE_BYTES as usize;
/// Maximum number of evicted pages to remember. This tracks 16 GiB of pages in about 3 MiB of memory.
const EVICTED_MAX: usize = 1 << 16;
/// An unused cache releases 1/16 of its growth on each call to [`Growth::limit`].
const DECAY_PART: usize = 16;
/// The cache counts as unused if readers have looked up less than 1/256 of its growth since the last call.
const IDLE_PART: usize = 256;

#[derive(Default)]
pub(super) struct Growth {
    bytes: usize,
    bytes_max: usize,
    /// Size of the pages that were looked up since the last [`Growth::limit`].
    used_bytes: usize,
    evicted: PageSet,
    /// The pages in `evicted`, oldest first.
    order: VecDeque<PageId>,
}

impl Growth {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Allows the cache to grow by another `spare_bytes`. A negative value releases that much of the growth.
    pub(super) fn limit(&mut self, spare_bytes: isize) {
        self.bytes_max = self.bytes.saturating_add_signed(spare_bytes).min(EVICTED_MAX * PAGE);
        self.bytes = self.bytes.min(self.bytes_max);
        if std::mem::take(&mut self.used_bytes) < self.bytes / IDLE_PART {
            self.bytes = self.bytes.saturating_sub((self.bytes / DECAY_PART).max(PAGE));
        }
    }

    pub(super) fn on_use(&mut self) {
        self.used_bytes += PAGE;
    }

    pub(super) fn on_miss(&mut self, id: PageId) {
        if self.evicted.contains(&id) {
            self.bytes = (self.bytes + PAGE).min(self.bytes_max);
        }
    }

    pub(super) fn on_evicted(&mut self, id: PageId) {
        if self.evicted.insert(id) {
            self.order.push_back(id);
        }
        // Forget pages that were evicted so long ago that even a fully grown cache would not have kept them.
        let too_old = self.order.len().saturating_sub(self.bytes_max / PAGE);
        for id in self.order.drain(..too_old) {
            self.evicted.remove(&id);
        }
    }
}
