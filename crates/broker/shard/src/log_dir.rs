//! A data directory, as one shard uses it: the flush cycles of its disk, its journal, checkpoint and epoch journal, and
//! the background work that gives way to its producers.
//!
//! *Invariants*: a log is never opened in the directory of another topic's partition. A failure that makes the disk
//! untrustworthy goes through [`LogDir::fail`]; nothing is acknowledged or opened in the directory afterwards.
//! *Not here*: the replicas, of which it knows only ids; writing their logs (`logs`).

mod cycles;
mod disk_trouble;
mod journal;
mod no_space;
mod not_opened;
mod planner;
mod probe;
mod processor;
mod reads;
mod recovery;

use std::cell::{Cell, OnceCell, RefCell};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::lock::Mutex;
use mesh::message::DirectoryStart;
use model::PartitionId;
use runtime::local::{Flag, Notify, Pulse};
use runtime::shortage;
use storage::checkpoints::Checkpoints;
use storage::data_dir::aside::Disposal;
use storage::data_dir::home::Home;
use storage::data_dir::{DataDir, DataDirError};
use storage::disk::{Disk, DiskError, DiskErrorReason, Space};
use storage::drive::DriveHandle;
use storage::epoch_journal::EpochJournal;
use storage::flush_cycle::Barrier;
use storage::log::reuse::Reuse;
use uuid::Uuid;

use super::context::Context;
use super::outbox::Outbox;

pub(crate) use cycles::FlushCycles;
pub(crate) use disk_trouble::Trouble;
pub(super) use journal::JournalBudget;
pub(crate) use not_opened::NotOpened;
pub(super) use planner::{Dirty, Lane, Planner, Route};
pub(crate) use processor::Step;

/// How long to wait until another shard has given up the directory of a deleted topic's partition, and how often to
/// check.
const DIRECTORY_WAIT: Duration = Duration::from_secs(10);
const DIRECTORY_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The initial size of the epoch journals of all shards in a directory together. It is limited because each start reads
/// and writes all of them. A journal that fills up grows.
const EPOCH_JOURNALS_INITIAL_BYTES: u64 = 16 << 20;

pub struct LogDir {
    cx: Rc<Context>,
    pub(super) disk: Disk,
    pub(super) drive: DriveHandle,
    data_dir: DataDir,
    failure: OnceCell<String>,
    failed: Flag,
    /// Whether the disk is so full that producers are refused.
    pub(super) at_limit: Cell<bool>,
    /// Whether the disk is so full that deleted topics are purged early.
    pub(super) needs_space: Cell<bool>,
    /// Whether the disk is too full to keep deleted segments for reuse.
    pub(super) is_filling_up: Cell<bool>,
    pub(super) barrier: Barrier,
    pub(super) reuse: Rc<Reuse>,
    pub(crate) cycles: FlushCycles,
    pub(super) planner: RefCell<Planner>,
    pub(super) recovery: recovery::Recovery,
    /// Followers that have deleted records, and whose leaders must be told after the next checkpoint.
    pub(super) trimmed: Outbox<PartitionId>,
    journal: RefCell<journal::Journalling>,
    journal_budget: Rc<JournalBudget>,
    /// Held while the journal is emptied.
    emptying: Mutex<()>,
    /// Beats when a group of logs has written back.
    written_back: Pulse,
    /// For each [`Lane`]: notified when the planner has logs that wait for their turns.
    pub(super) turns_waiting: [Notify; 2],
    slices: processor::Slices,
    /// The number of read-aheads in progress.
    pub(super) reads_ahead: Cell<usize>,
    awaiting_space: no_space::WritesAwaitingSpace,
    health: disk_trouble::DiskHealth,
    /// The number of logs that are undergoing maintenance triggered by a flush.
    pub(super) maintained: Cell<usize>,
    /// Notified when the shard is stopping, everything is flushed and the flush loop has ended.
    pub(super) all_flushed: Notify,
}

impl LogDir {
    /// Attaches to the directory that the metadata core has opened. Waits while the disk is full.
    pub(super) async fn attach(
        cx: Rc<Context>,
        disk: Disk,
        start: DirectoryStart,
        journal_budget: Rc<JournalBudget>,
    ) -> LogDir {
        let path = &start.path;
        let number = cx.id.0 as u32;
        let data_dir = DataDir::attach(&disk, path, &start.identity, start.found);
        let open = async || Barrier::open(&disk, path).await;
        let barrier = shortage::wait_out(&cx.rt, "waiting to start", DiskError::is_shortage, open).await;
        let (generation, known) = start.checkpoints;
        let checkpoints = Checkpoints::new(&disk, path, generation, number, known);
        let (generation, changes) = start.epochs;
        // Half of the free space stays for the checkpoints.
        let share = disk.space(path).await.map_or(u64::MAX, |space| space.free_bytes / (2 * cx.shards as u64));
        let bytes = limits::EPOCH_JOURNAL_BYTES.min(EPOCH_JOURNALS_INITIAL_BYTES / cx.shards as u64).min(share);
        let epochs = EpochJournal::new(&disk, path, generation, number, bytes, changes.clone());
        let keep_ms = cx.config.broker.log_segment_reuse_ms;
        let bytes_min = cx.config.journal.reused_bytes_min;
        let write_once_bytes = usize::try_from(cx.config.broker.log_write_once_min_bytes).ok();
        let rt = cx.rt.clone();
        let progress = start.drive.progress.for_shard(cx.id);
        let mut cycles_barrier = barrier.clone().unwrap_or_default();
        cycles_barrier.progress = progress.clone();
        let drive = DriveHandle::new(start.drive, cx.id, move || rt.now());
        let dir = LogDir {
            failure: OnceCell::new(),
            failed: Flag::default(),
            at_limit: Cell::new(false),
            needs_space: Cell::new(false),
            is_filling_up: Cell::new(false),
            barrier: cycles_barrier,
            reuse: Reuse::new(&disk, path, keep_ms, bytes_min, cx.rt.random_u64()),
            cycles: FlushCycles::new(cx.rt.clone(), drive.clone()),
            planner: RefCell::new(Planner::new(cx.config.journal, write_once_bytes)),
            recovery: recovery::Recovery::new(checkpoints, epochs, changes),
            trimmed: Outbox::default(),
            journal: RefCell::default(),
            journal_budget,
            emptying: Mutex::default(),
            written_back: Pulse::default(),
            turns_waiting: Default::default(),
            slices: processor::Slices::new(),
            reads_ahead: Cell::new(0),
            awaiting_space: Default::default(),
            health: disk_trouble::DiskHealth::new(progress, &cx.config.injected),
            maintained: Cell::new(0),
            all_flushed: Notify::default(),
            cx,
            disk,
            drive,
            data_dir,
        };
        match barrier {
            Ok(_) => dir.reuse_journal_files().await,
            Err(error) => dir.fail(error),
        }
        dir
    }

