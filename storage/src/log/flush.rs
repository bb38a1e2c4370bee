//! One log's part in a flush cycle: a single write of its oldest unflushed chunk.
//!
//! *Which core*: the log's; the plan owns what it writes, so that the log can be used while it runs.
//! *Invariants*: `flushed_end_offset` moves only when the flush cycle is durable; outcomes are applied in the
//! order of their plans. A log's next write begins only when the previous write has completed, because both cover the
//! same partial block. It need not wait for the flush, though: up to [`FLUSHES_IN_FLIGHT_MAX`] writes may be unflushed,
//! and any subset of them may survive a crash. They all lie in one segment, and their total size is at most that of the
//! largest single write, so recovery treats them as one torn write.
//! *Not here*: the barrier, and the other logs (`flush_cycle`).

use std::rc::Rc;

use super::Log;
use super::clock::Moment;
use super::file::{FileState, SegmentFile};
use super::prewrite::first_zeros;
use super::tail::FLUSH_BYTES_MAX;
use crate::disk::{DiskError, File, IoBuffer};

/// Maximum number of writes per log that may be waiting for a flush at the same time.
pub const FLUSHES_IN_FLIGHT_MAX: usize = 16;

/// The plans of a log whose outcomes are not applied yet.
#[derive(Default)]
pub(super) struct InFlight {
    count: usize,
    /// End offset of the newest plan.
    end_offset: i64,
}

impl InFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// What a log has to write in this flush cycle.
pub struct FlushPlan {
    file: Rc<SegmentFile>,
    buffer: Rc<IoBuffer>,
    position: u64,
    end_offset: i64,
    /// Position at which the last batch of the write ends.
    used_end: u64,
    needs_own_flush: bool,
    /// Zeros to write after `buffer` in a new file, so that the next flushes need no commit of the file system's
    /// journal.
    zeros: Option<Rc<IoBuffer>>,
    /// An injected fault: [`model::injected::LogFaults::acknowledge_early`].
    pub(crate) acknowledge_early: bool,
}

/// A plan whose write has succeeded or failed.
pub(crate) struct FlushWritten {
    plan: FlushPlan,
    written: Result<File, DiskError>,
    /// The write needs no flush.
    is_durable: bool,
}

/// The result of a flush cycle for one log.
pub struct LogOutcome {
    file: Rc<SegmentFile>,
    end_offset: i64,
    end_position: u64,
    used_end: u64,
    result: Result<(), DiskError>,
}

impl FlushPlan {
    /// Number of bytes that the plan writes, not counting zeros prewritten after the tail.
    pub fn bytes(&self) -> usize {
        self.buffer.len()
    }
    /// An overwrite on `sync_device` is durable on return, and needs no flush.
    pub(crate) async fn write(self, sync_device: Option<(u32, u32)>) -> FlushWritten {
        self.file.zeros_landed(self.end_position()).await;
        let opened = self.file.open().await;
        let is_on_it = opened.as_ref().is_ok_and(|file| sync_device == Some(file.device()));
        let is_durable = is_on_it && !self.needs_own_flush && !self.acknowledge_early;
        let written = match opened {
            Ok(file) if is_durable => {
                file.overwrite_durably(Rc::clone(&self.buffer), self.position).await.map(|()| file)
            }
            Ok(file) => self.write_to(&file).await.map(|()| file),
            Err(error) => Err(error),
        };
        self.file.takes_next_write.set(written.is_ok() && !self.needs_own_flush);
        FlushWritten { plan: self, written, is_durable }
    }
    async fn write_to(&self, file: &File) -> Result<(), DiskError> {
        file.write_at(Rc::clone(&self.buffer), self.position).await?;
        match &self.zeros {
            Some(zeros) => file.write_at(Rc::clone(zeros), self.position + self.buffer.len() as u64).await,
            None => Ok(()),
        }
    }
    fn end_position(&self) -> u64 {
        self.position + (self.buffer.len() + self.zeros.as_ref().map_or(0, |zeros| zeros.len())) as u64
    }
}

impl FlushWritten {
    /// Does the flush of the barrier file make this write durable? `barrier_device` is the device that the barrier file
    /// is on.
    pub(crate) fn waits_for_barrier(&self, barrier_device: Option<(u32, u32)>) -> bool {
        self.flushes().is_some() && !self.needs_own_flush(barrier_device)
    }
    /// Does this write need a flush of its own file?
    pub(crate) fn needs_own_flush(&self, barrier_device: Option<(u32, u32)>) -> bool {
        self.flushes().is_some_and(|file| self.plan.needs_own_flush || barrier_device != Some(file.device()))
    }
    fn flushes(&self) -> Option<&File> {
        self.written.as_ref().ok().filter(|_| !self.is_durable && !self.plan.acknowledge_early)
    }
    /// Flushes the file, and its directory if the file is new there.
    pub(crate) async fn flush(&self) -> Result<(), DiskError> {
        let Ok(file) = &self.written else { return Ok(()) };
        file.flush().await?;
        if self.plan.file.dir_dirty.get() {
            self.plan.file.disk.sync_dir(&self.plan.file.dir).await?;
            self.plan.file.dir_dirty.set(false);
        }
        Ok(())
    }
    /// The outcome; `flushed` is the result of the flushes that this write needed.
    pub(crate) fn outcome(self, flushed: Result<(), DiskError>) -> LogOutcome {
        LogOutcome {
            end_offset: self.plan.end_offset,
            end_position: self.plan.end_position(),
            used_end: self.plan.used_end,
            file: self.plan.file,
            result: self.written.map(drop).and(flushed),
        }
    }
}

