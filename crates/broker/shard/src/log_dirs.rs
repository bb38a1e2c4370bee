//! The data directories of a shard, and which of them holds each replica.
//!
//! *Invariants*: a replica is opened only in the directory that the metadata core has recorded for it. Without a
//! record, that is the directory with the metadata.
//! *Not here*: choosing directories (the server's `disks`).

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mesh::message::{DirectoryStart, DirectoryState};
use model::PartitionId;
use storage::data_dir::places::Places;
use storage::disk::Disk;
use uuid::Uuid;

use super::context::Context;
use super::log_dir::{JournalBudget, LogDir, NotOpened};

pub struct LogDirs {
    /// The first holds the metadata.
    all: Vec<Rc<LogDir>>,
    places: RefCell<Arc<Places>>,
}

impl LogDirs {
    pub(super) async fn attach(cx: &Rc<Context>, disk: &Disk, starts: Vec<DirectoryStart>) -> LogDirs {
        cx.metrics.set_barrier(starts.iter().all(|start| start.facts.barrier_holds));
        let budget = JournalBudget::new(cx.memory.journal_file as u64, cx.config.journal.file_bytes, starts.len());
        let budget = Rc::new(budget);
        let attached =
            starts.into_iter().map(|start| LogDir::attach(cx.clone(), disk.at(&start.path), start, budget.clone()));
        LogDirs { all: join_all(attached).await.into_iter().map(Rc::new).collect(), places: RefCell::default() }
    }

    pub fn working(&self) -> impl Iterator<Item = &Rc<LogDir>> {
        self.all.iter().filter(|dir| dir.failure().is_none())
    }

    pub(super) fn all(&self) -> &[Rc<LogDir>] {
        &self.all
    }

    pub(super) fn get(&self, id: Uuid) -> Option<&Rc<LogDir>> {
        self.all.iter().find(|dir| dir.id() == id)
    }

    pub(super) fn set_places(&self, places: Arc<Places>) {
        self.places.replace(places);
    }

    /// The directory in which a replica must be opened.
    pub(super) fn place_of(&self, id: PartitionId) -> Result<Rc<LogDir>, NotOpened> {
        let places = self.places.borrow();
        let Some(directory) = places.replicas.get(&id) else { return Ok(self.all[0].clone()) };
        let path = || places.paths.get(directory).map_or(Path::new(""), |path| path);
        let dir = self.get(*directory).ok_or_else(|| NotOpened::without_directory(path()))?;
        dir.works().map(|()| dir.clone())
    }

    /// Takes over what the metadata core knows. Returns the directories that have failed, and why.
    pub(super) fn check(&self, states: &[DirectoryState]) -> Vec<(Uuid, String)> {
        for state in states {
            let Some(dir) = self.get(state.id) else { continue };
            dir.at_limit.set(state.refuses);
            dir.needs_space.set(state.needs_space);
            dir.is_filling_up.set(state.is_filling_up);
            state.failure.iter().for_each(|failure| dir.fail(failure));
        }
        self.all.iter().filter_map(|dir| Some((dir.id(), dir.failure()?.to_owned()))).collect()
    }

    pub fn any_stalls_for(&self, time: Duration) -> bool {
        self.all.iter().any(|dir| dir.disk_stalls_for(time))
    }

    /// Waits until each drive has completed a write.
    pub(super) async fn probe(&self) {
        join_all(self.working().map(LogDir::probe_disk)).await;
    }

    /// A directory with producers, if there is one: work that is not bound to a directory gives way to it.
    #[inline]
    pub fn busy(&self) -> &LogDir {
        self.all[1..].iter().find(|dir| dir.has_producers()).unwrap_or(&self.all[0])
    }

    /// See [`super::log_dir::FlushCycles::until_open`]. Does not wait while several directories have producers: the
    /// next records may be for any of them.
    pub async fn until_open(&self) {
        if self.all.len() == 1 || self.all.iter().filter(|dir| dir.has_producers()).count() == 1 {
            self.busy().cycles.until_open().await;
        }
    }
}
