//! A shard's journal. It makes the small writes of a flush cycle durable, with one write for all logs.
//!
//! *Which core*: that of the shard. The executor that starts the process calls [`replay()`] once, before any log is
//! opened.
//! *Invariants*: an entry is valid only if all earlier entries are valid. At most [`ENTRIES_IN_FLIGHT_MAX`] entries
//! are in flight, all in the same file. The journal alternates between two files:
//! while one receives entries, the logs write the data held in the other to their own segments. A file is reused only
//! when no log needs it any more ([`Lease`]). Segment space is already allocated for all data in the journal, so a full
//! disk cannot stop a replay or a log from writing that data. Where even an overwrite may need space, as after a copy
//! that has cloned the blocks, a replay gets the space of a reserve.
//! *Not here*: which logs use the journal (`log::journalled`), and when their data is written to their own files (the
//! shard).
//! *Why*: the journal's blocks are overwritten again and again, so their flush needs no commit of the file system's
//! journal, which takes several times as long. And a separate write costs 20 us of CPU time per log: with 1,000 logs, a
//! flush cycle takes 28 ms without the journal and 1 ms with it. Each log's data is written twice, but the second write
//! combines many flush cycles.
//!
//! ```text
//! <data-dir>/journal/<shard>-<0|1>-<secret>   entries, each at the start of a block; then older entries, or zeros
//! <data-dir>/journal/spare-<shard>-<0|1>      a journal file kept for the next run, with nothing to replay
//! <data-dir>/journal-reserve/<shard>          allocated and never written, so no copy shares its blocks
//! ```

mod entry;
mod erase;
mod replay;
mod spare;
#[cfg(test)]
mod tests;

pub use entry::{ENTRY_ROOM_BYTES, Entry, SHARE_HEADER_BYTES};
pub use replay::{Contents, ReplayError, replay};
pub use spare::{is_spare, prune_spares};

use std::path::{Path, PathBuf};
use std::rc::Rc;

use futures_util::stream::{self, StreamExt};

use crate::append_file::{ZEROS_BYTES, write_zeros};
use crate::disk::{BLOCK_BYTES, Disk, DiskError, File, IoBuffer, OpenMode};
use crate::drive::{DriveHandle, Work};

/// Largest size of an entry. If less than this is left in a file, the next entry goes to the other file.
pub(crate) const ENTRY_BYTES_MAX: usize = 1 << 20;
/// Maximum number of entries that are written, but not known to be durable. Any of them may be missing after a crash.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 4;
/// The new journals of all shards together take at most the disk's free space divided by this number.
pub const FREE_SPACE_DIVISOR: u64 = 16;

const RESERVE_NAME: &str = "journal-reserve";

/// Prevents reuse of a journal file. A log holds a lease while that file has data that is not yet in the log's own
/// files.
#[derive(Clone, Debug)]
pub struct Lease(Rc<()>);

impl Lease {
    /// Do both leases belong to the same file of the journal?
    pub fn is(&self, other: &Lease) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

pub struct Journal {
    halves: [Half; 2],
    /// Index of the file that is being written.
    current: usize,
    secret: u64,
    next_number: u64,
    file_bytes: u64,
    /// Size of the last entry, with its padding.
    entry_bytes: usize,
}

struct Half {
    file: File,
    /// Position of the next entry.
    end: u64,
    /// Number of the entry at the start of the file; 0 if there is none.
    first_entry_number: u64,
    lease: Lease,
    traces: erase::Traces,
}

impl Half {
    fn is_free(&self) -> bool {
        Rc::strong_count(&self.lease.0) == 1
    }
}

impl Journal {
    /// Creates a shard's two files, each of size `bytes` and filled with zeros. `secret` must be random, so that
    /// producers cannot forge an entry. If the disk is full, removes the files again.
    pub async fn create(
        disk: &Disk,
        drive: &DriveHandle,
        data_dir: &Path,
        shard: u32,
        bytes: u64,
        secret: u64,
    ) -> Result<Journal, DiskError> {
        assert!(
            bytes >= ENTRY_BYTES_MAX as u64 && bytes.is_multiple_of(BLOCK_BYTES as u64),
            "a journal of {bytes} bytes"
        );
        let dir = dir_of(data_dir);
        disk.create_dir_all(&dir).await?;
        let paths = file_paths(data_dir, shard, secret);
        let mut files = Vec::new();
        for path in &paths {
            match zeroed_file(disk, drive, path, bytes).await {
                Ok(file) => files.push(file),
                Err(error) => {
                    if error.is_shortage() {
                        for path in &paths {
                            disk.remove_if_there(path).await?;
                        }
                    }
                    return Err(error);
                }
            }
        }
        disk.sync_dir(&dir).await?;
        Ok(Journal::of_files(disk, data_dir, shard, files, bytes, secret).await)
    }

