//! Replaces one or several adjacent sealed segments by one new file with the same offsets.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: after a crash at any point, recovery finds either the old segments or the new one; readers of an old
//! segment can finish; the new segment has no index files until maintenance seals it.
//! *Not here*: the contents of the new segment (`compact`, `repair`), the order of changes (`segments`).
//! *Why* a rename is the commit point: several files cannot be replaced atomically, but one file can be renamed
//! atomically, and its new name tells recovery what remains to be done.
//!
//! ```text
//! <base>.log.<number>.tmp   the new segment, whole and durable; a restart removes it
//! <base>-<end>.replacement  decided: the old segments from <base> to <end> are removed, then this is renamed
//! <base>.log                done
//! ```

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use futures_channel::oneshot;

use super::Log;
use super::aborts::{ABORTS_EXTENSION, AbortFiles, Traces};
use super::compact::{CompactError, Compaction, ProgressChange};
use super::deleted::Deleted;
use super::file::{FileState, SegmentFile, parse_segment_name, segment_name};
use super::files::LogFiles;
use super::maintenance::StepError;
use super::segment::Segment;
use super::segments::Claim;
use crate::destroy::{self, DeleteReason};
use crate::disk::{DirEntry, Disk, DiskError, DiskErrorReason, OpenMode};

const REPLACEMENT_EXTENSION: &str = "replacement";

/// A new segment under its temporary name, and the segments that it will replace.
pub struct Replacement {
    pub(super) segment: Segment,
    pub(super) temporary: PathBuf,
    /// Files of the old segments, oldest first.
    pub(super) old: Vec<Rc<SegmentFile>>,
    pub(super) end_offset: i64,
    pub(super) deleted: Deleted,
    pub(super) author: Author,
    /// Holds for the old segments too, and must be durable before the replacement.
    pub(super) abort_files: AbortFiles,
}

/// What has written a new segment.
pub(super) enum Author {
    /// The rest of the compaction. It is given back only when the new segment is in place, so it can neither run ahead
    /// nor go on after a failure.
    Compaction(Compaction),
    Repair(Rc<Claim>, ProgressChange, Traces),
}

impl Author {
    fn claim(&self) -> &Claim {
        match self {
            Author::Compaction(rest) => &rest.claim,
            Author::Repair(claim, ..) => claim,
        }
    }
}

impl Replacement {
    /// Number of records and bytes that the replacement removes.
    pub fn deleted(&self) -> Deleted {
        self.deleted
    }

    /// Puts the new segment into the directory of a log that is not open.
    pub async fn install_in_closed(self) -> Result<(), CompactError> {
        let disk = &self.segment.file.disk;
        let decided = self.decided_path();
        self.prepare().await?;
        disk.rename(&self.temporary, &decided).await?;
        self.finish(&decided).await?;
        // The repair's next step reads the progress from the disk, and would otherwise repeat this one forever.
        if let Author::Repair(_, change, _) = &self.author
            && change.to_store().is_some_and(|stored| stored != change.after)
        {
            change.after.store(disk, &self.segment.file.dir).await?;
        }
        Ok(())
    }

    fn decided_path(&self) -> PathBuf {
        let Replacement { segment, end_offset, .. } = self;
        segment.file.dir.join(format!("{:020}-{end_offset:020}.{REPLACEMENT_EXTENSION}", segment.base_offset))
    }

    /// Writes what must be durable before the decision.
    async fn prepare(&self) -> Result<(), StepError> {
        self.abort_files.write(&self.segment.file.disk, &self.segment.file.dir).await?;
        let Author::Repair(_, change, _) = &self.author else { return Ok(()) };
        let Some(progress) = change.to_store() else { return Ok(()) };
        progress.store(&self.segment.file.disk, &self.segment.file.dir).await
    }

    async fn finish(&self, decided: &Path) -> Result<(), StepError> {
        let disk = &self.segment.file.disk;
        let dir = &self.segment.file.dir;
        disk.sync_dir(dir).await.map_err(StepError::Flush)?;
        let old = self.old.iter().map(|file| file.base_offset.get());
        let offsets = self.segment.base_offset..self.end_offset;
        finish(disk, dir, decided, offsets, old, !self.abort_files.is_empty()).await
    }
}

/// The rest of the compaction, unless it is complete.
type Outcome = Result<Option<Compaction>, CompactError>;

/// The step of maintenance that puts a [`Replacement`] into place.
pub(super) struct Replace {
    replacement: Replacement,
    /// False: the new segment is discarded.
    is_wanted: bool,
    /// The segments after a repaired one, where its transactions may end.
    later: Option<LogFiles>,
    reply: Option<oneshot::Sender<Outcome>>,
}

