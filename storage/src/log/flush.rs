//! A log's write to its own file: its oldest unflushed chunks, and then a flush of that file.
//!
//! *Which core*: the log's; the plan owns what it writes, so that the log can be used while it runs.
//! *Invariants*: a log has at most one such write in flight, so recovery finds at most one torn write. A failed write
//! takes the log offline, unless the cause is a shortage of space, descriptors or memory.
//! *Not here*: the other logs (`flush_cycle`), writes to the journal (journalled), how much is durable
//! (`flush_state`), a failed flush, which fails the whole directory (the shard).

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use model::injected::LogFaults;

use super::clock::Moment;
use super::file::SegmentFile;
use super::reuse::{EndTable, Reused};
use super::{Log, allocate};
use crate::disk::{Blocks, Device, DiskError, File, IoBuffer};

/// What a log writes to its own file.
pub struct FlushPlan {
    file: Rc<SegmentFile>,
    blocks: Blocks,
    position: u64,
    end_offset: i64,
    /// Position at which the last batch of the write ends.
    used_end: u64,
    /// The space to allocate before the write.
    allocate: Option<Range<u64>>,
    reused: Option<Rc<Reused>>,
    injected: LogFaults,
}

/// A plan whose write has succeeded or failed.
pub(crate) struct FlushWritten {
    plan: FlushPlan,
    /// The file that was written, until [`FlushWritten::flush`] takes it.
    written: Result<Cell<Option<File>>, DiskError>,
}

pub struct LogOutcome {
    file: Rc<SegmentFile>,
    end_offset: i64,
    used_end: u64,
    allocated_end: u64,
    result: Result<(), DiskError>,
}

impl FlushPlan {
    pub fn bytes(&self) -> usize {
        self.blocks.bytes()
    }
    /// The table that must be written and flushed with this plan.
    pub(crate) fn end_table(&self) -> Option<&Rc<EndTable>> {
        self.reused.as_ref().filter(|_| !self.injected.skip_end_marks.is_on()).map(|reused| &reused.mark.table)
    }
    /// Does the write change nothing but the contents of blocks whose place is durable?
    fn is_overwrite(&self) -> bool {
        let end = self.position + self.bytes() as u64;
        self.allocate.is_none() && self.reused.as_ref().is_some_and(|it| it.is_in_place.get() && end <= it.written_end)
    }
    pub(crate) async fn write(mut self) -> FlushWritten {
        let written = self.allocate_and_write().await.map(|file| Cell::new(Some(file)));
        FlushWritten { plan: self, written }
    }
    async fn allocate_and_write(&mut self) -> Result<File, DiskError> {
        let file = self.file.open().await?;
        // The write may fit although the space ahead does not, and it reports any other fault.
        if let Some(space) = self.allocate.clone()
            && let Err(error) = file.allocate(space.clone()).await
        {
            self.allocate = None;
            if error.is_shortage() {
                // A failed allocation keeps what it got, which other logs need.
                file.set_size(space.start.max(self.position + self.blocks.bytes() as u64)).await?;
            }
        }
        file.write_at(self.blocks.clone(), self.position).await.map(|()| file)
    }
}

impl FlushWritten {
    pub(crate) fn reused_bytes(&self) -> u64 {
        self.plan.reused.as_ref().map_or(0, |_| self.plan.bytes() as u64)
    }
    pub(crate) fn needs_commit(&self) -> bool {
        self.written.is_ok() && self.plan.reused.is_none()
    }
    /// A write to a reused file fails with that of its end mark.
    pub(crate) fn on_marks_failed(&mut self, error: &DiskError) {
        if self.plan.reused.is_some() && self.written.is_ok() {
            self.written = Err(error.clone());
        }
    }
    /// Flushes the file, unless the caller flushes the overwrites of `device` and that is enough; and its directory, if the
    /// file is new there. Does nothing after a failed write.
    pub(crate) async fn flush(&self, device: Option<Device>) -> Result<(), DiskError> {
        let file = self.written.as_ref().ok().and_then(Cell::take);
        let Some(file) = file.filter(|_| !self.plan.injected.acknowledge_early.is_on()) else { return Ok(()) };
        if device != Some(file.device()) || !self.plan.is_overwrite() {
            file.flush().await?;
            self.plan.reused.iter().for_each(|reused| reused.is_in_place.set(true));
        }
        if self.plan.file.dir_dirty.get() {
            // The directory needs a descriptor, and the writes in flight may hold all of them.
            drop(file);
            self.plan.file.flush_name().await?;
        }
        Ok(())
    }
    /// The outcome; `flushed` is the result of the flushes that this write needed.
    pub(crate) fn outcome(self, flushed: Result<(), DiskError>) -> LogOutcome {
        let FlushPlan { file, blocks, position, end_offset, used_end, allocate, .. } = self.plan;
        let allocated_end = allocate.map_or(0, |space| space.end).max(position + blocks.bytes() as u64);
        LogOutcome { file, end_offset, used_end, allocated_end, result: self.written.map(drop).and(flushed) }
    }
}