    /// Makes an empty journal of two `files`, whose blocks and names must be durable already.
    async fn of_files(disk: &Disk, data_dir: &Path, shard: u32, files: Vec<File>, bytes: u64, secret: u64) -> Journal {
        if let Err(error) = reserve(disk, data_dir, shard, bytes / 2).await {
            tracing::debug!("the journal has no reserve for a start on a full disk: {error}");
        }
        let files: [File; 2] = files.try_into().unwrap_or_else(|_| unreachable!("there are two paths"));
        let half =
            |file| Half { file, end: 0, first_entry_number: 0, lease: Lease(Rc::new(())), traces: erase::Traces::NONE };
        let halves = files.map(half);
        Journal { halves, current: 0, secret, next_number: 1, file_bytes: bytes, entry_bytes: BLOCK_BYTES }
    }

    /// Starts the next entry. Returns `None` if the current file is full and logs still need the other file.
    pub fn begin(&self) -> Option<Entry> {
        let is_full = self.is_full();
        let half = &self.halves[if is_full { 1 - self.current } else { self.current }];
        let has_room = !is_full || half.is_free();
        has_room.then(|| Entry::new(self.next_number, half.lease.clone(), self.entry_bytes))
    }
    /// Will the next entry begin the other file? Then it must wait until no entry is in flight.
    pub fn changes_file(&self) -> bool {
        self.is_full() && self.awaited().is_none()
    }
    fn is_full(&self) -> bool {
        self.halves[self.current].end + ENTRY_BYTES_MAX as u64 > self.file_bytes
    }
    /// Whether less than a quarter of the current file is left.
    pub fn is_nearly_full(&self) -> bool {
        4 * (self.halves[self.current].end + ENTRY_BYTES_MAX as u64) > 3 * self.file_bytes
    }
    /// Finishes an entry and plans its write.
    pub fn end(&mut self, entry: Entry) -> EntryPlan {
        if !entry.lease().is(&self.halves[self.current].lease) {
            self.current = 1 - self.current;
            self.halves[self.current].end = 0;
            self.halves[self.current].traces.on_new_round();
        }
        let plan = self.put(self.current, entry);
        let half = &mut self.halves[self.current];
        half.traces.on_entry(self.next_number - 1, half.end);
        self.entry_bytes = plan.bytes();
        plan
    }