impl Replace {
    pub(super) fn claim(&self) -> &Claim {
        self.replacement.author.claim()
    }

    pub(super) async fn execute(&mut self) -> Result<(), StepError> {
        let outcome = self.install_or_discard().await;
        if let Err(error) = &outcome {
            reply(&mut self.reply, Err(error.clone().into()));
        }
        outcome
    }

    async fn install_or_discard(&mut self) -> Result<(), StepError> {
        let decided = self.replacement.decided_path();
        let decision = if self.is_wanted { self.decide(&decided).await } else { Err(CompactError::Stopped) };
        let Replacement { segment, temporary, old, .. } = &self.replacement;
        let disk = &segment.file.disk;
        if let Err(error) = decision {
            old.iter().for_each(|file| file.keep_open_no_more());
            let removed = disk.remove_if_there(temporary).await;
            match error {
                // The rename may have happened all the same.
                CompactError::Disk(error) if !error.can_be_retried() => return Err(error.into()),
                CompactError::Flush(error) => return Err(StepError::Flush(error)),
                CompactError::Stopped => {}
                error => reply(&mut self.reply, Err(error)),
            }
            self.is_wanted = false;
            return Ok(removed?);
        }
        self.replacement.finish(&decided).await.map_err(no_way_back)
    }

    /// Renames the new segment to `decided`, if it is as long as what was written to it.
    async fn decide(&mut self, decided: &Path) -> Result<(), CompactError> {
        if let (Author::Repair(.., traces), Some(later)) = (&mut self.replacement.author, self.later.take()) {
            traces.follow(&later).await?;
        }
        let Replacement { segment, temporary, old, author, .. } = &self.replacement;
        let disk = &segment.file.disk;
        let bytes = disk.open(temporary, OpenMode::Read).await?.size().await?;
        let is_hasty =
            matches!(author, Author::Compaction(rest) if rest.config.injected.install_unfinished_segment.is_on());
        if bytes != segment.bytes && !is_hasty {
            let reason = format!("the file ends there, but {} bytes were written", segment.bytes);
            return Err(CompactError::Corrupt { path: temporary.clone(), position: bytes, reason });
        }
        self.replacement.prepare().await?;
        for file in old {
            file.keep_open().await?;
        }
        Ok(disk.rename(temporary, decided).await?)
    }
}

fn reply(to: &mut Option<oneshot::Sender<Outcome>>, outcome: Outcome) {
    if let Some(sender) = to.take() {
        // If the compaction's task has stopped waiting, the compaction ends here.
        drop(sender.send(outcome));
    }
}

/// The replacement can no longer be undone, so a shortage now counts as a failure that takes the log offline: nothing
/// may be appended or truncated until the next opening of the log has finished the replacement.
fn no_way_back(error: StepError) -> StepError {
    match error {
        StepError::Disk(error) if error.is_shortage() => {
            let reason = DiskErrorReason::Io(format!("{}, while segments were replaced", error.reason));
            StepError::Disk(DiskError { reason, ..error })
        }
        error => error,
    }
}

/// Removes the old segments and gives the new one its name. Some of that may have been done before a crash.
async fn finish(
    disk: &Disk,
    dir: &Path,
    decided: &Path,
    offsets: Range<i64>,
    old: impl Iterator<Item = i64>,
    has_transactions: bool,
) -> Result<(), StepError> {
    let base_offset = offsets.start;
    for old_offset in old.filter(|offset| offsets.contains(offset)) {
        // The old index files must be gone before the new segment gets its name: they do not fit it. The first old
        // segment's own file is replaced by the rename, and its `.txnindex` is the new segment's already.
        let extensions: &[&str] = match (old_offset == base_offset, has_transactions) {
            (true, _) | (false, false) => &["index", "timeindex"],
            (false, true) => &["index", "timeindex", ABORTS_EXTENSION],
        };
        for extension in extensions {
            disk.remove_if_there(&dir.join(segment_name(old_offset, extension))).await?;
        }
        if old_offset != base_offset {
            destroy::segment(disk, &dir.join(segment_name(old_offset, "log")), DeleteReason::Rewritten).await?;
        }
    }
    disk.sync_dir(dir).await.map_err(StepError::Flush)?;
    destroy::by_rename(disk, decided, &dir.join(segment_name(base_offset, "log")), DeleteReason::Rewritten).await?;
    disk.sync_dir(dir).await.map_err(StepError::Flush)
}