impl Log {
    /// Does the log have batches that are neither durable nor in a flush cycle? False during a shortage: then the caller
    /// retries [`Log::flush_plan`] after a while.
    #[inline]
    pub fn needs_flush(&self) -> bool {
        self.flush.resource_shortage().is_none()
            && self.is_writable()
            && self.flush.planned_end_offset() < self.log_end_offset
    }
    /// The shortage (space, a descriptor or memory) that stopped the last flush. Appends are refused while there is
    /// one; the caller may try [`Log::flush_plan`] again after a while.
    pub fn shortage(&self) -> Option<&DiskError> {
        self.flush.resource_shortage()
    }
    /// Whether the log's own files lack batches, and a write to them may begin now.
    pub(super) fn can_write(&self) -> bool {
        !self.is_flushed() && !self.flush.is_writing() && self.is_writable()
    }
    fn is_writable(&self) -> bool {
        self.offline.is_none() && self.segments.truncating_to().is_none()
    }
    /// Whether the log's directory exists. If not, the log's first write creates it, which takes several flushes.
    pub fn has_directory(&self) -> bool {
        self.dir.is_made()
    }
    /// About how many bytes the log's own files lack.
    pub fn unflushed_bytes(&self) -> usize {
        self.tail.unflushed_bytes(self.flush.files_end_offset())
    }
    /// Whether all records are durable in the log's own files.
    pub fn is_flushed(&self) -> bool {
        self.flush.files_end_offset() == self.log_end_offset
    }

    /// Plans this flush cycle's write, which the caller passes to [`crate::flush_cycle::flush`]. Returns `None` if the
    /// log's own files are up to date, or if the write must wait for an earlier write. After a shortage, the plan
    /// retries the failed write. `monotonic_ms` is the time on a monotonic clock.
    pub fn flush_plan(&mut self, monotonic_ms: i64) -> Option<FlushPlan> {
        self.flush_plan_within(usize::MAX, monotonic_ms)
    }

    /// As [`Log::flush_plan`], for a write of about `bytes_max` at most.
    pub fn flush_plan_within(&mut self, bytes_max: usize, monotonic_ms: i64) -> Option<FlushPlan> {
        if !self.can_write() {
            return None;
        }
        let next = self.tail.next_to_flush(self.flush.files_end_offset(), bytes_max);
        let (position, mut blocks, last) = next.expect("what is not flushed is in memory");
        let file = Rc::clone(&last.file);
        let mut end_offset = last.end_offset;
        let mut used_end = last.end_position();
        if self.flush.resource_shortage().is_some()
            && let Some(journalled) = self.flush.journal_only_end()
            && (position..=used_end).contains(&journalled.end_position)
        {
            // The last write has failed for lack of a resource, so write only the batches that the journal already has.
            // Their space in the segment file is allocated, so this write succeeds even on a full disk.
            let memory = blocks.pieces().concat();
            blocks = IoBuffer::padded(&memory[..(journalled.end_position - position) as usize]).into();
            end_offset = journalled.end_offset;
            used_end = journalled.end_position;
        }
        let write = position..position + blocks.bytes() as u64;
        let allocate = allocate::due(write, file.allocated_end.get(), self.config.segment_bytes);
        self.flush.begin_segment_write(end_offset);
        self.last_used = Some(Moment::at(monotonic_ms));
        let reused =
            file.reused().inspect(|reused| reused.mark.on_planned(blocks.clone(), position, used_end, end_offset));
        Some(FlushPlan {
            file,
            blocks,
            position,
            end_offset,
            used_end,
            allocate,
            reused,
            injected: self.config.injected,
        })
    }

    /// Applies the outcome of a flush cycle. Returns the new flushed end offset, which has not moved if there is a
    /// [`Log::shortage`]. After an error the log stays offline.
    pub fn apply_flush(&mut self, outcome: LogOutcome) -> Result<i64, DiskError> {
        self.flush.end_segment_write(outcome.end_offset, &outcome.result);
        match outcome.result {
            Ok(()) => {}
            Err(error) if error.is_shortage() => return Ok(self.flush.durable_end_offset()),
            Err(error) => {
                self.offline.get_or_insert_with(|| error.clone());
                return Err(error);
            }
        }
        if outcome.allocated_end > outcome.file.allocated_end.get() {
            outcome.file.allocated_end.set(outcome.allocated_end);
            // The disk is not full. A write to space that was allocated before would not show that.
            self.maintenance.on_space_available();
        }
        outcome.file.reused().inspect(|reused| reused.mark.durable_end.set(outcome.used_end));
        if let Some(segment) = self.segments.iter_mut().rfind(|segment| Rc::ptr_eq(&segment.file, &outcome.file)) {
            let flushed = std::mem::replace(&mut segment.flushed_bytes, outcome.used_end)..outcome.used_end;
            self.cache.on_flushed(&segment.file, flushed, |page| self.tail.copy(&segment.file, page));
        }
        self.segments.close_rolled_files(self.flush.files_end_offset());
        self.limit_tail();
        self.assert_offsets();
        Ok(self.flush.durable_end_offset())
    }
}
