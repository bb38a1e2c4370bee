//! Checkpoints: how far each partition's log is known to be good, written every few seconds.
//!
//! *Which core*: each shard writes its own file; the executor that starts the process calls [`load`] once.
//! *Invariants*: a file is replaced atomically. At startup the broker reads the files of all earlier runs, and keeps
//! them until each shard has written its new file, so no checkpoint is lost if the shard count changes or the disk is
//! full.
//! *Not here*: deciding the values (log, partition) and when to save.
//! *Why* a partition's newest entry replaces older entries instead of being merged field by field: a recovery point may
//! be durably lowered before the log is truncated, so a higher value from an older file could cover data that no longer
//! exists. A value that is too low is always safe: a lower recovery point only makes recovery scan more, the high
//! watermark is learnt again from the leader, and the log start offset is derived from the segments.

mod file;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use futures_util::lock::Mutex;
use model::PartitionId;

use crate::data_dir::generations::{self, FileNumber};
use crate::disk::{Disk, DiskError};

/// Maximum number of partitions in a checkpoint file.
pub const PARTITIONS_MAX: usize = 1 << 20;

/// The offsets of a partition's log that a restart needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// Log, index, leader epochs and producer snapshot are all flushed up to this offset: recovery begins here.
    pub recovery_point: i64,
    pub high_watermark: i64,
    /// The first offset that consumers may still read.
    pub log_start_offset: i64,
    /// See [`crate::log::Log::has_saved_transactions`].
    pub has_transactions: bool,
}

/// What [`load`] found in the files from earlier runs of the broker.
#[derive(Debug)]
pub struct Loaded {
    /// The newest checkpoint of each partition.
    pub checkpoints: BTreeMap<PartitionId, Checkpoint>,
    /// The generation number for the files that this process writes.
    pub generation: u64,
    /// An error message for each damaged file. The affected partitions must be recovered from the start of their logs.
    pub damage: Vec<String>,
}

/// Reads the checkpoint files from all earlier runs, regardless of how many shards those runs had.
pub async fn load(disk: &Disk, data_dir: &Path) -> Result<Loaded, DiskError> {
    let dir = dir_of(data_dir);
    let files = generations::list(disk, &dir).await?;
    let mut loaded = Loaded { checkpoints: BTreeMap::new(), generation: generations::next(&files), damage: vec![] };
    // The oldest generation comes first, and within a generation each partition is in one file only: later entries are
    // newer.
    for number in files {
        let path = number.path(&dir);
        match file::decode(&disk.read_small(&path).await?) {
            Ok(entries) => loaded.checkpoints.extend(entries),
            Err(what) => loaded.damage.push(format!("{}: {what}", path.display())),
        }
    }
    Ok(loaded)
}

/// Removes the files that [`load`] read. The caller must wait until every shard has written its own file of
/// `generation`.
pub async fn remove_loaded(disk: &Disk, data_dir: &Path, generation: u64) -> Result<(), DiskError> {
    generations::remove_before(disk, &dir_of(data_dir), generation).await
}

pub struct Checkpoints {
    disk: Disk,
    path: PathBuf,
    state: RefCell<State>,
    /// Held while a save runs.
    saving: Mutex<()>,
}

struct State {
    checkpoints: BTreeMap<PartitionId, Checkpoint>,
    changed_to: u64,
    saved_to: u64,
    writing: bool,
}

impl Checkpoints {
    /// Starts with the checkpoints `carried`, which [`load`] read for this shard's partitions. The first
    /// [`Checkpoints::save`] creates the file. `number` must be unique within a generation.
    pub fn new(
        disk: &Disk,
        data_dir: &Path,
        generation: u64,
        number: u32,
        carried: BTreeMap<PartitionId, Checkpoint>,
    ) -> Checkpoints {
        let path = FileNumber { generation, number }.path(&dir_of(data_dir));
        let state = State { checkpoints: carried, changed_to: 1, saved_to: 0, writing: false };
        Checkpoints { disk: disk.clone(), path, state: RefCell::new(state), saving: Mutex::new(()) }
    }
    pub fn get(&self, id: PartitionId) -> Option<Checkpoint> {
        self.state.borrow().checkpoints.get(&id).copied()
    }
    /// Sets a partition's checkpoint; it is durable after the next [`Checkpoints::save`]. A checkpoint that did not
    /// change causes no write. Returns the previous checkpoint.
    pub fn set(&self, id: PartitionId, checkpoint: Checkpoint) -> Option<Checkpoint> {
        assert!(checkpoint.is_valid(), "{id:?}: {checkpoint:?}");
        let state = &mut *self.state.borrow_mut();
        let before = state.checkpoints.insert(id, checkpoint);
        if before != Some(checkpoint) {
            state.changed_to += 1;
        }
        assert!(state.checkpoints.len() <= PARTITIONS_MAX, "more than {PARTITIONS_MAX} partitions on a shard");
        before
    }
    /// Forgets a partition that no longer has a replica here.
    pub fn forget(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        if state.checkpoints.remove(&id).is_some() {
            state.changed_to += 1;
        }
    }
    /// Forgets every partition for which `is_here` returns false.
    pub fn retain(&self, is_here: impl Fn(PartitionId) -> bool) {
        let state = &mut *self.state.borrow_mut();
        let count = state.checkpoints.len();
        state.checkpoints.retain(|id, _| is_here(*id));
        state.changed_to += u64::from(state.checkpoints.len() < count);
    }
    /// Makes all checkpoints set so far durable. Calls that arrive during a write are combined into the next write. The
    /// caller must not drop the future before it completes. After an error the old file is still there, and the next
    /// call writes the changes.
    pub async fn save(&self) -> Result<(), DiskError> {
        let wanted = self.state.borrow().changed_to;
        let _one_at_a_time = self.saving.lock().await;
        let (contents, upto) = {
            let mut state = self.state.borrow_mut();
            if state.saved_to >= wanted {
                return Ok(());
            }
            let writing = std::mem::replace(&mut state.writing, true);
            assert!(!writing, "an earlier save of {} was dropped: it may yet come after this", self.path.display());
            (file::encode(&state.checkpoints), state.changed_to)
        };
        let outcome = self.disk.replace_small(&self.path, &contents).await;
        let mut state = self.state.borrow_mut();
        state.writing = false;
        if outcome.is_ok() {
            state.saved_to = upto;
        }
        outcome
    }
}

impl Checkpoint {
    fn is_valid(self) -> bool {
        self.recovery_point >= 0 && self.high_watermark >= 0 && self.log_start_offset >= 0
    }
}

fn dir_of(data_dir: &Path) -> PathBuf {
    data_dir.join("checkpoints")
}
