//! A data directory, as one shard uses it: the flush cycles of its disk, its journal, checkpoint and epoch journal, and
//! the pacer that shares the disk out.
//!
//! *Invariants*: a log is never opened in the directory of another topic's partition. A failure that makes the disk
//! untrustworthy goes through [`LogDir::fail`].
//! *Not here*: the replicas, of which it knows only ids; writing their logs (`logs`).

mod background;
mod cycles;
mod disk_trouble;
mod journal;
mod not_opened;
mod pacer;
mod recovery;
mod write_back;

use std::cell::RefCell;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::lock::Mutex;
use model::PartitionId;
use runtime::local::Pulse;
use runtime::shortage;
use storage::checkpoints::Checkpoints;
use storage::data_dir::home::Home;
use storage::data_dir::partitions::SetAside;
use storage::data_dir::{DataDir, DataDirError};
use storage::disk::{Disk, DiskError, Space};
use storage::epoch_journal::EpochJournal;
use storage::flush_cycle::Barrier;

use super::context::Context;
use crate::limits;
use crate::message::ShardStart;

pub(crate) use cycles::FlushCycles;
pub(crate) use not_opened::NotOpened;
pub(crate) use pacer::{Class, Step};

/// How long to wait until another shard has given up the directory of a deleted topic's partition, and how often to
/// check.
const DIRECTORY_WAIT: Duration = Duration::from_secs(10);
const DIRECTORY_CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct LogDir {
    cx: Rc<Context>,
    pub(super) disk: Disk,
    data_dir: DataDir,
    /// How an entry of the journal is made durable.
    pub(super) barrier: Barrier,
    pub(crate) cycles: FlushCycles,
    pub(super) recovery: recovery::Recovery,
    journal: RefCell<journal::Journalling>,
    /// Held while the journal is emptied.
    emptying: Mutex<()>,
    write_backs: RefCell<write_back::WriteBacks>,
    /// Beats when a group of logs has written back.
    written_back: Pulse,
    readers: background::Readers,
    health: disk_trouble::DiskHealth,
}

impl LogDir {
    /// Attaches to the directory that the metadata core has opened. Waits while the disk is full.
    pub(super) async fn attach(cx: Rc<Context>, disk: Disk, start: ShardStart) -> LogDir {
        let (path, number) = (&cx.config.process.data_dir, cx.id.0 as u32);
        let data_dir = DataDir::attach(&disk, path, &start.identity, start.found);
        let open = async || Barrier::open(&disk, path).await;
        let barrier = shortage::wait_out(&cx.rt, "waiting to start", DiskError::is_shortage, open).await;
        let barrier = barrier.unwrap_or_else(|error| cx.rt.die(&error.to_string()));
        cx.metrics.set_barrier(start.facts.barrier_holds);
        let (generation, known) = start.checkpoints;
        let checkpoints = Checkpoints::new(&disk, path, generation, number, known);
        let (generation, changes) = start.epochs;
        let epochs = EpochJournal::new(&disk, path, generation, number, limits::EPOCH_JOURNAL_BYTES, changes.clone());
        LogDir {
            cycles: FlushCycles::new(cx.rt.clone()),
            recovery: recovery::Recovery::new(checkpoints, epochs, changes),
            journal: RefCell::default(),
            emptying: Mutex::default(),
            write_backs: RefCell::default(),
            written_back: Pulse::default(),
            readers: background::Readers::new(),
            health: Default::default(),
            cx,
            disk,
            data_dir,
            barrier,
        }
    }

    /// The disk may have dropped data that it had accepted, and its next flush would still succeed. Ends the process.
    pub(super) fn fail(&self, reason: impl Display) -> ! {
        self.cx.rt.die(&reason.to_string())
    }

    /// The space of the file system; `None`: it cannot be looked up now.
    pub(crate) async fn space(&self) -> Option<Space> {
        self.disk.space(self.data_dir.path()).await.ok()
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
                home => return home,
            }
        }
    }

    /// Sets the directory of a partition aside, if it has one.
    pub(super) async fn set_partition_aside(
        &self,
        topic: &str,
        id: PartitionId,
        why: SetAside,
    ) -> Result<(), DataDirError> {
        self.data_dir.set_partition_aside(topic, id, why, self.cx.rt.wall_ms(), self.cx.rt.random_u64()).await.map(drop)
    }

    /// Sets the directory of a closed log aside, to be deleted.
    pub(super) async fn discard(&self, log_dir: &Path) -> Result<(), DataDirError> {
        self.data_dir
            .set_aside(log_dir, SetAside::Delete, self.cx.rt.wall_ms(), self.cx.rt.random_u64())
            .await
            .map(drop)
    }

    /// Removes the directories that any shard has set aside up to `until_ms`, for the reason `why`.
    pub(super) async fn remove_set_aside(&self, why: SetAside, until_ms: i64) -> Result<(), DataDirError> {
        self.data_dir.remove_set_aside(why, until_ms).await.map(drop)
    }

    #[cfg(test)]
    pub(super) fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }
}