/// Finishes replacements that a crash interrupted. Returns whether there were any.
pub(super) async fn finish_left(disk: &Disk, dir: &Path, entries: &[DirEntry]) -> Result<bool, DiskError> {
    let mut any = false;
    for entry in entries {
        let Some((base_offset, end_offset)) = parse_decided(&entry.name) else { continue };
        let old = entries.iter().filter_map(|entry| parse_segment_name(&entry.name, "log"));
        // Recovery removes each `.txnindex` that has lost its segment.
        let finished = finish(disk, dir, &dir.join(&entry.name), base_offset..end_offset, old, false).await;
        finished.map_err(StepError::into_disk_error)?;
        any = true;
    }
    Ok(any)
}

/// Base and end offset in the name of a `.replacement` file.
fn parse_decided(name: &str) -> Option<(i64, i64)> {
    let (base_offset, end) = name.split_once('-')?;
    Some((parse_segment_name(&format!("{base_offset}.log"), "log")?, parse_segment_name(end, REPLACEMENT_EXTENSION)?))
}

impl Log {
    /// Queues a replacement, which the caller's maintenance will put into place. The future then returns the rest of the
    /// compaction, or `None` if it is complete. It does not resolve while the log is offline.
    pub fn replace(&mut self, replacement: Replacement) -> impl Future<Output = Outcome> + use<> {
        let (sender, receiver) = oneshot::channel();
        let is_hasty = self.config.injected.install_unfinished_segment.is_on() && self.maintenance.is_step_in_flight();
        self.segments.queue(Replace {
            replacement,
            is_wanted: true,
            later: None,
            reply: (!is_hasty).then_some(sender),
        });
        self.maintenance.note_chores();
        async move { receiver.await.unwrap_or(if is_hasty { Ok(None) } else { Err(CompactError::Stopped) }) }
    }

    pub(super) fn replace_due(&mut self) -> Option<Box<Replace>> {
        let mut replace = self.segments.take_replacement()?;
        let index = self.segments.index_of(&replace.replacement.old);
        replace.is_wanted = !replace.claim().is_revoked() && index.is_some();
        if let Some(index) = index.filter(|_| replace.is_wanted) {
            let indexes = index..index + replace.replacement.old.len();
            let is_ready = match replace.replacement.author {
                Author::Repair(..) => self.segments.check_or_request_repair_aborts(index, &mut self.maintenance),
                Author::Compaction(_) => self.segments.check_or_request_aborts(indexes, &mut self.maintenance),
            };
            if !is_ready {
                self.segments.queue(*replace);
                return None;
            }
        }
        let Replacement { segment, end_offset, author, abort_files, .. } = &mut replace.replacement;
        match author {
            Author::Compaction(_) => {
                *abort_files =
                    AbortFiles::of(self.aborts.entries(), &self.producers, Some(segment.base_offset..*end_offset));
            }
            Author::Repair(..) => {
                replace.later = index.map(|index| self.files(index + 1..self.segments.len(), Rc::default()));
            }
        }
        Some(replace)
    }
    pub(super) fn on_replaced(&mut self, mut replace: Replace) {
        let Replacement { segment, old, end_offset, deleted, author, .. } = replace.replacement;
        let injected = self.config.injected;
        let offsets = segment.base_offset..end_offset;
        if replace.is_wanted {
            segment.file.is_sealed.set(true);
            self.segments.install(author.claim(), &old, segment);
            if !injected.stop_reads_at_memory.is_on() {
                self.tail.forget_below(end_offset);
            }
            self.deleted.add(DeleteReason::Superseded, deleted.records as i64, deleted.bytes);
            self.maintenance.on_space_available();
        } else if !injected.compact_past_discarded.is_on() {
            return;
        }
        let rest = match author {
            Author::Compaction(rest) => {
                self.compacted.on_compacted(end_offset.min(rest.known_end()));
                rest.unless_complete()
            }
            Author::Repair(_, change, traces) => {
                self.aborts.on_repaired(offsets, traces, &mut self.producers);
                self.compacted.on_repaired(change);
                None
            }
        };
        self.maintenance.note_chores();
        reply(&mut replace.reply, Ok(rest));
    }

    /// How many of the first `count` segments may be replaced now. Recovery may replay journal entries into the last
    /// segment that has a file, so that one must wait until a later one has a file.
    pub(super) fn replaceable(&mut self, count: usize) -> usize {
        let is_there =
            |segment: &Segment| segment.file.place.get() == FileState::Named && !segment.file.dir_dirty.get();
        if count == 0 || self.segments.range(count..).any(is_there) {
            return count;
        }
        self.retention.wants_active_file = true;
        self.maintenance.note_chores();
        count - 1
    }
}
