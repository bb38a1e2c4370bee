//! Does the file work that new metadata requires: gives up directories, and opens logs. It works in steps, and newer
//! metadata (publications) is applied in between, so a failover never waits for a large topic.
//!
//! *Invariants*: no log is opened while a directory waits to be given up, because the log may need its name. A log is
//! opened as the newest metadata says, as if the publications since had been joined. The metadata never changes during
//! a step.
//! *Not here*: asking for the next step (`server::metadata_core::shards`).
//!
//! A step handles 256 logs, with one flush for the renames. Requests for later changes are answered only after the
//! last step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::lock::MutexGuard;
use futures_util::stream::{self, StreamExt};
use mesh::message::Assigned;
use metadata::image::Topic;
use model::PartitionId;
use storage::data_dir::aside::Disposal;

use super::Assigner;
use crate::log_dir::LogDir;

/// The most directories that one step gives up, with one flush, and the most logs that it opens.
pub(super) const STEP_MAX: usize = 256;
/// Beyond this length, newer publications wait. They are joined meanwhile, which takes no memory.
const BACKLOG_MAX: usize = 200_000;
/// Keeps the blocking pool busy, and its queue short for other logs.
const RENAMES_AT_ONCE: usize = 16;

/// The files of a closed replica.
pub(super) struct Retiree {
    pub(super) dir: Rc<LogDir>,
    pub(super) topic: Arc<Topic>,
    pub(super) id: PartitionId,
    pub(super) disposal: Disposal,
}

/// Each item has the version of the publication before its own: no later one may be acknowledged while the item waits.
#[derive(Default)]
pub(crate) struct Backlog {
    retiring: VecDeque<(u64, Retiree)>,
    opening: VecDeque<(u64, PartitionId)>,
    /// The version of the last publication.
    version: Option<u64>,
}

impl Backlog {
    pub(super) fn retire(&mut self, retiree: Retiree) {
        self.retiring.push_back((self.version.unwrap_or(0), retiree));
    }

    pub(super) fn open(&mut self, id: PartitionId) {
        self.opening.push_back((self.version.unwrap_or(0), id));
    }

    fn is_full(&self) -> bool {
        self.retiring.len() + self.opening.len() > BACKLOG_MAX
    }

    fn progress(&self) -> Assigned {
        let fronts = [self.retiring.front().map(|it| it.0), self.opening.front().map(|it| it.0)];
        let oldest = fronts.into_iter().flatten().min();
        Assigned { version: oldest.or(self.version).unwrap_or(0), is_complete: oldest.is_none() }
    }
}

fn take<T>(queue: &mut VecDeque<(u64, T)>, count_max: usize) -> Vec<T> {
    let taken = queue.drain(..queue.len().min(count_max)).map(|(_, item)| item).collect();
    if queue.is_empty() {
        queue.shrink_to_fit();
    }
    taken
}

impl Assigner {
    /// Takes the first step for a publication. That of the first publication does everything: the broker does not serve yet.
    pub(super) async fn begin_backlog(&self, version: u64) -> Assigned {
        let is_first = self.backlog.borrow_mut().version.replace(version).is_none();
        loop {
            let progress = self.step(if is_first { usize::MAX } else { STEP_MAX }).await;
            if !self.backlog.borrow().is_full() {
                return progress;
            }
        }
    }

    pub(crate) async fn continue_backlog(&self) -> Assigned {
        let _one_at_a_time = self.assigning.lock().await;
        self.step(STEP_MAX).await
    }

    /// Locks `assigning` for a caller that opens logs by itself.
    pub(super) async fn lock_to_open(&self) -> MutexGuard<'_, ()> {
        loop {
            let one_at_a_time = self.assigning.lock().await;
            if self.retire_next(STEP_MAX).await {
                return one_at_a_time;
            }
            drop(one_at_a_time);
            self.cx.rt.yield_now().await;
        }
    }

    async fn step(&self, count_max: usize) -> Assigned {
        if self.retire_next(count_max).await {
            let ids = take(&mut self.backlog.borrow_mut().opening, count_max);
            self.open_all(ids).await;
        }
        self.replicas.show_changed_list();
        self.backlog.borrow().progress()
    }

    /// Opens those of the replicas that the metadata still has, and sets their roles.
    pub(super) async fn open_all(&self, ids: impl IntoIterator<Item = PartitionId>) {
        let image = self.cx.image();
        let is_here = |id: &PartitionId| image.partition(*id).is_some_and(|it| it.replicas.contains(&self.cx.me));
        let ids = BTreeSet::from_iter(ids.into_iter().filter(is_here));
        self.assign_all(ids, limits::PARTITIONS_OPENING_MAX).await;
    }

    /// Gives up the next directories. Returns whether none is left.
    pub(super) async fn retire_next(&self, count_max: usize) -> bool {
        let retirees = take(&mut self.backlog.borrow_mut().retiring, count_max);
        // A second rename of the same path could hit a new topic's directory. The first disposal counts.
        let retirees = BTreeMap::from_iter(retirees.into_iter().rev().map(|it| ((it.id, it.dir.id()), it)));
        let renames = stream::iter(retirees.into_values()).map(retire).buffer_unordered(RENAMES_AT_ONCE);
        let dirs: Vec<_> = renames.collect().await;
        let changed: BTreeMap<_, _> = dirs.into_iter().flatten().map(|dir| (dir.id(), dir)).collect();
        for dir in changed.values() {
            if let Err(error) = dir.flush_retired().await {
                tracing::warn!("a crash may bring back the files of replicas that are not here any more: {error}");
            }
        }
        self.backlog.borrow().retiring.is_empty()
    }
}

/// Returns the data directory if it needs a flush.
async fn retire(Retiree { dir, topic, id, disposal }: Retiree) -> Option<Rc<LogDir>> {
    dir.works().ok()?;
    let was_there = dir.retire_partition(&topic.directory, id, disposal).await.inspect_err(|error| {
        let (name, index) = (&topic.name, id.partition);
        tracing::warn!("cannot give up the files of {name}-{index}, which has no replica here any more: {error}");
    });
    was_there.ok()?.then_some(dir)
}
