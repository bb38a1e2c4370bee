//! The shard's read cache: pages of segment files, kept for other readers and later reads. While consumers lag
//! behind, it also keeps the pages that are written (`growth`).
//!
//! *Which core*: a shard's; all logs of the shard share one cache.
//! *Invariants*: the cache is bounded in bytes; a page holds only flushed batches, which do not change; a page that
//! several readers want at the same time is read once; pages that were read ahead and not used yet take at most about
//! half of the cache. An upload uses the pages that are there, but keeps those that it reads in a small part of its own,
//! so it neither evicts consumers' pages nor makes the cache grow.
//! *Not here*: the newest batches (tail), so that a consumer with a backlog cannot evict them; checking batches
//! (read_disk).
//! *Why* first in, first out: a page is used by one consumer with a backlog, or by several at about the same time, and
//! then never again. A page that was read ahead and not used yet survives one eviction: otherwise, consumers that read
//! in turn would evict each other's next pages.

mod growth;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};

use bytes::Bytes;
use hashbrown::HashMap;

use super::file::SegmentFile;
use super::sparse::SparseIndex;
use crate::disk::{BLOCK_BYTES, DiskError, IoBuffer};
use crate::drive::{Claim, Work};
use growth::{Growth, Origin};

/// Size of a page. A page is read as a whole.
pub const PAGE_BYTES: u64 = 256 << 10;

/// How many indexes of sealed segments are kept in memory, and which part of the cache they may take.
const INDEXES_MAX: usize = 64;
const INDEXES_PART: usize = 8;
/// Uploads get this part of the cache's base size in addition, for their read-ahead and the pages that two blocks share.
const UPLOADS_PART: usize = 16;

/// A shard's read cache. Cheap to clone; every clone is the same cache.
#[derive(Clone)]
pub struct ReadCache {
    state: Rc<RefCell<State>>,
    of_uploads: Rc<RefCell<State>>,
}

/// (key of the file, index of the page).
type PageId = (u64, u64);
type PageMap<T> = HashMap<PageId, T, foldhash::fast::FixedState>;

#[derive(Default)]
struct State {
    indexes: VecDeque<(u64, Rc<SparseIndex>)>,
    /// The size limit, not counting `growth`.
    bytes_max: usize,
    growth: Growth,
    bytes: usize,
    /// Bytes that were read ahead, or are being read ahead, and are not used yet.
    ahead_bytes: usize,
    pages: PageMap<Entry>,
    order: VecDeque<PageId>,
    file_by_page: PageMap<Weak<SegmentFile>>,
}

enum Entry {
    Ready(Page, Use),
    /// A task is reading the page; these tasks wait for it.
    Loading(Vec<Waker>),
}

/// Has a reader used the page?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    Used,
    /// The page was read ahead, and no reader has used it yet.
    NotYet,
    /// As [`Use::NotYet`], and the page was already spared once when the cache needed room.
    Spared,
    /// The page was kept when it was written, and no reader has used it yet.
    Written,
}

impl Use {
    fn is_ahead(self) -> bool {
        matches!(self, Use::NotYet | Use::Spared)
    }
}

/// A segment file as it was when a read was planned. Only a truncation can change its bytes below position `end`. A
/// truncation gives the file a new key, so a read that was planned earlier cannot cache stale bytes for later readers.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) file: Rc<SegmentFile>,
    pub(super) key: u64,
    pub(super) end: u64,
    /// The class in which reads wait for the drive. Without one, they do not wait.
    pub(super) work: Option<Work>,
}

impl Source {
    /// Captures the file's current key.
    pub(super) fn new(file: &Rc<SegmentFile>, end: u64) -> Source {
        Source { file: Rc::clone(file), key: file.key.get(), end, work: None }
    }
    fn is_upload(&self) -> bool {
        self.work == Some(Work::Upload)
    }
}

/// A page. Only its first `stable_bytes` are known not to change.
#[derive(Clone)]
pub(super) struct Page {
    pub(super) buffer: Bytes,
    stable_bytes: usize,
}

impl Page {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.stable_bytes]
    }
}

impl ReadCache {
    pub fn new(bytes_max: usize) -> ReadCache {
        let state = |bytes_max| Rc::new(RefCell::new(State { bytes_max, ..State::default() }));
        ReadCache { state: state(bytes_max), of_uploads: state(bytes_max / UPLOADS_PART) }
    }
    /// Sets the base size to `bytes_max`. The cache grows beyond its base size for pages that readers have missed:
    /// `spare_bytes` is how much further it may grow or, if negative, how much of the growth it must release. Call this
    /// regularly: a cache without readers shrinks a little on each call, and the pages of deleted files leave.
    pub fn resize(&self, bytes_max: usize, spare_bytes: isize) {
        self.state.borrow_mut().resize(bytes_max, spare_bytes);
        self.of_uploads.borrow_mut().resize(bytes_max / UPLOADS_PART, 0);
    }
    /// Number of bytes by which the cache has grown beyond its base size.
    pub fn grown_bytes(&self) -> usize {
        self.state.borrow().growth.bytes()
    }
    /// The size of the uploads' pages, which [`Self::bytes`] does not include.
    pub fn upload_bytes(&self) -> usize {
        self.of_uploads.borrow().bytes
    }
    pub fn bytes(&self) -> usize {
        let state = self.state.borrow();
        state.bytes + state.index_bytes()
    }

