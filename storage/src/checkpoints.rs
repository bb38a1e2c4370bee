//! Checkpoints: how far each partition's log is known to be good, written every few seconds.
//!
//! *Which core*: each shard writes its own file; the executor that starts the process calls [`load`] once.
//! *Invariants*: a file is replaced atomically. At startup the broker reads the files of all earlier runs, and keeps
//! them until each shard has written its new file, so no checkpoint is lost if the shard count changes or the disk is
//! full. A shard's supplement is read after its main file, also by earlier releases, and is never older than that file.
//! It only raises values, so the main file is safe without it.
//! *Not here*: deciding the values (log, partition) and when to save.
//! *Why* a partition's newest entry replaces older entries instead of being merged field by field: a recovery point may
//! be durably lowered before the log is truncated, so a higher value from an older file could cover data that no longer
//! exists. A value that is too low is always safe: a lower recovery point only makes recovery scan more, the high
//! watermark is learnt again from the leader, and the log start offset is derived from the segments.

mod file;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use futures_util::lock::Mutex;
use model::PartitionId;

use crate::data_dir::generations::{self, FileNumber};
use crate::data_dir::supplement;
use crate::disk::{Disk, DiskError};

pub const PARTITIONS_MAX: usize = 1 << 20;
/// Added to the number of a shard's file to name its supplement.
const SUPPLEMENT_NUMBER: u32 = 1_000_000;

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
    // The oldest generation comes first, and within a generation the supplements come last: later entries are newer.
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
    supplement_path: PathBuf,
    state: RefCell<State>,
    /// Held while a save runs.
    saving: Mutex<Supplement>,
}

struct State {
    checkpoints: BTreeMap<PartitionId, Checkpoint>,
    /// The partitions that were set since the last save began.
    changed: BTreeSet<PartitionId>,
    /// The main file is missing, or claims more than it may.
    is_main_due: bool,
    changed_to: u64,
    saved_to: u64,
    writing: bool,
}

#[derive(Default)]
struct Supplement {
    /// The partitions that were set since the main file was written.
    ids: BTreeSet<PartitionId>,
    /// See [`supplement::is_cheaper`]; `None`: there is no file.
    written: Option<usize>,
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
        let [path, supplement_path] = [number, SUPPLEMENT_NUMBER + number]
            .map(|number| FileNumber { generation, number }.path(&dir_of(data_dir)));
        let changed = BTreeSet::new();
        let state =
            State { checkpoints: carried, changed, is_main_due: true, changed_to: 1, saved_to: 0, writing: false };
        Checkpoints { disk: disk.clone(), path, supplement_path, state: RefCell::new(state), saving: Mutex::default() }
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
            state.changed.insert(id);
            state.is_main_due |= before.is_some_and(|before| checkpoint.lowers(before));
        }
        assert!(state.checkpoints.len() <= PARTITIONS_MAX, "more than {PARTITIONS_MAX} partitions on a shard");
        before
    }
    /// Forgets a partition that no longer has a replica here.
    pub fn forget(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        if state.checkpoints.remove(&id).is_some() {
            state.changed_to += 1;
            state.changed.remove(&id);
            state.is_main_due = true;
        }
    }
    pub fn retain(&self, is_here: impl Fn(PartitionId) -> bool) {
        let state = &mut *self.state.borrow_mut();
        let count = state.checkpoints.len();
        state.checkpoints.retain(|id, _| is_here(*id));
        state.changed_to += u64::from(state.checkpoints.len() < count);
        state.is_main_due |= state.checkpoints.len() < count;
    }
    /// Makes all checkpoints set so far durable. Calls that arrive during a write are combined into the next write. The
    /// caller must not drop the future before it completes. After an error, the next call writes the changes.
    pub async fn save(&self) -> Result<(), DiskError> {
        let wanted = self.state.borrow().changed_to;
        let mut supplement = self.saving.lock().await;
        let (changes, all, upto) = {
            let mut state = self.state.borrow_mut();
            if state.saved_to >= wanted {
                return Ok(());
            }
            let writing = std::mem::replace(&mut state.writing, true);
            assert!(!writing, "an earlier save of {} was dropped: it may yet come after this", self.path.display());
            let Supplement { ids, written } = &mut *supplement;
            ids.extend(std::mem::take(&mut state.changed));
            ids.retain(|id| state.checkpoints.contains_key(id));
            let is_whole = std::mem::take(&mut state.is_main_due)
                || !supplement::is_cheaper(ids.len(), written.unwrap_or(0), state.checkpoints.len());
            // A supplement that exists is brought up to date first: a crash may come before its removal.
            let changes = (!is_whole || written.is_some()).then(|| {
                *written.get_or_insert(0) += ids.len();
                file::encode(ids.iter().map(|id| (id, &state.checkpoints[id])))
            });
            (changes, is_whole.then(|| file::encode(&state.checkpoints)), state.changed_to)
        };
        let outcome = self.write(changes.as_deref(), all.as_deref()).await;
        let mut state = self.state.borrow_mut();
        state.writing = false;
        state.is_main_due |= outcome.is_err() && all.is_some();
        outcome?;
        state.saved_to = upto;
        if all.is_some() {
            *supplement = Supplement::default();
        }
        Ok(())
    }
    async fn write(&self, changes: Option<&[u8]>, all: Option<&[u8]>) -> Result<(), DiskError> {
        if let Some(changes) = changes {
            self.disk.replace_small(&self.supplement_path, changes).await?;
        }
        let Some(all) = all else { return Ok(()) };
        self.disk.replace_small(&self.path, all).await?;
        if changes.is_some() { supplement::remove(&self.disk, &self.supplement_path).await } else { Ok(()) }
    }
}

impl Checkpoint {
    fn lowers(self, before: Checkpoint) -> bool {
        self.recovery_point < before.recovery_point
            || self.high_watermark < before.high_watermark
            || self.log_start_offset < before.log_start_offset
    }
    fn is_valid(self) -> bool {
        self.recovery_point >= 0 && self.high_watermark >= 0 && self.log_start_offset >= 0
    }
}

fn dir_of(data_dir: &Path) -> PathBuf {
    data_dir.join("checkpoints")
}