    pub fn id(&self) -> Uuid {
        self.data_dir.identity().directory_id
    }

    pub fn path(&self) -> &Path {
        self.data_dir.path()
    }

    pub(super) fn holds_metadata(&self) -> bool {
        self.path() == self.cx.config.process.data_dir
    }

    /// The disk may have dropped data that it had accepted, and its next flush would still succeed. The directory's
    /// replicas go offline; if it holds the metadata, the process ends.
    pub(super) fn fail(&self, reason: impl Display) {
        if self.holds_metadata() {
            self.cx.rt.die(&reason.to_string());
        }
        self.failure.get_or_init(|| reason.to_string());
        self.failed.raise();
    }

    pub(super) fn on_flush_failed(&self, error: &DiskError) {
        self.fail(format_args!("a flush failed, so later flushes cannot be trusted: {error}"));
    }

    /// A write has failed. If the device is to blame, a directory without the metadata fails as a whole: its idle
    /// replicas would otherwise stay in sync on a dead disk, and new ones would be put there.
    pub(super) fn on_write_failed(&self, error: &DiskError) {
        if matches!(error.reason, DiskErrorReason::Io(_)) && !self.holds_metadata() {
            self.fail(error);
        }
    }

    pub fn is_at_limit(&self) -> bool {
        self.at_limit.get()
    }

    pub fn needs_space(&self) -> bool {
        self.needs_space.get()
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    pub(super) fn works(&self) -> Result<(), NotOpened> {
        self.failure().map_or(Ok(()), |_| Err(NotOpened::without_directory(self.path())))
    }

    pub(super) async fn until_failed(&self) {
        self.failed.raised().await;
    }

    /// The space of the file system; `None`: it cannot be looked up now.
    pub async fn space(&self) -> Option<Space> {
        self.disk.space(self.data_dir.path()).await.ok()
    }

    /// The file in which this shard's scrubber notes how far it has got.
    pub(super) fn scrub_position_path(&self) -> PathBuf {
        self.data_dir.path().join(format!("scrub-{}", self.cx.id.0))
    }

    /// Returns the partition's directory. Waits if another shard still has the directory of a deleted topic's partition
    /// with the same name.
    pub(crate) async fn home(&self, topic: &str, id: PartitionId) -> Result<Home, DataDirError> {
        let until = self.cx.rt.now().after(DIRECTORY_WAIT);
        loop {
            match self.data_dir.partition(topic, id).await {
                Err(DataDirError::Occupied(_)) if self.cx.rt.now() < until => {
                    self.cx.rt.sleep(DIRECTORY_CHECK_INTERVAL).await
                }
                home => return home.map(|home| home.with_drive(self.drive.clone())),
            }
        }
    }

    /// Gives up the directory of a partition, and returns whether it had one. Durable after [`LogDir::flush_retired`].
    pub(super) async fn retire_partition(
        &self,
        topic: &str,
        id: PartitionId,
        disposal: Disposal,
    ) -> Result<bool, DataDirError> {
        let was_there = self.data_dir.retire_partition(topic, id, disposal, self.unique()).await?;
        self.count(disposal, was_there);
        Ok(was_there)
    }

    pub(super) async fn flush_retired(&self) -> Result<(), DataDirError> {
        self.data_dir.flush_retired().await
    }

    /// Gives up the directory of a closed log.
    pub(super) async fn retire(&self, log_dir: &Path, disposal: Disposal) -> Result<(), DataDirError> {
        self.count(disposal, self.data_dir.retire(log_dir, disposal, self.unique()).await?);
        Ok(())
    }

    fn count(&self, disposal: Disposal, was_there: bool) {
        if was_there && matches!(disposal, Disposal::SetAside(_)) {
            self.cx.on_set_aside();
        }
    }

    /// What makes the name of a directory unique once it is given up.
    pub(super) fn unique(&self) -> (i64, u64) {
        (self.cx.wall_ms(), self.cx.rt.random_u64())
    }

    /// Frees the space of the directories that any shard has destroyed.
    pub(super) async fn remove_destroyed(&self) -> Result<(), DataDirError> {
        self.data_dir.remove_destroyed().await.map(drop)
    }

    #[cfg(test)]
    pub(super) fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }
}
