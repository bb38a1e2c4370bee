//! Writes the logs of a shard's replicas: opens them, flushes them, maintains them, and saves checkpoints. Each data
//! directory has its own flush loop.
//!
//! *Not here*: what a log stores (`storage`), when a flush cycle begins (`log_dir`), what a flush means (`replicas`).

mod checkpoint;
mod disks;
mod files;
mod flush;
mod maintenance;
mod open;
mod replace;
mod reuse;
mod stop;
mod upkeep;

use std::cell::Cell;
use std::rc::Rc;

use model::{Monotonic, PartitionId};

use super::context::Context;
use super::log_dir::{LogDir, NotOpened};
use super::log_dirs::LogDirs;
use super::replicas::{FullDiskRemedies, Replicas};

pub(super) use files::HeldLogFiles;

pub(super) struct Logs {
    cx: Rc<Context>,
    pub(super) dirs: Rc<LogDirs>,
    replicas: Rc<Replicas>,
    pub(super) full_disk_remedies: FullDiskRemedies,
    /// The time after which a stopping shard begins no write-back or other work that only shortens the next start.
    optional_work_deadline: Cell<Option<Monotonic>>,
}

impl Logs {
    pub(super) fn new(cx: Rc<Context>, dirs: Rc<LogDirs>, replicas: Rc<Replicas>) -> Logs {
        let full_disk_remedies = FullDiskRemedies::new(cx.clone(), replicas.clone());
        Logs { cx, dirs, replicas, full_disk_remedies, optional_work_deadline: Cell::new(None) }
    }

    /// The directory of a replica, open or not. Returns an error if the directory has failed or is gone.
    pub(super) fn dir_of(&self, id: PartitionId) -> Result<Rc<LogDir>, NotOpened> {
        match self.replicas.table().get(id) {
            Some(replica) => replica.dir.works().map(|()| replica.dir.clone()),
            None => self.dirs.place_of(id),
        }
    }
}