    /// Offers the pages that are complete now that these `positions` of a file are flushed. `copy` returns a page's
    /// bytes if they are still in memory.
    pub(super) fn on_flushed(
        &self,
        file: &Rc<SegmentFile>,
        positions: Range<u64>,
        copy: impl Fn(Range<u64>) -> Option<IoBuffer>,
    ) {
        let state = &mut *self.state.borrow_mut();
        for index in positions.start / PAGE_BYTES..positions.end / PAGE_BYTES {
            let (id, start) = ((file.key.get(), index), index * PAGE_BYTES);
            if !state.growth.keeps_written() {
                state.growth.on_dropped(id, Origin::Written);
            } else if !state.pages.contains_key(&id)
                && let Some(buffer) = copy(start..start + PAGE_BYTES)
            {
                state.growth.on_kept_written();
                let page = Page { stable_bytes: buffer.len(), buffer: buffer.freeze() };
                state.insert(id, file, page, Use::Written);
            }
        }
    }

    pub(super) async fn page(&self, source: &Source, index: u64) -> Result<Page, DiskError> {
        self.load(source, index, Use::Used).await
    }
    /// Reads a page that a reader will probably want soon.
    pub(super) async fn read_ahead(&self, source: &Source, index: u64) {
        // An error is ignored here: the reader that needs the page reads it again and reports the error.
        let _read_or_not = self.load(source, index, Use::NotYet).await;
    }
    /// Is the page in the cache, or being read?
    pub(super) fn holds(&self, source: &Source, index: u64) -> bool {
        [&*self.state, self.part_for(source)].iter().any(|part| part.borrow().pages.contains_key(&(source.key, index)))
    }
    /// Whether the cache has room for more read-ahead pages.
    pub(super) fn has_room_ahead(&self, source: &Source) -> bool {
        let state = self.part_for(source).borrow();
        2 * state.ahead_bytes < state.bytes_max
    }

    /// Where the pages go that are read from `source`.
    fn part_for(&self, source: &Source) -> &RefCell<State> {
        if source.is_upload() { &self.of_uploads } else { &self.state }
    }
    async fn load(&self, source: &Source, index: u64, used: Use) -> Result<Page, DiskError> {
        let id = (source.key, index);
        let start = index * PAGE_BYTES;
        let wanted = (source.end - start).min(PAGE_BYTES) as usize;
        if source.is_upload()
            && let Some(Entry::Ready(page, _)) = self.state.borrow().pages.get(&id)
            && page.stable_bytes >= wanted
        {
            return Ok(page.clone());
        }
        let part = self.part_for(source);
        let ready = || poll_fn(|context| part.borrow_mut().find(id, wanted, used, context.waker()));
        if let Some(page) = ready().await {
            return Ok(page);
        }
        // While this background read waits for the drive's budget, it does not mark the page as loading. An urgent read
        // of the same page, which may hold up producers, can then load the page itself and need not wait too.
        let claim = source.work.map_or_else(Claim::default, |work| source.file.dir.drive.claim(work, wanted));
        claim.admitted().await;
        if let Some(page) = ready().await {
            return Ok(page);
        }
        let loading = Loading::begin(part, id, used);
        let _admitted = source.file.admit_reader().await;
        let handle = source.file.open().await?;
        let read = claim.run(handle.read_at(start, wanted.next_multiple_of(BLOCK_BYTES))).await?;
        let page = Page { stable_bytes: wanted.min(read.len()), buffer: read.freeze() };
        loading.finish_with(&source.file, page.clone());
        Ok(page)
    }
    /// The index of a sealed segment, from its files; `None` if they are missing or not valid.
    pub(super) async fn index(&self, source: &Source) -> Result<Option<Rc<SparseIndex>>, DiskError> {
        // Many readers of one segment must not each load a copy.
        let _one_at_a_time = source.file.indexing.lock().await;
        let is_its = |(key, _): &&(u64, Rc<SparseIndex>)| *key == source.key;
        let known = self.state.borrow().indexes.iter().find(is_its).map(|(_, index)| Rc::clone(index));
        if let Some(index) = known {
            return Ok(Some(index));
        }
        let Some(index) = SparseIndex::read(&source.file, source.end, 1).await? else { return Ok(None) };
        let (index, state) = (Rc::new(index), &mut *self.state.borrow_mut());
        state.indexes.push_back((source.key, Rc::clone(&index)));
        while state.indexes.len() > if state.index_bytes() > state.bytes_max / INDEXES_PART { 1 } else { INDEXES_MAX } {
            state.indexes.pop_front();
        }
        Ok(Some(index))
    }
    /// Forgets a file's index, which has turned out to be wrong.
    pub(super) fn forget_index(&self, source: &Source) {
        self.state.borrow_mut().indexes.retain(|(known, _)| *known != source.key);
    }
    /// Forgets a page with damaged contents, so that the next read goes to the disk.
    pub(super) fn forget(&self, source: &Source, position: u64) {
        for part in [&self.state, &self.of_uploads] {
            part.borrow_mut().remove((source.key, position / PAGE_BYTES));
        }
    }
}