impl Log {
    /// Does the log have something for the next flush cycle? False during a shortage: then the caller retries
    /// [`Log::flush_plan`] after a while.
    pub fn needs_flush(&self) -> bool {
        self.shortage.is_none() && self.can_flush() && self.offsets().flushed_end_offset < self.log_end_offset
    }
    /// The shortage (space, a descriptor or memory) that stopped the last flush. Appends are refused while there is
    /// one; the caller may try [`Log::flush_plan`] again after a while.
    pub fn shortage(&self) -> Option<&DiskError> {
        self.shortage.as_ref()
    }
    fn can_flush(&self) -> bool {
        self.planned_end_offset() < self.log_end_offset
            && self.offline.is_none()
            && (self.in_flight.is_empty() || self.can_overlap())
            && self.segments.truncating_to().is_none()
    }
    /// May the next write begin although earlier ones are not flushed? Only if all are overwrites of prewritten blocks.
    fn can_overlap(&self) -> bool {
        let active = self.active();
        self.in_flight.count < FLUSHES_IN_FLIGHT_MAX
            && self.shortage.is_none()
            && self.flushed_end_offset >= active.base_offset
            && active.file.takes_next_write.get()
            && active.bytes <= active.file.ready_end.get()
            && active.bytes - active.flushed_bytes <= FLUSH_BYTES_MAX as u64
    }
    /// The first offset that is neither in the log's own files nor in a plan.
    fn planned_end_offset(&self) -> i64 {
        if self.in_flight.is_empty() { self.flushed_end_offset } else { self.in_flight.end_offset }
    }
    /// Whether all records are durable in the log's own files.
    pub(super) fn is_flushed(&self) -> bool {
        self.flushed_end_offset == self.log_end_offset && self.in_flight.is_empty()
    }

    /// Plans this flush cycle's write, which the caller passes to [`crate::flush_cycle::flush`]. Returns `None` if the
    /// log's own files are up to date, or if the write must wait for an earlier write. After a shortage, the plan
    /// retries the failed write. `monotonic_ms` is the time on a monotonic clock.
    pub fn flush_plan(&mut self, monotonic_ms: i64) -> Option<FlushPlan> {
        if !self.can_flush() {
            return None;
        }
        let now = Moment::at(monotonic_ms);
        let next = self.tail.next_to_flush(self.planned_end_offset());
        let (chunk, mut buffer) = next.expect("what is not flushed is in memory");
        let (file, position) = (Rc::clone(&chunk.file), chunk.start);
        let (mut end_offset, mut used_end) = (chunk.end_offset, chunk.end_position());
        if self.shortage.is_some()
            && let Some((blocks, upto)) = self.only_journalled(position, &buffer)
        {
            buffer = Rc::new(blocks);
            (end_offset, used_end) = (upto.end_offset, upto.end_position);
        }
        let needs_own_flush = position + buffer.len() as u64 > file.ready_end.get() || file.dir_dirty.get();
        let zeros = (file.place.get() == FileState::Missing).then(first_zeros);
        self.ahead.on_flush(buffer.len() as u64, needs_own_flush, now);
        self.in_flight = InFlight { count: self.in_flight.count + 1, end_offset };
        file.takes_next_write.set(false);
        self.last_used = Some(now);
        let acknowledge_early = self.config.injected.acknowledge_early;
        let plan =
            FlushPlan { file, buffer, position, end_offset, used_end, needs_own_flush, zeros, acknowledge_early };
        if needs_own_flush {
            plan.file.claim(plan.end_position());
        }
        Some(plan)
    }

    /// Applies the outcome of a flush cycle. Returns the new flushed end offset, which has not moved if there is a
    /// [`Log::shortage`]. After an error the log stays offline.
    pub fn apply_flush(&mut self, outcome: LogOutcome) -> Result<i64, DiskError> {
        assert!(!self.in_flight.is_empty(), "a flush ended that had not begun");
        assert!(outcome.end_offset > self.flushed_end_offset, "flushes ended out of order");
        self.in_flight.count -= 1;
        if let Err(error) = outcome.result {
            self.on_write_error(&error);
            let stays = error.is_shortage();
            return if stays { Ok(self.offsets().flushed_end_offset) } else { Err(error) };
        }
        self.shortage = None;
        if outcome.end_position > outcome.file.ready_end.get() {
            // This write allocated space, so the disk is not full. A write over existing zeros would not show that.
            self.paused = None;
        }
        // The file is written and durable up to here: later writes below this position need no separate flush of this
        // file.
        outcome.file.on_ready(outcome.end_position);
        self.flushed_end_offset = outcome.end_offset;
        if self.flushed_end_offset >= self.journalled.end_offset {
            self.journalled.release();
        }
        if let Some(segment) = self.segments.iter_mut().rfind(|segment| Rc::ptr_eq(&segment.file, &outcome.file)) {
            let flushed = std::mem::replace(&mut segment.flushed_bytes, outcome.used_end)..outcome.used_end;
            self.cache.on_flushed(&segment.file, flushed, |page| self.tail.copy(&segment.file, page));
        }
        self.close_rolled();
        self.tail.evict(self.flushed_end_offset, self.config.tail_cache_bytes);
        self.assert_offsets();
        Ok(self.offsets().flushed_end_offset)
    }
}
