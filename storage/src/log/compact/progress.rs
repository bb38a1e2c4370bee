//! How far a log is compacted, and how far its tombstones may be gone.
//!
//! *Invariants*: `compacted-to` is never too high. It may be too low: then some segments are compacted again without
//! need. A tombstone is removed only below the stored `tombstones-replicated-to`, so a replica whose log ends at or
//! above that offset has missed no tombstone.
//!
//! ```text
//! compacted-to, tombstones-replicated-to: "0\n" (the format), then "<offset>\n"
//! ```

use std::path::Path;
use std::rc::Rc;

use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};
use crate::log::maintenance::StepError;
use crate::log::{Log, small};

pub(in crate::log) const COMPACTED_NAME: &str = "compacted-to";
const REPLICATED_NAME: &str = "tombstones-replicated-to";
const FORMAT: &str = "0";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Progress {
    /// Below this offset, no key has two records.
    pub(in crate::log) compacted_end: i64,
    /// All replicas had flushed the log up to this offset, so tombstones below it may be gone.
    pub(in crate::log) replicated_end: i64,
}

impl Progress {
    /// The stored offsets; both 0 if a file is missing or damaged. So a `compacted-to` without the other file is not
    /// trusted: the release that wrote it could count a log as compacted beyond old values.
    pub(in crate::log) async fn read(disk: &Disk, dir: &Path) -> Result<Progress, DiskError> {
        let read = async |name: &str| {
            let text = small::read(disk, &dir.join(name)).await?.unwrap_or_default();
            Ok::<Option<i64>, DiskError>(parse(&String::from_utf8_lossy(&text)))
        };
        let both = read(COMPACTED_NAME).await?.zip(read(REPLICATED_NAME).await?);
        Ok(both.map(|(compacted_end, replicated_end)| Progress { compacted_end, replicated_end }).unwrap_or_default())
    }
    pub(in crate::log) async fn store(self, disk: &Disk, dir: &Path) -> Result<(), StepError> {
        let file = |name: &str, offset: i64| (name.to_owned(), format!("{FORMAT}\n{offset}\n").into_bytes());
        let files = vec![file(COMPACTED_NAME, self.compacted_end), file(REPLICATED_NAME, self.replicated_end)];
        small::replace(disk, dir, files).await
    }
    /// What still holds once the log has lost its records from `end_offset` on.
    pub(in crate::log) fn truncated(self, end_offset: i64) -> Progress {
        Progress {
            compacted_end: self.compacted_end.min(end_offset),
            replicated_end: self.replicated_end.min(end_offset),
        }
    }
}

/// A log's progress before and after a repair replaces one of its segments.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct ProgressChange {
    pub(in crate::log) before: Progress,
    pub(in crate::log) after: Progress,
}

impl ProgressChange {
    /// What holds with either segment, and must be durable before the replacement. `None`: nothing was ever compacted.
    pub(in crate::log) fn to_store(self) -> Option<Progress> {
        let ProgressChange { before, after } = self;
        (before != Progress::default() || after != before).then_some(Progress {
            compacted_end: before.compacted_end.min(after.compacted_end),
            replicated_end: before.replicated_end.max(after.replicated_end),
        })
    }
}

fn parse(text: &str) -> Option<i64> {
    text.strip_prefix(FORMAT)?.strip_prefix('\n')?.strip_suffix('\n')?.parse().ok()
}

/// A log's progress in memory and on disk. Maintenance stores it when the two differ.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::log) struct Compacted {
    pub(in crate::log) current: Progress,
    pub(in crate::log) stored: Progress,
}

impl Compacted {
    /// Reads the progress of a log that has a `compacted-to`, and that recovery has found to end at `end_offset`.
    pub(in crate::log) async fn open(disk: &Disk, dir: &Path, end_offset: i64) -> Result<Compacted, DiskError> {
        let stored = Progress::read(disk, dir).await?;
        if stored.compacted_end <= end_offset {
            return Ok(Compacted { current: stored, stored });
        }
        // A truncation was interrupted. The file would be wrong once the log has grown again; removing it needs no space.
        disk.remove_if_there(&dir.join(COMPACTED_NAME)).await?;
        Ok(Compacted { current: stored.truncated(end_offset), stored: Progress::default() })
    }
    pub(in crate::log) fn is_stored(&self) -> bool {
        self.current == self.stored
    }
    pub(in crate::log) fn on_compacted(&mut self, end_offset: i64) {
        self.current.compacted_end = self.current.compacted_end.max(end_offset);
    }
    /// A repair has mixed in the records of other replicas.
    pub(in crate::log) fn on_repaired(&mut self, change: ProgressChange) {
        let ProgressChange { before, mut after } = change;
        if self.current.replicated_end > before.replicated_end {
            after.replicated_end = after.replicated_end.max(self.current.replicated_end);
        }
        self.stored = change.to_store().unwrap_or(self.stored);
        self.current = after;
    }
    pub(in crate::log) fn on_truncated(&mut self, end_offset: i64) {
        *self = Compacted { current: self.current.truncated(end_offset), stored: self.stored.truncated(end_offset) };
    }
    /// A replica that begins to lead will copy no more records, so it has no gaps beyond its `log_end_offset`.
    pub(in crate::log) fn on_leading(&mut self, log_end_offset: i64) {
        self.current = self.current.truncated(log_end_offset);
    }
    /// The offset below which a compaction may remove tombstones.
    pub(super) fn tombstones_end(&self) -> i64 {
        self.current.compacted_end.min(self.current.replicated_end).min(self.stored.replicated_end)
    }
}

/// The step of maintenance that stores a log's [`Progress`].
pub(in crate::log) struct StoreProgress {
    disk: Disk,
    dir: Rc<Home>,
    progress: Progress,
}

impl StoreProgress {
    /// Returns a step if the files with the compaction's progress are outdated, and the log's directory exists.
    pub(in crate::log) fn plan_if_due(compacted: &Compacted, disk: &Disk, dir: &Rc<Home>) -> Option<StoreProgress> {
        let is_due = !compacted.is_stored() && dir.is_made();
        is_due.then(|| StoreProgress { disk: disk.clone(), dir: Rc::clone(dir), progress: compacted.current })
    }
    /// Notes in `compacted` that this step has written the compaction's progress to disk.
    pub(in crate::log) fn apply(&self, compacted: &mut Compacted) {
        compacted.stored = self.progress;
    }
    pub(in crate::log) async fn execute(&self) -> Result<(), StepError> {
        self.progress.store(&self.disk, &self.dir).await
    }
}

impl Log {
    /// Tombstones below this offset may be missing from the log. A replica that has older records, and whose log ends
    /// below this offset, would never learn of those deletions.
    pub fn tombstones_complete_from(&self) -> i64 {
        self.compacted.current.replicated_end
    }
    /// All replicas have flushed the log up to `end_offset`, so later compactions may remove the tombstones below it.
    pub fn on_replicated_everywhere(&mut self, end_offset: i64) {
        let progress = &mut self.compacted.current;
        progress.replicated_end = progress.replicated_end.max(end_offset.min(progress.compacted_end));
        self.maintenance.note_chores_if(!self.compacted.is_stored());
    }
    /// This follower copies a log whose [`Log::tombstones_complete_from`] is `offset`, and so inherits its gaps.
    pub fn inherit_missing_tombstones(&mut self, offset: i64) {
        let progress = &mut self.compacted.current;
        let own = progress.replicated_end.min(self.log_end_offset);
        progress.replicated_end = if offset > self.log_end_offset { offset } else { own };
        self.maintenance.note_chores_if(!self.compacted.is_stored());
    }
}
