//! The file of one segment: its name, its handle, and up to where its blocks are allocated.
//!
//! *Which core*: the log's; plans share it by `Rc`.
//! *Not here*: what the bytes mean, how many files stay open (`open_files`).

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;

use futures_util::lock::{Mutex, MutexGuard};

use super::next_key;
use super::open_files::{OpenFiles, Ticket};
use super::reuse::Reused;
use super::reuse::cut::reused_name;
use crate::data_dir::home::Home;
use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskErrorReason, File, OpenMode};

/// Name of the next segment's file until its base offset is known and everything before it is durable.
pub(super) const PREPARED_NAME: &str = "prepared.log";

/// Under which name a segment is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileState {
    /// Not on disk yet: the first flush creates it under its own name.
    Missing,
    /// Under [`PREPARED_NAME`].
    Prepared,
    /// Under its own name.
    Named,
}

pub(super) struct SegmentFile {
    /// Unique among all files that this thread has used. The read cache identifies files by it.
    pub(super) key: Cell<u64>,
    /// -1 while the file is prepared and belongs to no segment yet.
    pub(super) base_offset: Cell<i64>,
    pub(super) disk: Disk,
    pub(super) dir: Rc<Home>,
    pub(super) place: Cell<FileState>,
    /// Was the file created or renamed since its directory was last flushed?
    pub(super) dir_dirty: Cell<bool>,
    /// The blocks below this position are allocated, and that is durable: a write to them needs no space.
    pub(super) allocated_end: Cell<u64>,
    pub(super) reused: RefCell<Option<Rc<Reused>>>,
    /// Is the segment rolled and flushed, so that no batch is written to it any more?
    pub(super) is_sealed: Cell<bool>,
    /// Has a reader found damage in the file, or failed to read it? A repair checks that.
    pub(super) is_suspect: Cell<bool>,
    /// Set if another file has taken this file's name, or will soon. It stays open until the last user drops the file.
    kept_open: RefCell<Option<File>>,
    open_files: Rc<OpenFiles>,
    ticket: Ticket,
    pub(super) opening: Mutex<()>,
    /// Held while the read cache loads the index.
    pub(super) indexing: Mutex<()>,
}

impl Drop for SegmentFile {
    fn drop(&mut self) {
        self.open_files.close(&self.ticket);
    }
}

impl SegmentFile {
    /// A file of a log that is not open. Its readers use [`SegmentFile::open_apart`].
    pub(super) fn new(disk: &Disk, dir: &Rc<Home>, key: u64, base_offset: i64, place: FileState) -> Rc<SegmentFile> {
        SegmentFile::cached(&OpenFiles::new(1), disk, dir, key, base_offset, place)
    }
    /// Another file of the same log.
    pub(super) fn sibling(&self, base_offset: i64, place: FileState) -> Rc<SegmentFile> {
        SegmentFile::cached(&self.open_files, &self.disk, &self.dir, next_key(), base_offset, place)
    }
    pub(super) fn cached(
        open_files: &Rc<OpenFiles>,
        disk: &Disk,
        dir: &Rc<Home>,
        key: u64,
        base_offset: i64,
        place: FileState,
    ) -> Rc<SegmentFile> {
        Rc::new(SegmentFile {
            key: Cell::new(key),
            base_offset: Cell::new(base_offset),
            disk: disk.clone(),
            dir: Rc::clone(dir),
            place: Cell::new(place),
            dir_dirty: Cell::new(false),
            allocated_end: Cell::new(0),
            reused: RefCell::new(None),
            is_sealed: Cell::new(false),
            is_suspect: Cell::new(false),
            kept_open: RefCell::new(None),
            open_files: Rc::clone(open_files),
            ticket: Ticket::default(),
            opening: Mutex::new(()),
            indexing: Mutex::new(()),
        })
    }