    /// The lease of the file that will be written next, if logs still need that file.
    pub fn awaited(&self) -> Option<&Lease> {
        let other = &self.halves[1 - self.current];
        (!other.is_free()).then_some(&other.lease)
    }
    /// Whether all logs have released their leases.
    pub fn is_free(&self) -> bool {
        self.halves.iter().all(Half::is_free)
    }
    /// Sequence number of the next entry. Earlier entries may still be replayed, unless the journal has since been
    /// cleared.
    pub fn next_number(&self) -> u64 {
        self.next_number
    }
    /// Returns an entry number below which no entry can be replayed any more, because the journal has overwritten the
    /// file that held those entries. Returns 0 while that overwrite may not be durable yet. The result is valid only
    /// while no write of an entry has failed.
    pub fn entries_overwritten_below(&self) -> u64 {
        let is_durable = self.next_number - self.halves[self.current].first_entry_number > ENTRIES_IN_FLIGHT_MAX as u64;
        if is_durable { self.halves[1 - self.current].first_entry_number } else { 0 }
    }
    /// Durably invalidates all entries, as if the journal had never been used. All leases must have been released
    /// ([`Journal::is_free`]), and the caller must not begin an entry until the returned future has completed.
    pub fn clear(&mut self) -> impl Future<Output = Result<(), DiskError>> + use<> {
        assert!(self.is_free(), "the journal is cleared while a log needs it");
        let mut plans = Vec::new();
        // Clear the current file last, so that its next entry gets a consecutive sequence number.
        for half in [1 - self.current, self.current] {
            if self.halves[half].end > 0 {
                self.halves[half].end = 0;
                plans.push(self.put(half, Entry::new(self.next_number, self.halves[half].lease.clone(), 0)));
            }
        }
        async move {
            for plan in plans {
                // The rest of the block stays, so that a torn write leaves either the old entry or the empty one.
                let mut block = plan.file.read_at(0, BLOCK_BYTES).await?;
                block[..entry::HEADER_BYTES].copy_from_slice(&plan.buffer[..entry::HEADER_BYTES]);
                EntryPlan { buffer: block, ..plan }.write().await?.flush().await?;
            }
            Ok(())
        }
    }

    fn put(&mut self, half: usize, entry: Entry) -> EntryPlan {
        let half = &mut self.halves[half];
        let position = half.end;
        if position == 0 {
            half.first_entry_number = self.next_number;
        }
        half.end += entry.padded_bytes() as u64;
        let plan = EntryPlan { file: half.file.clone(), position, buffer: entry.into_buffer(self.secret) };
        self.next_number += 1;
        plan
    }
}

/// A filled entry, which the flush cycle writes.
pub struct EntryPlan {
    file: File,
    position: u64,
    buffer: IoBuffer,
}

impl EntryPlan {
    pub fn bytes(&self) -> usize {
        self.buffer.len()
    }
    pub(crate) async fn write_durably(self) -> Result<(), DiskError> {
        self.file.overwrite_durably(self.buffer.into(), self.position).await
    }
    pub(crate) fn device(&self) -> (u32, u32) {
        self.file.device()
    }
    /// Writes the entry. Returns its file, which must then be flushed.
    pub(crate) async fn write(self) -> Result<File, DiskError> {
        self.file.write_at(self.buffer.into(), self.position).await.map(|()| self.file)
    }
}

/// Creates a file of zeros and flushes it, so that later writes to it need no commit of the file system's journal.
async fn zeroed_file(disk: &Disk, drive: &DriveHandle, path: &Path, bytes: u64) -> Result<File, DiskError> {
    let file = disk.open(path, OpenMode::CreateNew).await?;
    file.allocate(0..bytes).await?;
    let write = |at| {
        drive.claim(Work::NewJournal, ZEROS_BYTES as usize).run(write_zeros(&file, at..bytes.min(at + ZEROS_BYTES)))
    };
    // Several writes run at once, because on a busy disk each write waits behind a flush cycle.
    let writes = stream::iter((0..bytes).step_by(ZEROS_BYTES as usize)).map(write).buffer_unordered(8);
    writes.collect::<Vec<_>>().await.into_iter().collect::<Result<(), _>>()?;
    file.flush().await?;
    Ok(file)
}

/// Sets `bytes` aside for the next replay, unless the file system is known to overwrite in place.
async fn reserve(disk: &Disk, data_dir: &Path, shard: u32, bytes: u64) -> Result<(), DiskError> {
    if disk.fs_facts(data_dir).await?.barrier_holds {
        return Ok(());
    }
    let dir = data_dir.join(RESERVE_NAME);
    disk.create_dir_all(&dir).await?;
    let file = disk.open(&dir.join(format!("{shard:04}")), OpenMode::CreateNew).await?;
    file.allocate(0..bytes).await?;
    file.flush().await?;
    disk.sync_dir(&dir).await
}

fn file_paths(data_dir: &Path, shard: u32, secret: u64) -> [PathBuf; 2] {
    [0, 1].map(|half| dir_of(data_dir).join(format!("{shard:04}-{half}-{secret:016x}")))
}

pub fn dir_of(data_dir: &Path) -> PathBuf {
    data_dir.join("journal")
}
