//! A flush cycle writes the new data of all dirty logs, either to their own files or to one shared journal entry, and
//! makes it all durable, with one flush where the file system allows it. A synchronous write needs no flush.
//!
//! *Which core*: that of a shard.
//! *Invariants*: the flush begins only after all writes have completed. A log's outcome is `Ok` only if both its write
//! and the flush succeeded. The barrier covers only files on its own device; a partition's directory may be on
//! another one.
//! *Not here*: deciding which logs are dirty, and when a flush cycle begins (the shard).
//! *Why* one flush for all: on prewritten blocks of a file system that overwrites in place, a flush of any clean file
//! covers the completed writes to all other files on the device. For 1,000 logs this takes 7 ms instead of 34.

use std::path::Path;

use futures_util::future::join_all;

use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskErrorReason, File, IoBuffer, OpenMode};
use crate::journal::EntryPlan;
use crate::log::{FlushPlan, LogOutcome};
use std::rc::Rc;

/// How a flush cycle is made durable. Where the file system allows it, one flush of a file that never changes is
/// enough.
#[derive(Clone)]
pub struct Barrier {
    file: Option<File>,
    /// The device of the data directory, if synchronous writes are worthwhile there.
    sync_device: Option<(u32, u32)>,
    reason: String,
}

impl Barrier {
    /// Finds out what the file system under `data_dir` guarantees, and opens or creates the barrier file
    /// `<data-dir>/barrier`.
    pub async fn open(disk: &Disk, data_dir: &Path) -> Result<Barrier, DiskError> {
        let facts = disk.fs_facts(data_dir).await?;
        if !facts.barrier_holds && !facts.sync_writes {
            return Ok(Barrier::per_file(&facts.reason));
        }
        let path = data_dir.join("barrier");
        let file = match disk.open(&path, OpenMode::Write).await {
            Err(error) if error.reason == DiskErrorReason::NotFound => {
                match disk.open(&path, OpenMode::CreateNew).await {
                    // Another shard of this process has created the file meanwhile.
                    Err(_) => disk.open(&path, OpenMode::Write).await?,
                    created => created?,
                }
            }
            opened => opened?,
        };
        // Write and flush the file at every startup, so that it is clean even after a crash.
        file.write_at(Rc::new(IoBuffer::zeroed(BLOCK_BYTES)), 0).await?;
        file.flush().await?;
        disk.sync_dir(data_dir).await?;
        let sync_device = facts.sync_writes.then(|| file.device());
        Ok(Barrier { file: facts.barrier_holds.then_some(file), sync_device, reason: facts.reason })
    }
    /// Disables the barrier, so that a flush cycle flushes each file that it wrote.
    pub fn per_file(reason: &str) -> Barrier {
        Barrier { file: None, sync_device: None, reason: reason.to_owned() }
    }
    /// Does one flush cover all logs?
    pub fn holds(&self) -> bool {
        self.file.is_some()
    }
    /// Why one flush covers all logs, or why not, as a sentence for the log.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

pub struct CycleOutcome {
    /// One outcome for each plan, in the same order.
    pub logs: Vec<LogOutcome>,
    /// The outcome of the journal entry, if there was one. After an error, its batches must be made durable another
    /// way.
    pub entry: Result<(), DiskError>,
    /// Set if a flush failed. Unflushed data can then no longer be trusted in any log: **the process must end**.
    pub flush_error: Option<DiskError>,
    pub bytes: u64,
    /// Was the barrier flushed, for a log or for the journal's entry?
    pub barrier: bool,
    /// Number of files that were flushed separately, because the barrier does not cover them.
    pub own_flushes: usize,
}

/// A flush cycle whose writes have completed. All of them are durable after [`Written::flush`].
pub struct Written {
    logs: Vec<crate::log::FlushWritten>,
    entry: Option<Result<File, DiskError>>,
    bytes: u64,
}

/// Runs a whole flush cycle: [`write()`], then [`Written::flush`].
pub async fn flush(barrier: &Barrier, plans: Vec<FlushPlan>, entry: Option<EntryPlan>) -> CycleOutcome {
    write(barrier, plans, entry).await.flush(barrier).await
}

/// Writes everything concurrently, and waits until all writes have completed.
pub async fn write(barrier: &Barrier, plans: Vec<FlushPlan>, entry: Option<EntryPlan>) -> Written {
    // A synchronous write saves a round trip, but one flush for several writes is cheaper still.
    let shares_flush = barrier.holds() && (plans.len() > 1 || entry.is_some());
    let sync_device = barrier.sync_device.filter(|_| !shares_flush);
    let of_logs: usize = plans.iter().map(FlushPlan::bytes).sum();
    let bytes = (of_logs + entry.as_ref().map_or(0, EntryPlan::bytes)) as u64;
    let write_entry = async {
        match entry {
            Some(entry) => Some(entry.write().await),
            None => None,
        }
    };
    let write_logs = join_all(plans.into_iter().map(|plan| plan.write(sync_device)));
    let (logs, entry) = futures_util::join!(write_logs, write_entry);
    Written { logs, entry, bytes }
}

impl Written {
    /// Makes the writes durable. One flush of the barrier covers those in prewritten space; each other file gets its
    /// own flush.
    pub async fn flush(self, barrier: &Barrier) -> CycleOutcome {
        let device = barrier.file.as_ref().map(File::device);
        let entry = self.entry.as_ref().and_then(|written| written.as_ref().ok());
        let (entry_waits, entry_needs) = match entry {
            Some(file) if device == Some(file.device()) => (true, None),
            entry => (false, entry),
        };
        let any_waits = entry_waits || self.logs.iter().any(|log| log.waits_for_barrier(device));
        let one_flush = barrier.file.as_ref().filter(|_| any_waits);
        let flush_shared = async {
            match one_flush {
                Some(file) => file.flush_overwrites().await,
                None => Ok(()),
            }
        };
        let flush_entry = async {
            match entry_needs {
                Some(file) => file.flush().await,
                None => Ok(()),
            }
        };
        let each: Vec<_> = self.logs.iter().filter(|log| log.needs_own_flush(device)).collect();
        let own_flushes = each.len() + usize::from(entry_needs.is_some());
        let flush_each = join_all(each.iter().map(|log| log.flush()));
        let (shared, entry, each) = futures_util::join!(flush_shared, flush_entry, flush_each);
        let flush_error = [shared, entry].into_iter().chain(each).find_map(Result::err);
        let flushed = flush_error.clone().map_or(Ok(()), Err);
        CycleOutcome {
            barrier: one_flush.is_some(),
            own_flushes,
            bytes: self.bytes,
            logs: self.logs.into_iter().map(|log| log.outcome(flushed.clone())).collect(),
            entry: self.entry.map_or(Ok(()), |written| written.map(drop)).and(flushed),
            flush_error,
        }
    }
}
