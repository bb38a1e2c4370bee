//! Writes zeros ahead of the tail: a flush into blocks that were written before needs no commit of the file system's
//! journal.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: zeros are only written to space that no flush has claimed; the space is ready once the file was
//! flushed after the zeros were written.
//! *Not here*: when to do it (maintenance); a new file's first zeros, which go with its first flush.
//! *Why* the size of a step follows the write rate: an idle partition should take almost no space, a busy one should
//! never reach the end of its zeros, and each step costs a commit of the file system's journal.
//! *Why* not fallocate: the first write to each allocated block still needs a commit, which costs a fifth of the rate.
//! *Why* old segment files are not reused, although zeros over written blocks need no commit: nothing stale may follow
//! the tail, so such a file would have to be zeroed to its end before its first batch, and recovery would read all of
//! that. Measured on ext4 without other load: a step of 64 KiB takes 0.6 ms in a new file and 0.2 ms in an old one; a
//! step of 32 MiB takes 19 ms and 18 ms. With 170 steps of 64 KiB a second in either kind of file, other flushes have
//! the same p50 of 0.15 ms, and a log seldom needs two steps a second.

use std::path::Path;
use std::rc::Rc;

use super::Log;
use super::clock::Moment;
use super::file::{FileState, SegmentFile};
use super::maintenance::StepError;
use crate::append_file::{ZEROS_BYTES, write_zeros};
use crate::disk::{BLOCK_BYTES, IoBuffer};

/// Initial and minimum number of zero bytes to prewrite in one step.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// Maximum step size: a few milliseconds at the device's full speed. Other flushes have to wait while a step is
/// flushed: steps of 32 MiB raise the p99 of the replication lag fivefold, and steps below 4 MiB gain nothing.
const STEP_BYTES_MAX: u64 = 4 << 20;
/// Steps smaller than this are cheap: their cost is the commit, not the bytes. They grow sooner than larger steps,
/// because thousands of logs may need them.
const STEP_BYTES_CHEAP: u64 = 512 << 10;
/// The step size doubles if the log uses up a step's zeros in less than `STEP_SHORT_MS` (`STEP_SHORT_CHEAP_MS` for a
/// cheap step), and halves if that takes more than `STEP_LONG_MS`.
const STEP_SHORT_MS: i64 = 500;
const STEP_SHORT_CHEAP_MS: i64 = 4_000;
const STEP_LONG_MS: i64 = 60_000;

/// Prewriting stops for a log that reaches both this flush size and this write rate: the zeros would double the bytes
/// written to the device, which costs more than a file system commit. Measured without prewriting, throughput is a fifth
/// lower at 20 KiB per flush, and half as high again at 400 KiB. The rate is low because many logs share the device.
/// The gain depends on the device: with writes delayed by 2 ms, a log that stops prewriting loses a seventh of its
/// rate.
const GROWS_FLUSH_BYTES: u64 = 192 << 10;
const GROWS_BYTES_PER_MS: u64 = 20_000;
/// The write rate is measured over at least this time.
const RATE_WINDOW_MS: i64 = 50;

/// How far ahead of its tail a log is prewritten.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ahead {
    step_bytes: u64,
    /// The next step is due when fewer than this many sixteenths of a step are left.
    left_min: u64,
    last_step: Option<Moment>,
    /// Is prewriting suspended because the log is written too fast for it?
    grows: bool,
    window_from: Option<Moment>,
    window_bytes: u64,
    window_flushes: u64,
}

