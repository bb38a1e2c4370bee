//! The shard's cache of open segment files, active and sealed ones alike.
//!
//! *Which core*: a shard's; all its logs share one cache.
//! *Invariants*: at the limit, each open first closes the file that was used longest ago. A file that is in use stays
//! open, and counts. Only if all are in use is the limit exceeded: by one reader at a time, and by writes and background
//! work, whose numbers the shard bounds.
//! *Why* writes never wait here: a flush cycle keeps its files until all its writes have completed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::lock::{Mutex, MutexGuard};

use crate::disk::{DiskError, DiskErrorReason, File};

/// Names a file in the cache, by the number of its last use. The default names none.
pub(super) type Ticket = Cell<u64>;

#[derive(Default)]
pub(super) struct OpenFiles {
    count_max: usize,
    by_use: RefCell<BTreeMap<u64, File>>,
    uses: Cell<u64>,
    /// Each open in flight holds a clone.
    opening: Rc<()>,
    beyond_limit: Mutex<()>,
}

impl OpenFiles {
    pub(super) fn new(count_max: usize) -> Rc<OpenFiles> {
        Rc::new(OpenFiles { count_max, ..OpenFiles::default() })
    }

    /// Returns the file if it is still open.
    pub(super) fn get(&self, ticket: &Ticket) -> Option<File> {
        let file = self.by_use.borrow_mut().remove(&ticket.get())?;
        Some(self.put(ticket, file))
    }

    pub(super) fn holds(&self, ticket: &Ticket) -> bool {
        self.by_use.borrow().contains_key(&ticket.get())
    }

    pub(super) fn close(&self, ticket: &Ticket) {
        self.by_use.borrow_mut().remove(&ticket.get());
    }

    /// Makes room, and keeps the file that `open` returns.
    pub(super) async fn open(
        &self,
        ticket: &Ticket,
        open: impl Future<Output = Result<File, DiskError>>,
    ) -> Result<File, DiskError> {
        self.close(ticket);
        self.make_room();
        let _counted = Rc::clone(&self.opening);
        let opened = open.await;
        if let Err(DiskError { reason: DiskErrorReason::Exhausted(_), .. }) = opened {
            // The process has fewer descriptors than it planned with. The caller's next attempt finds some.
            self.by_use.borrow_mut().retain(|_, file| file.is_shared());
        }
        opened.map(|file| self.put(ticket, file))
    }

    /// Waits until a reader may open its file. The reader keeps the result while it uses the file.
    pub(super) async fn admit_reader(&self, ticket: &Ticket) -> Option<MutexGuard<'_, ()>> {
        let has_room = || self.holds(ticket) || self.make_room();
        if has_room() {
            return None;
        }
        let turn = self.beyond_limit.lock().await;
        // Files may have been closed during the wait.
        (!has_room()).then_some(turn)
    }

    /// Closes unused files until one more fits. Returns whether it does.
    pub(super) fn make_room(&self) -> bool {
        let by_use = &mut *self.by_use.borrow_mut();
        while by_use.len() + Rc::strong_count(&self.opening) > self.count_max {
            let Some((&oldest, _)) = by_use.iter().find(|(_, file)| !file.is_shared()) else { return false };
            by_use.remove(&oldest);
        }
        true
    }

    fn put(&self, ticket: &Ticket, file: File) -> File {
        self.uses.update(|uses| uses + 1);
        ticket.set(self.uses.get());
        self.by_use.borrow_mut().insert(ticket.get(), file.clone());
        file
    }
}
