//! Lets the read cache grow into spare memory, as far as that saves reads from the disk.
//!
//! The cache remembers the pages that it has dropped (as the ghost lists of ARC do). If a reader misses one of them, a
//! larger cache would have helped:
//!
//! | the missed page was | the cache | and ends up as large as |
//! |---|---|---|
//! | read before | grows by a page | the distance between its readers |
//! | written, and never read | keeps written pages while readers want them, and grows by one of them | the lag of its readers |
//!
//! *Why* not always: consumers that keep up, and a single pass over an old backlog, gain nothing from a larger cache.
//! Copying into new memory would only cost the producers CPU time: a fixed cache of 3 GB takes 2.4 times the CPU
//! of one of 64 MB, and is no faster.

use std::collections::VecDeque;

use hashbrown::HashMap;

use super::{PAGE_BYTES, PageId};

const PAGE: usize = PAGE_BYTES as usize;
/// Maximum number of dropped pages to remember. This tracks 16 GiB of pages in about 4 MiB of memory.
const DROPPED_MAX: usize = 1 << 16;
/// The cache counts as unused if readers have looked up at most 1/256 of its growth between two calls to
/// [`Growth::limit`].
const IDLE_PART: usize = 256;
/// After this many such calls in a row, each further one releases 1/16 of the growth.
pub(super) const IDLE_CALLS: usize = 60;
const DECAY_PART: usize = 16;

/// Why a page was in memory.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Read,
    Written,
}

#[derive(Default)]
pub(super) struct Growth {
    bytes: usize,
    bytes_max: usize,
    /// How much more the cache grows for written pages; `None`: it does not keep them.
    for_written: Option<usize>,
    /// Size of the pages that were looked up since the last [`Growth::limit`].
    used_bytes: usize,
    idle_calls: usize,
    /// Calls to [`Growth::limit`] since a reader last wanted a written page.
    unwanted_calls: usize,
    dropped: HashMap<PageId, Origin, foldhash::fast::FixedState>,
    /// The pages in `dropped`, oldest first.
    order: VecDeque<PageId>,
}

impl Growth {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn keeps_written(&self) -> bool {
        self.for_written.is_some()
    }

    /// Allows the cache to grow by another `spare_bytes`. A negative value releases that much of the growth.
    pub(super) fn limit(&mut self, spare_bytes: isize) {
        self.bytes_max = self.bytes.saturating_add_signed(spare_bytes).min(DROPPED_MAX * PAGE);
        self.bytes = self.bytes.min(self.bytes_max);
        let is_idle = std::mem::take(&mut self.used_bytes) <= self.bytes / IDLE_PART;
        self.idle_calls = if is_idle { self.idle_calls + 1 } else { 0 };
        if self.idle_calls > IDLE_CALLS {
            self.bytes = self.bytes.saturating_sub((self.bytes / DECAY_PART).max(PAGE));
        }
        self.unwanted_calls += 1;
        if self.unwanted_calls > IDLE_CALLS || self.bytes_max == 0 {
            self.for_written = None;
        }
    }

    pub(super) fn on_use(&mut self) {
        self.used_bytes += PAGE;
    }

    pub(super) fn on_written_wanted(&mut self) {
        self.unwanted_calls = 0;
    }

    pub(super) fn on_miss(&mut self, id: PageId) {
        match self.dropped.get(&id) {
            Some(Origin::Read) => self.grow(),
            Some(Origin::Written) => {
                self.for_written = Some(self.for_written.unwrap_or(0) + PAGE);
                self.on_written_wanted();
            }
            None => {}
        }
    }

    pub(super) fn on_kept_written(&mut self) {
        if let Some(left) = self.for_written.and_then(|bytes| bytes.checked_sub(PAGE)) {
            self.for_written = Some(left);
            self.grow();
        }
    }

    pub(super) fn on_dropped(&mut self, id: PageId, origin: Origin) {
        if self.dropped.insert(id, origin).is_none() {
            self.order.push_back(id);
        }
        // Forget pages that were dropped so long ago that even a fully grown cache would not have kept them.
        let too_old = self.order.len().saturating_sub(self.bytes_max / PAGE);
        for id in self.order.drain(..too_old) {
            self.dropped.remove(&id);
        }
    }

    fn grow(&mut self) {
        self.bytes = (self.bytes + PAGE).min(self.bytes_max);
    }
}