impl Ahead {
    /// Creates the state for the log in `dir`. The next step is due when a quarter to three quarters of a step are
    /// left. The exact fraction depends on a hash of `dir`, so that a thousand logs that start together do not all need
    /// zeros at the same time.
    pub(super) fn new(dir: &Path) -> Ahead {
        Ahead {
            step_bytes: STEP_BYTES_MIN,
            left_min: 4 + u64::from(crc32c::crc32c(dir.as_os_str().as_encoded_bytes()) % 9),
            last_step: None,
            grows: false,
            window_from: None,
            window_bytes: 0,
            window_flushes: 0,
        }
    }
    /// Accounts for a flush of `bytes` bytes. `outran` is true if the flush goes beyond the prewritten zeros.
    pub(super) fn on_flush(&mut self, bytes: u64, outran: bool, now: Moment) {
        if outran && self.last_step.is_some() {
            self.step_bytes = (self.step_bytes * 2).min(STEP_BYTES_MAX);
        }
        let lasted_ms = now.ms_since(*self.window_from.get_or_insert(now));
        if lasted_ms >= RATE_WINDOW_MS {
            let is_fast = self.window_bytes >= GROWS_BYTES_PER_MS * lasted_ms as u64;
            self.grows = is_fast && self.window_bytes >= GROWS_FLUSH_BYTES * self.window_flushes;
            (self.window_from, self.window_bytes, self.window_flushes) = (Some(now), 0, 0);
        }
        self.window_bytes += bytes;
        self.window_flushes += 1;
    }
    fn on_step(&mut self, now: Moment) {
        let short_ms = if self.step_bytes < STEP_BYTES_CHEAP { STEP_SHORT_CHEAP_MS } else { STEP_SHORT_MS };
        let lasted_ms = self.last_step.map_or(short_ms, |last| now.ms_since(last));
        if lasted_ms < short_ms {
            self.step_bytes = (self.step_bytes * 2).min(STEP_BYTES_MAX);
        } else if lasted_ms > STEP_LONG_MS {
            self.step_bytes = (self.step_bytes / 2).max(STEP_BYTES_MIN);
        }
        self.last_step = Some(now);
    }
    pub(super) fn step_bytes(self) -> u64 {
        self.step_bytes
    }
}

/// A step of maintenance that writes zeros.
pub(super) struct Prewrite {
    file: Rc<SegmentFile>,
    from: u64,
    to: u64,
}

impl Prewrite {
    pub(super) fn new(file: &Rc<SegmentFile>, from: u64, to: u64) -> Prewrite {
        Prewrite { file: Rc::clone(file), from, to }
    }
    /// Writes and flushes the zeros. Returns the prewritten range, which ends where the step ends.
    pub(super) async fn execute(&self) -> Result<(u64, u64), StepError> {
        let file = self.file.open().await?;
        let (mut from, mut at) = (self.from, self.from);
        while at < self.to {
            let free = self.file.unclaimed(at);
            if free > at {
                // A flush has claimed the space up to `free`, and will make it ready itself.
                (from, at) = (free, free);
                continue;
            }
            let bytes = (self.to - at).min(ZEROS_BYTES);
            self.file.begin_zeroing((at, at + bytes));
            let written = write_zeros(&file, at..at + bytes).await;
            self.file.end_zeroing();
            written?;
            at += bytes;
        }
        file.flush().await.map_err(StepError::Flush)?;
        Ok((from.min(self.to), self.to))
    }
    pub(super) fn file(&self) -> &Rc<SegmentFile> {
        &self.file
    }
}

thread_local!(static FIRST_ZEROS: Rc<IoBuffer> = Rc::new(IoBuffer::zeroed(STEP_BYTES_MIN as usize)));

/// The zeros that a new file's first flush writes after the tail. All files share one buffer.
pub(super) fn first_zeros() -> Rc<IoBuffer> {
    FIRST_ZEROS.with(Rc::clone)
}

impl Log {
    /// Returns the next prewrite step, if less than about half a step's worth of zeros is left.
    pub(super) fn prewrite_due(&mut self, now: Moment) -> Option<Prewrite> {
        let active = self.active();
        // Nothing was appended since the log was opened, or the file does not exist yet.
        if !active.in_use || active.file.place.get() == FileState::Missing || self.ahead.grows {
            return None;
        }
        let (file, end) = (Rc::clone(&active.file), active.bytes.next_multiple_of(BLOCK_BYTES as u64));
        let segment_end = self.config.segment_bytes.next_multiple_of(BLOCK_BYTES as u64);
        // Durable zeros also count if the space before them still waits for a flush.
        let ready_end = file.ready_or_beyond_end();
        if ready_end >= end + self.ahead.step_bytes / 16 * self.ahead.left_min || ready_end.max(end) >= segment_end {
            return None;
        }
        self.ahead.on_step(now);
        let from = file.unclaimed(ready_end.max(end));
        let to = (end + self.ahead.step_bytes).min(segment_end);
        (from < to).then(|| Prewrite::new(&file, from, to))
    }
}
