//! The epoch journal: makes new leader epochs of many partitions durable in one small write, before any of them is
//! used.
//!
//! *Which core*: one journal per shard; the executor that starts the process calls [`replay`] once.
//! *Invariants*: a change counts as durable only after its record was flushed. Everything after the tail is zeros. Only
//! one write runs at a time. A partition's changes are in order. The file holds every change that the log's own
//! `leader-epoch-checkpoint` may lack, and little else (see [`EpochJournal::shrink`]). Until the file is created, the
//! files from earlier runs of the broker hold these changes.
//! *Not here*: the leader epochs of a log (epochs); writing its `leader-epoch-checkpoint` file (log, in the
//! background).
//! *Why*: after a failover, a thousand partitions begin a leader epoch at once, and a flush for each would take
//! seconds. data_dir/generations explains why each process start has its own generation of files.

mod file;
mod record;
#[cfg(test)]
mod tests;

pub use record::EpochChange;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use futures_util::lock::Mutex;
use model::epochs::EpochCache;
use model::{PartitionId, boxed};

use crate::append_file::AppendFile;
use crate::data_dir::generations::{self, FileNumber};
use crate::disk::{Disk, DiskError, DiskErrorReason, OpenMode};
use record::{RECORD_BYTES, encode};

/// The file is rewritten when its record count exceeds twice the number of needed records plus this allowance, which is
/// small enough to read quickly.
const OUTDATED_RECORDS_MAX: usize = 10_000;

/// Maximum number of records in one write (64 KiB). A torn write damages at most this many.
const RECORDS_PER_WRITE_MAX: usize = (64 << 10) / RECORD_BYTES;

/// Changes by partition, oldest first.
pub type EpochChanges = BTreeMap<PartitionId, Vec<EpochChange>>;

/// A log sequence number (LSN): a position in the sequence of changes passed to [`EpochJournal::queue`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EpochLsn(u64);

/// What [`replay`] found in the journals from earlier runs of the broker.
#[derive(Debug)]
pub struct Replayed {
    /// The caller applies these changes, in order, to the leader epochs from each partition's own checkpoint. It must
    /// then pass the result of [`unrecorded`] to the new journal.
    pub changes: EpochChanges,
    /// The generation number for the journals that this process writes.
    pub generation: u64,
    /// An error message for each damaged file. Leader epochs may be missing, and must be recovered from the batches.
    pub damage: Vec<String>,
}

/// Reads the journals from all earlier runs, regardless of how many shards those runs had.
#[boxed(?Send)]
pub async fn replay(disk: &Disk, data_dir: &Path) -> Result<Replayed, DiskError> {
    let dir = dir_of(data_dir);
    let files = generations::list(disk, &dir).await?;
    let mut replayed = Replayed { changes: EpochChanges::new(), generation: generations::next(&files), damage: vec![] };
    for number in files {
        let path = number.path(&dir);
        let file = disk.open(&path, OpenMode::TakeOver).await?;
        let damage = file::read(&file, |id, change| change.append_to(replayed.changes.entry(id).or_default())).await?;
        file.close().await?;
        replayed.damage.extend(damage.map(|what| format!("{}: {what}", path.display())));
    }
    replayed.changes.retain(|_, changes| !changes.is_empty());
    Ok(replayed)
}

/// Frees the unused space of the journals from earlier runs, which take no more records. So a broker that starts on a
/// full disk has room for its new journals, without which it could lead no partition.
pub(crate) async fn release_space(disk: &Disk, data_dir: &Path) -> Result<(), DiskError> {
    let dir = dir_of(data_dir);
    for number in generations::list(disk, &dir).await? {
        let file = disk.open(&number.path(&dir), OpenMode::TakeOver).await?;
        file::shorten(&file).await?;
        file.close().await?;
    }
    Ok(())
}

/// Returns the changes that the journal must hold for a log that was just opened. Applying them to `written` (the
/// leader epochs in the log's own checkpoint) yields `epochs` (the log's current leader epochs), whether or not the
/// journal's existing `changes` are applied first.
///
/// After a crash, `changes` alone may not yield `epochs`: an epoch's batches may have survived without its journal
/// record, or vice versa. The difference must be recorded now. Once a later epoch has begun, the next restart would
/// miss the difference, and it would surface only at the restart after that.
pub fn unrecorded(written: &EpochCache, changes: &[EpochChange], epochs: &EpochCache) -> Vec<EpochChange> {
    let mut recorded = written.clone();
    changes.iter().for_each(|change| change.apply(&mut recorded));
    let (known, epochs) = ([written.entries(), recorded.entries()], epochs.entries());
    let same = known.map(|known| known.iter().zip(epochs).take_while(|(known, epoch)| known == epoch).count());
    let differs = known.iter().zip(same).any(|(known, same)| same < known.len());
    let same = same[0].min(same[1]);
    // If `written` or `recorded` has an entry that `epochs` lacks, truncate at the first difference. Then add the
    // entries of `epochs` from that point on.
    let from =
        known.iter().chain([&epochs]).filter_map(|entries| entries.get(same)).map(|(_, start_offset)| *start_offset);
    let cut = from.min().filter(|_| differs).map(|end_offset| EpochChange::Truncate { end_offset });
    let begun = epochs[same..].iter().map(|&(epoch, start_offset)| EpochChange::Begin { epoch, start_offset });
    cut.into_iter().chain(begun).collect()
}