    /// The current path, or the one under which the file will be created.
    pub(super) fn path(&self) -> PathBuf {
        self.path_as(self.place.get())
    }
    pub(super) fn path_as(&self, place: FileState) -> PathBuf {
        let name = self.ordinary_name(place);
        self.dir.join(match self.reused() {
            Some(reused) => reused_name(&name, reused.mark.id),
            None => name,
        })
    }
    /// The name of a file that is not reused.
    pub(super) fn ordinary_name(&self, place: FileState) -> String {
        match place {
            FileState::Prepared => PREPARED_NAME.to_owned(),
            FileState::Missing | FileState::Named => segment_name(self.base_offset.get(), "log"),
        }
    }
    pub(super) fn reused(&self) -> Option<Rc<Reused>> {
        self.reused.borrow().clone()
    }
    pub(super) fn is_reused(&self) -> bool {
        self.reused.borrow().is_some()
    }
    /// Opens a file that an earlier process may have written to. Waits first until the kernel has finished that
    /// process's writes.
    pub(super) async fn take_over(&self) -> Result<File, DiskError> {
        self.open_as(OpenMode::TakeOver).await
    }
    async fn open_as(&self, mode: OpenMode) -> Result<File, DiskError> {
        self.reused().inspect(|reused| reused.is_in_place.set(false));
        // Boxed, because the future of every read and write would otherwise have room for it.
        self.open_files.open(&self.ticket, Box::pin(self.disk.open(&self.path(), mode))).await
    }
    /// See [`OpenFiles::admit_reader`].
    pub(super) async fn admit_reader(&self) -> Option<MutexGuard<'_, ()>> {
        self.open_files.admit_reader(&self.ticket).await
    }
    /// Returns the handle; opens or creates the file if needed, and tries again if the file is renamed meanwhile.
    pub(super) async fn open(&self) -> Result<File, DiskError> {
        loop {
            if let Some(file) = self.open_files.get(&self.ticket) {
                return Ok(file);
            }
            let _one_at_a_time = self.opening.lock().await;
            if self.is_open() {
                continue;
            }
            let place = self.place.get();
            let mode = if place == FileState::Missing {
                self.dir.make(&self.disk).await?;
                OpenMode::CreateNew
            } else {
                OpenMode::Write
            };
            match self.open_as(mode).await {
                Ok(file) => {
                    if place == FileState::Missing {
                        self.place.set(FileState::Named);
                        self.dir_dirty.set(true);
                    }
                    return Ok(file);
                }
                Err(error) if error.reason == DiskErrorReason::NotFound && self.place.get() != place => {}
                Err(error) => {
                    if place == FileState::Missing && error.is_shortage() {
                        // The file may have been created before the shortage, and the next attempt must be able to
                        // create it.
                        destroy::segment(&self.disk, &self.path(), DeleteReason::Uncommitted).await?;
                    }
                    return Err(error);
                }
            }
        }
    }
    /// Flushes the directory, whose descriptor takes the place of an unused file if the cache is full.
    pub(super) async fn flush_name(&self) -> Result<(), DiskError> {
        self.open_files.make_room();
        self.disk.sync_dir(&self.dir).await?;
        self.dir_dirty.set(false);
        Ok(())
    }
    /// Returns a handle for a long read, and leaves the file closed if it was.
    pub(super) async fn open_apart(&self) -> Result<File, DiskError> {
        let was_open = self.is_open();
        let file = self.open().await?;
        if !was_open {
            self.close();
        }
        Ok(file)
    }
    /// Drops the handle, unless the file is replaced; the next use opens the file again.
    pub(super) fn close(&self) {
        if self.kept_open.borrow().is_none() {
            self.open_files.close(&self.ticket);
        }
    }
    /// Keeps this file open for its readers: another file is about to take its name, so they could not open it again.
    pub(super) async fn keep_open(&self) -> Result<(), DiskError> {
        self.kept_open.replace(Some(self.open().await?));
        Ok(())
    }
    /// Undoes [`SegmentFile::keep_open`] after a replacement that did not happen: the file may be closed again.
    pub(super) fn keep_open_no_more(&self) {
        self.kept_open.take();
    }
    pub(super) fn is_open(&self) -> bool {
        self.open_files.holds(&self.ticket)
    }

    /// Records that the file was truncated, and that all its `bytes` are allocated. The new `key` makes caches treat it
    /// as a different file.
    pub(super) fn restart(&self, key: u64, bytes: u64) {
        self.key.set(key);
        self.allocated_end.set(bytes - bytes % BLOCK_BYTES as u64);
        self.is_sealed.set(false);
    }
}

/// The name of a file of the segment that begins at `base_offset`, following Kafka's naming scheme.
pub(crate) fn segment_name(base_offset: i64, extension: &str) -> String {
    format!("{base_offset:020}.{extension}")
}

/// Returns the base offset in a file name; `None` if `name` is not one that [`segment_name`] makes.
pub(crate) fn parse_segment_name(name: &str, extension: &str) -> Option<i64> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    let all_digits = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if all_digits { digits.parse().ok() } else { None }
}
