//! A flush cycle makes the new data of all dirty logs durable. Small writes share one entry of the journal; each other
//! log writes to its own file, and flushes that, unless it has only overwritten a reused segment.
//!
//! *Which core*: that of a shard.
//! *Invariants*: a log's outcome is `Ok` only if both its write and the flushes succeeded.
//! *Not here*: deciding which logs are dirty, which of them use the journal, and when a flush cycle begins (the shard).
//! *Why* the flushes begin only after all writes have completed: they then share one commit of the file system's
//! journal.

use std::path::Path;
use std::rc::Rc;

use futures_util::future::{OptionFuture, join_all};

use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskErrorReason, File, IoBuffer, OpenMode};
use crate::drive::Progress;
use crate::journal::EntryPlan;
use crate::log::reuse::EndTable;
use crate::log::{FlushPlan, FlushWritten, LogOutcome};

/// How overwrites are made durable: by a flush of the device, through a file that never changes, which the shards share.
/// An entry of the journal may use a synchronous write instead. Where the file system allows neither, each file is flushed.
#[derive(Clone, Default)]
pub struct Barrier {
    file: Option<File>,
    /// The device of the data directory, if synchronous writes are worthwhile there.
    sync_device: Option<(u32, u32)>,
    /// See [`crate::disk::FsFacts::commits_may_be_cheap`].
    pub commits_may_be_cheap: bool,
    /// Counts the completed writes and flushes of the cycles that use this barrier.
    pub progress: Progress,
}

impl Barrier {
    /// Finds out what the file system under `data_dir` guarantees, and opens or creates the barrier file
    /// `<data-dir>/barrier`.
    pub async fn open(disk: &Disk, data_dir: &Path) -> Result<Barrier, DiskError> {
        let facts = disk.fs_facts(data_dir).await?;
        if !facts.barrier_holds && !facts.sync_writes {
            return Ok(Barrier::default());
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
        file.write_at(IoBuffer::zeroed(BLOCK_BYTES).into(), 0).await?;
        file.flush().await?;
        disk.sync_dir(data_dir).await?;
        if facts.barrier_holds {
            file.share_flushes()?;
        }
        let sync_device = facts.sync_writes.then(|| file.device());
        let commits_may_be_cheap = facts.commits_may_be_cheap;
        let file = facts.barrier_holds.then_some(file);
        Ok(Barrier { file, sync_device, commits_may_be_cheap, progress: Progress::default() })
    }

    /// Has the device under `data_dir` complete one operation that changes nothing, and counts that as progress.
    pub async fn probe(&self, disk: &Disk, data_dir: &Path) -> Result<(), DiskError> {
        let Some(file) = &self.file else { return self.progress.count(disk.sync_dir(data_dir)).await };
        // No data depends on this write.
        let _ = self.progress.count(file.write_at(IoBuffer::zeroed(BLOCK_BYTES).into(), 0)).await;
        Ok(())
    }
}

pub struct CycleOutcome {
    /// One outcome for each plan, in the same order.
    pub logs: Vec<LogOutcome>,
    /// The outcome of the journal entry, if there was one. After an error, its batches must be made durable another
    /// way.
    pub entry: Result<(), DiskError>,
    /// Set if a flush failed. Unflushed data can then no longer be trusted in any log: **the directory has failed**.
    pub flush_error: Option<DiskError>,
    pub bytes: u64,
    /// The part of `bytes` that went to reused files.
    pub reused_bytes: u64,
}

/// A flush cycle whose writes have completed. All of them are durable after [`Written::flush`].
pub struct Written {
    logs: Vec<FlushWritten>,
    /// The journal's file, if the entry still needs a flush.
    entry: Result<Option<File>, DiskError>,
    /// The end marks of the logs that have reused files. They are nearly always in one table.
    tables: Vec<Rc<EndTable>>,
    bytes: u64,
}

/// Runs a whole flush cycle: [`write()`], then [`Written::flush`].
pub async fn flush(barrier: &Barrier, plans: Vec<FlushPlan>, entry: Option<EntryPlan>) -> CycleOutcome {
    write(barrier, plans, entry).await.flush(barrier).await
}

/// Writes everything concurrently, and waits until all writes have completed.
pub async fn write(barrier: &Barrier, plans: Vec<FlushPlan>, entry: Option<EntryPlan>) -> Written {
    let bytes = plans.iter().map(FlushPlan::bytes).chain(entry.as_ref().map(EntryPlan::bytes)).sum::<usize>() as u64;
    let progress = &barrier.progress;
    let write_entry = async {
        match entry {
            Some(entry) if barrier.sync_device == Some(entry.device()) => {
                progress.count(entry.write_durably()).await.map(|()| None)
            }
            Some(entry) => progress.count(entry.write()).await.map(Some),
            None => Ok(None),
        }
    };
    let mut tables: Vec<Rc<EndTable>> = Vec::new();
    for table in plans.iter().filter_map(FlushPlan::end_table) {
        if !tables.iter().any(|known| Rc::ptr_eq(known, table)) {
            tables.push(Rc::clone(table));
        }
    }
    let write_marks = join_all(tables.iter().map(|table| table.write()));
    let write_logs = join_all(plans.into_iter().map(|plan| progress.count(plan.write())));
    let (entry, marks, mut logs) = futures_util::join!(write_entry, write_marks, write_logs);
    if let Some(error) = marks.into_iter().find_map(Result::err) {
        logs.iter_mut().for_each(|log| log.on_marks_failed(&error));
    }
    Written { logs, entry, tables, bytes }
}

impl Written {
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }
    /// Whether a log has written into new space, so that its flush commits the file system's journal.
    pub fn needs_commit(&self) -> bool {
        self.logs.iter().any(FlushWritten::needs_commit)
    }
    /// Makes the writes durable.
    pub async fn flush(self, barrier: &Barrier) -> CycleOutcome {
        let progress = &barrier.progress;
        let overwritten = || self.entry.iter().flatten().chain(self.tables.iter().map(|table| &table.file));
        let barrier = barrier.file.as_ref().filter(|it| overwritten().any(|file| file.device() == it.device()));
        let device = barrier.map(File::device);
        let (shared, others, logs) = futures_util::join!(
            OptionFuture::from(barrier.map(|file| progress.count(file.flush_overwrites()))),
            join_all(overwritten().filter(|file| Some(file.device()) != device).map(File::flush)),
            join_all(self.logs.iter().map(|log| progress.count(log.flush(device)))),
        );
        let flushed: Result<(), DiskError> = shared.into_iter().chain(others).chain(logs).collect();
        CycleOutcome {
            bytes: self.bytes,
            reused_bytes: self.logs.iter().map(FlushWritten::reused_bytes).sum(),
            logs: self.logs.into_iter().map(|log| log.outcome(flushed.clone())).collect(),
            entry: self.entry.map(drop).and(flushed.clone()),
            flush_error: flushed.err(),
        }
    }
}