/// Removes the journals that [`replay`] read. The caller must wait until every shard has created its own journal of
/// `generation`, with the changes of its partitions.
pub async fn remove_replayed(disk: &Disk, data_dir: &Path, generation: u64) -> Result<(), DiskError> {
    generations::remove_before(disk, &dir_of(data_dir), generation).await
}

pub struct EpochJournal {
    disk: Disk,
    path: PathBuf,
    number: FileNumber,
    bytes: u64,
    state: RefCell<State>,
    /// Locked during a write. `None`: the file does not exist yet.
    tail: Mutex<Option<AppendFile>>,
}

#[derive(Default)]
struct State {
    /// Changes that the logs' own checkpoints may lack.
    needed: BTreeMap<PartitionId, Vec<Needed>>,
    /// Changes that are not durable yet.
    queued: VecDeque<(PartitionId, EpochChange)>,
    queued_to: EpochLsn,
    durable_to: EpochLsn,
    failed: Option<DiskError>,
    writing: bool,
}

/// A change that a log's own checkpoint may lack.
#[derive(Clone, Copy)]
struct Needed {
    change: EpochChange,
    /// The checkpoint holds the change once the log's recovery point is above this offset.
    written_above: i64,
}

impl EpochJournal {
    /// Creates a journal with a file size of `bytes`. `carried` holds the changes that [`replay`] read for this shard's
    /// partitions. The file is created when a change must become durable, or by [`EpochJournal::make_file`]. `number`
    /// must be unique within a generation.
    pub fn new(
        disk: &Disk,
        data_dir: &Path,
        generation: u64,
        number: u32,
        bytes: u64,
        carried: EpochChanges,
    ) -> EpochJournal {
        let number = FileNumber { generation, number };
        let mut state = State::default();
        for (id, changes) in carried {
            changes.into_iter().for_each(|change| state.keep(id, change, change.offset()));
        }
        let (disk, path) = (disk.clone(), number.path(&dir_of(data_dir)));
        EpochJournal { disk, path, number, bytes, state: RefCell::new(state), tail: Mutex::new(None) }
    }

    /// Creates the file, unless it exists, and makes all changes that were carried over durable in it. Errors are as
    /// for [`EpochJournal::durable`].
    pub async fn make_file(&self) -> Result<(), DiskError> {
        let mut tail = self.tail.lock().await;
        if tail.is_none() { self.write(&mut tail, Way::Anew).await } else { Ok(()) }
    }