impl State {
    fn resize(&mut self, bytes_max: usize, spare_bytes: isize) {
        self.bytes_max = bytes_max;
        self.growth.limit(spare_bytes);
        self.remove_unreachable_pages();
        self.shrink();
    }
    fn index_bytes(&self) -> usize {
        self.indexes.iter().map(|(_, index)| index.bytes()).sum()
    }
    /// Returns the page if the cache has it with at least `wanted` stable bytes. If another task is reading the page,
    /// `waker` is woken at the end of that read.
    fn find(&mut self, id: PageId, wanted: usize, used: Use, waker: &Waker) -> Poll<Option<Page>> {
        self.growth.on_use();
        match self.pages.get_mut(&id) {
            Some(Entry::Loading(waiting)) => {
                waiting.push(waker.clone());
                Poll::Pending
            }
            Some(Entry::Ready(page, before)) if page.stable_bytes >= wanted => {
                if *before == Use::Written {
                    self.growth.on_written_wanted();
                }
                if used == Use::Used && std::mem::replace(before, used).is_ahead() {
                    self.ahead_bytes -= page.buffer.len();
                }
                Poll::Ready(Some(page.clone()))
            }
            Some(Entry::Ready(..)) | None => Poll::Ready(None),
        }
    }
    fn insert(&mut self, id: PageId, file: &Rc<SegmentFile>, page: Page, used: Use) {
        self.bytes += page.buffer.len();
        if used.is_ahead() {
            self.ahead_bytes += page.buffer.len();
        }
        if let Some(Entry::Loading(waiting)) = self.pages.insert(id, Entry::Ready(page, used)) {
            waiting.into_iter().for_each(Waker::wake);
        }
        if self.file_by_page.insert(id, Rc::downgrade(file)).is_none() {
            self.order.push_back(id);
        }
        self.shrink();
    }
    fn remove(&mut self, id: PageId) {
        match self.pages.remove(&id) {
            Some(Entry::Ready(page, used)) => {
                self.bytes -= page.buffer.len();
                if used.is_ahead() {
                    self.ahead_bytes -= page.buffer.len();
                }
            }
            Some(loading @ Entry::Loading(_)) => {
                self.pages.insert(id, loading);
            }
            None => {}
        }
    }
    /// Removes the pages that no new read can ask for, because their file was deleted, closed or truncated.
    fn remove_unreachable_pages(&mut self) {
        let gone =
            self.file_by_page.extract_if(|(key, _), file| file.upgrade().is_none_or(|file| file.key.get() != *key));
        let gone = Vec::from_iter(gone.map(|(id, _)| id));
        if !gone.is_empty() {
            self.order.retain(|id| self.file_by_page.contains_key(id));
            gone.into_iter().for_each(|id| self.remove(id));
        }
    }
    fn shrink(&mut self) {
        let index_bytes = self.index_bytes();
        while self.bytes + index_bytes > self.bytes_max + self.growth.bytes()
            && let Some(id) = self.order.pop_front()
        {
            match self.pages.get_mut(&id) {
                Some(Entry::Ready(_, used @ Use::NotYet)) => {
                    *used = Use::Spared;
                    self.order.push_back(id);
                }
                entry => {
                    let is_unread = matches!(entry, Some(Entry::Ready(_, Use::Written)));
                    self.file_by_page.remove(&id);
                    self.growth.on_dropped(id, if is_unread { Origin::Written } else { Origin::Read });
                    self.remove(id);
                }
            }
        }
    }
}

/// A page that is being read. Dropping this removes the [`Entry::Loading`] if the read has failed or was cancelled.
struct Loading<'a> {
    part: &'a RefCell<State>,
    id: PageId,
    used: Use,
}

impl Loading<'_> {
    fn begin(part: &RefCell<State>, id: PageId, used: Use) -> Loading<'_> {
        let mut state = part.borrow_mut();
        state.remove(id);
        state.growth.on_miss(id);
        state.pages.insert(id, Entry::Loading(Vec::new()));
        if used.is_ahead() {
            state.ahead_bytes += PAGE_BYTES as usize;
        }
        Loading { part, id, used }
    }
    fn finish_with(self, file: &Rc<SegmentFile>, page: Page) {
        self.part.borrow_mut().insert(self.id, file, page, self.used);
    }
}

impl Drop for Loading<'_> {
    fn drop(&mut self) {
        let mut state = self.part.borrow_mut();
        if self.used.is_ahead() {
            state.ahead_bytes -= PAGE_BYTES as usize;
        }
        // The read has failed or was cancelled: one of the waiting tasks reads the page instead.
        if matches!(state.pages.get(&self.id), Some(Entry::Loading(_)))
            && let Some(Entry::Loading(waiting)) = state.pages.remove(&self.id)
        {
            waiting.into_iter().for_each(Waker::wake);
        }
    }
}