    /// Queues changes. Call it when the leader epochs of a log change, and use the new ones only after
    /// [`EpochJournal::durable`]. A change that equals the partition's last one is not queued again.
    pub fn queue(&self, changes: impl IntoIterator<Item = (PartitionId, EpochChange)>) -> EpochLsn {
        let state = &mut *self.state.borrow_mut();
        for (id, change) in changes {
            change.check();
            if state.needed.get(&id).and_then(|needed| needed.last()).is_some_and(|last| last.change == change) {
                continue;
            }
            state.keep(id, change, change.offset());
            state.queue(id, change);
        }
        state.queued_to
    }
    /// Call this after opening a log, with its recovery point and the changes that [`unrecorded`] returned. These
    /// replace the changes that the journal keeps for the log. If any are not durable yet, returns the LSN to wait for
    /// before using the log.
    pub fn opened(&self, id: PartitionId, unrecorded: &[EpochChange], recovery_point: i64) -> Option<EpochLsn> {
        let state = &mut *self.state.borrow_mut();
        let before: Vec<EpochChange> =
            state.needed.remove(&id).into_iter().flatten().map(|needed| needed.change).collect();
        for change in unrecorded {
            change.check();
            // If the log's checkpoint was damaged, it may lack an epoch far below the recovery point.
            state.keep(id, *change, change.offset().max(recovery_point));
        }
        if !before.ends_with(unrecorded) {
            unrecorded.iter().for_each(|change| state.queue(id, *change));
        }
        state.queued.iter().any(|(queued, _)| *queued == id).then_some(state.queued_to)
    }
    /// The changes that the log's own checkpoint may lack.
    pub fn changes_of(&self, id: PartitionId) -> Vec<EpochChange> {
        self.state.borrow().needed.get(&id).into_iter().flatten().map(|needed| needed.change).collect()
    }
    /// The position after the last queued change: [`EpochJournal::durable`] can wait for it.
    pub fn end_lsn(&self) -> EpochLsn {
        self.state.borrow().queued_to
    }
    /// Waits until all changes up to `lsn` are durable, with as few writes as possible. The caller must not drop the
    /// future before it completes. An error is final, except for a shortage ([`DiskErrorReason::is_shortage`]), after
    /// which the caller may try again.
    pub async fn durable(&self, lsn: EpochLsn) -> Result<(), DiskError> {
        assert!(lsn <= self.end_lsn(), "an LSN of another journal");
        let done = || {
            let state = self.state.borrow();
            state.failed.clone().map(Err).or_else(|| (state.durable_to >= lsn).then_some(Ok(())))
        };
        while done().is_none() {
            let mut tail = self.tail.lock().await;
            if done().is_none() {
                self.write(&mut tail, Way::Append).await?;
            }
        }
        done().expect("the loop ended because it is done")
    }
    /// Call this when a log's recovery point has changed. The log's own checkpoint was written before, and holds all
    /// epochs that begin below the recovery point. Must not be called while the log is being truncated.
    pub fn on_recovery_point(&self, id: PartitionId, recovery_point: i64) {
        let needed = &mut self.state.borrow_mut().needed;
        if let Some(changes) = needed.get_mut(&id) {
            changes.retain(|change| change.written_above >= recovery_point);
            if changes.is_empty() {
                needed.remove(&id);
            }
        }
    }
    /// Forgets a partition that no longer has a replica here.
    pub fn forget(&self, id: PartitionId) {
        self.state.borrow_mut().needed.remove(&id);
    }
    pub fn retain(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.state.borrow_mut().needed.retain(|id, _| is_here(*id));
    }
    /// Rewrites the file if most of its records are no longer needed. Errors are as for [`EpochJournal::durable`].
    pub async fn shrink(&self) -> Result<(), DiskError> {
        let mut tail = self.tail.lock().await;
        let is_due = |tail: &AppendFile| {
            let needed = &self.state.borrow().needed;
            let exceeds = |count: usize| file::record_count(tail) > 2 * count + OUTDATED_RECORDS_MAX;
            // The first test spares most calls a pass over all partitions.
            exceeds(needed.len()) && exceeds(needed.values().map(Vec::len).sum())
        };
        if tail.as_ref().is_some_and(is_due) { self.write(&mut tail, Way::Anew).await } else { Ok(()) }
    }

    /// Makes queued changes durable: appends them if there is room, or else writes a new file.
    async fn write(&self, tail: &mut Option<AppendFile>, way: Way) -> Result<(), DiskError> {
        let (records, writing) = {
            let mut state = self.state.borrow_mut();
            if let Some(error) = &state.failed {
                return Err(error.clone());
            }
            let records: Vec<_> = state.queued.iter().take(RECORDS_PER_WRITE_MAX).copied().collect();
            (records, std::mem::replace(&mut state.writing, true))
        };
        assert!(
            !writing,
            "an earlier write to {} was dropped: nobody knows whether it is durable",
            self.path.display()
        );
        let outcome = match tail {
            Some(tail) if way == Way::Append && tail.has_room((records.len() * record::RECORD_BYTES) as u64) => {
                tail.append(&encode(&records)).await.map(|()| records.len())
            }
            Some(_) | None => self.rewrite(tail).await,
        };
        let mut state = self.state.borrow_mut();
        state.writing = false;
        match outcome {
            Ok(count) => {
                state.queued.drain(..count);
                state.durable_to.0 += count as u64;
                Ok(())
            }
            Err(error) => {
                if !DiskErrorReason::is_shortage(&error.reason) {
                    state.failed = Some(error.clone());
                }
                Err(error)
            }
        }
    }
    /// Creates or replaces the file, keeping only the changes that are still needed, including queued ones. Returns the
    /// number of queued changes that are now durable.
    async fn rewrite(&self, tail: &mut Option<AppendFile>) -> Result<usize, DiskError> {
        let (records, queued_count) = {
            let state = self.state.borrow();
            (state.needed_records(), state.queued.len())
        };
        *tail = Some(file::create(&self.disk, &self.path, self.number, self.bytes, &records).await?);
        Ok(queued_count)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Append,
    Anew,
}

impl State {
    fn keep(&mut self, id: PartitionId, change: EpochChange, written_above: i64) {
        let changes = self.needed.entry(id).or_default();
        changes.retain(|earlier| !change.replaces(&earlier.change));
        changes.push(Needed { change, written_above });
    }
    fn queue(&mut self, id: PartitionId, change: EpochChange) {
        self.queued_to.0 += 1;
        self.queued.push_back((id, change));
    }
    fn needed_records(&self) -> Vec<(PartitionId, EpochChange)> {
        self.needed.iter().flat_map(|(id, changes)| changes.iter().map(|needed| (*id, needed.change))).collect()
    }
}

fn dir_of(data_dir: &Path) -> PathBuf {
    data_dir.join("epochs")
}
