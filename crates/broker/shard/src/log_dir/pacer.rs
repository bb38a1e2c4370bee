//! Shares a disk, and the shard's processor, between producers and background work. `cycles` and `background` wait as
//! it says.
//!
//! *Which core*: a shard has one pacer for each of its disks. Pure: callers pass the time in, and do the waiting.
//! *Invariants*: producers never wait for background work. Each class of background work keeps its share, however busy
//! the producers are.
//! *Not here*: the limits on what all shards together ask of a drive (`storage::drive`).
//! *Why* flush cycles overlap: otherwise a record first waits for the cycle in flight, and then for its own. On a fast
//! disk they do not, because the additional flushes and wake-ups cost more than that wait. Nor does a cycle begin
//! during one that writes to the logs' own files: it would halve the writes of both, and add a commit.
//! *Why* a cycle waits for produce requests: each cycle answers some of the requests that a producer has in flight, and
//! the producer sends as many new ones at once. Without the wait, its requests would split into groups, each with the
//! cost of a flush. (Databases call this commit siblings.) With large writes two groups are better: the shard reads the
//! requests of one while the disk writes the other.
//!
//! Unless the drive is short of operations, flush cycles have no fixed interval:
//!
//! * If a cycle's own flush completes N produce requests, the next cycle waits for N new ones, but at most for a
//!   third of the last cycle's time, and at most 1 ms. A transaction's first batch in a partition does not count,
//!   because a commit usually follows it.
//! * Cycles that take longer than 1 ms overlap, up to four at a time, and end in order.
//! * While no cycle may begin, the shard does not watch the sockets of waiting producers and of leaders: their next
//!   records could not be flushed any sooner.
//! * These three rules do not apply after a cycle that writes to segments. The shard reads the next records
//!   meanwhile, and the next cycle begins when the current one ends.
//!
//! | class | share of the time | how |
//! |---|---|---|
//! | `backlog`: reads of records that are not in memory | half, while there are producers | works in slices of 100 us to 1 ms, waits for the flush cycle in between, and reads ahead one page at a time. The other classes wait for these slices too |
//! | `catch_up`: copying to a follower that is far behind | two thirds, while there are producers and one chunk in flight is enough | keeps only as many chunks in flight as the follower needs, because new records of other partitions wait behind them |
//! | `compaction` | half | pauses after each step. The metadata core lets a few shards compact at a time (`src/server/metadata_core/compactions.rs`) |
//! | `upload` | a third of the time, while the partition's backlog is one segment | waits for a slice after each block |
//! | `scrub`, `repair` | none of their own | wait for a slice before each step |

use std::collections::VecDeque;
use std::time::Duration;

use limits::token_bucket::time_for;
use model::Monotonic;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Class {
    /// Reading and sending records that are not in memory, in time slices between flush cycles. While the shard has
    /// producers, the other classes also wait for these slices, which thus limit their sum.
    Backlog,
    /// Copying records to a follower that is far behind, and that no producer waits for.
    CatchUp,
    Compaction,
    Scrub,
    /// Rewriting a damaged segment, or reading records for another replica that does.
    Repair,
    /// Reading closed segments for the store of tiered topics.
    Upload,
}

/// How a class of background work divides its time: it pauses for `pause` parts after it has worked for `work` parts.
struct WorkPauseRatio {
    work: u32,
    pause: u32,
    pause_max: Duration,
}

impl Class {
    const fn work_pause_ratio(self) -> WorkPauseRatio {
        match self {
            Class::Backlog => WorkPauseRatio { work: 1, pause: 1, pause_max: Duration::from_millis(1) },
            Class::CatchUp => WorkPauseRatio { work: 2, pause: 1, pause_max: Duration::from_millis(10) },
            Class::Compaction => WorkPauseRatio { work: 1, pause: 1, pause_max: Duration::MAX },
            Class::Upload => WorkPauseRatio { work: 1, pause: 2, pause_max: Duration::from_millis(20) },
            Class::Scrub | Class::Repair => WorkPauseRatio { work: 1, pause: 0, pause_max: Duration::ZERO },
        }
    }
}

const CYCLES_MAX: usize = storage::journal::ENTRIES_IN_FLIGHT_MAX;
/// Flush cycles overlap only if they take longer than this. Overlapping faster ones costs up to a tenth of the rate.
const CYCLE_SLOW: Duration = Duration::from_millis(1);
/// A flush cycle waits for produce requests for a third of the last cycle's time, but at most this long.
const CYCLE_DELAY_MAX: Duration = Duration::from_millis(1);
/// The disk counts as having producers for this long after a flush cycle.
const PRODUCERS_RECENT: Duration = Duration::from_millis(250);
/// The shortest time slice of [`Class::Backlog`].
const SLICE_MIN: Duration = Duration::from_micros(100);
/// The longest wait of [`Class::Backlog`] for a flush cycle.
pub(super) const BACKLOG_PAUSE_MAX: Duration = Class::Backlog.work_pause_ratio().pause_max;
/// While there are producers, a response with backlog is sent in pieces of this size.
const RESPONSE_PIECE_BYTES: usize = 128 << 10;
/// Maximum number of chunks in flight to a follower that catches up. This many fill the largest window of a stream.
const CATCH_UP_CHUNKS_MAX: usize = limits::REPLICA_WINDOW_BYTES_MAX / limits::REPLICA_READ_BYTES;

/// A piece of background work that has just ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Step {
    pub(crate) time: Duration,
    pub(crate) bytes: usize,
    /// Only the operator's limit applies, not the share.
    pub(crate) is_urgent: bool,
}

impl Step {
    /// The pause that must follow this step, under the operator's limit.
    pub(super) fn pause(self, class: Class, bytes_per_second: f64) -> Duration {
        let WorkPauseRatio { work, pause, pause_max } = class.work_pause_ratio();
        let by_share = if self.is_urgent { Duration::ZERO } else { (self.time * pause / work).min(pause_max) };
        by_share.max(time_for(self.bytes as f64, bytes_per_second).saturating_sub(self.time))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCycle {
    Now,
    /// At this time, or when the oldest cycle ends.
    At(Monotonic),
    AfterOldest,
}

#[derive(Default)]
pub(super) struct Pacer {
    /// When each flush cycle in flight began, the oldest first.
    in_flight: VecDeque<Monotonic>,
    last_end: Option<Monotonic>,
    /// How long the last two cycles took.
    times: (Duration, Duration),
    /// Whether all cycles must end before another begins.
    is_draining: bool,
    /// Number of produce requests that the last cycle has answered, less those that have arrived since.
    expected: usize,
    /// The next cycle waits for the expected requests until then.
    delay_end: Option<Monotonic>,
    /// When the current time slice of [`Class::Backlog`] ends.
    slice_end: Option<Monotonic>,
}

impl Pacer {
    pub(super) fn on_cycle_begun(&mut self, now: Monotonic) {
        self.in_flight.push_back(now);
        self.is_draining = false;
    }

    /// Makes the next cycle wait until none is in flight.
    pub(super) fn drain(&mut self) {
        self.is_draining = true;
    }

    /// The oldest cycle has ended, and has answered this many produce requests.
    pub(super) fn on_cycle_ended(&mut self, now: Monotonic, answered: usize) {
        let time = now.since(self.in_flight.pop_front().expect("a cycle is in flight"));
        self.last_end = Some(now);
        self.times = (self.times.1, time);
        self.expected = if self.is_draining { 0 } else { answered };
        self.delay_end = Some(now.after((time / 3).min(CYCLE_DELAY_MAX)));
    }

    /// Returns whether this was the last request that the next cycle waits for.
    pub(super) fn on_produce(&mut self) -> bool {
        let is_last = self.expected == 1;
        self.expected = self.expected.saturating_sub(1);
        is_last
    }

    pub(super) fn expects_produces(&self) -> bool {
        self.expected > 0
    }

    /// Until when the next cycle waits for the requests that it expects.
    pub(super) fn take_delay_end(&mut self) -> Option<Monotonic> {
        self.delay_end.take()
    }

    /// When each cycle in flight began, the oldest first.
    pub(super) fn in_flight(&self) -> &VecDeque<Monotonic> {
        &self.in_flight
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// The starts of overlapping cycles are spread evenly over the time that a cycle usually takes.
    pub(super) fn next_cycle(&self, now: Monotonic) -> NextCycle {
        let Some(newest) = self.in_flight.back() else { return NextCycle::Now };
        if self.is_draining || self.in_flight.len() >= CYCLES_MAX {
            return NextCycle::AfterOldest;
        }
        // A single slow cycle says little about the disk: it may have waited behind a write-back.
        let usual = self.times.0.min(self.times.1);
        let due = newest.after(if usual < CYCLE_SLOW { CYCLE_SLOW } else { usual / CYCLES_MAX as u32 });
        if now < due { NextCycle::At(due) } else { NextCycle::Now }
    }

    /// Have records been flushed recently, for a leader or for a follower? If not, readers never pause.
    pub(super) fn has_producers(&self, now: Monotonic) -> bool {
        !self.in_flight.is_empty() || self.last_end.is_some_and(|end| end > now.before(PRODUCERS_RECENT))
    }

    pub(super) fn is_in_slice(&self, now: Monotonic) -> bool {
        self.slice_end.is_some_and(|end| now < end)
    }

    /// Background work has given way for the time `paused`, which earns it the next slice.
    pub(super) fn open_slice(&mut self, now: Monotonic, paused: Duration) {
        let WorkPauseRatio { work, pause, pause_max } = Class::Backlog.work_pause_ratio();
        self.slice_end = Some(now.after((paused.min(pause_max) * work / pause).max(SLICE_MIN)));
    }

    /// How much of a response with backlog is sent before the sender gives way.
    pub(super) fn response_piece_bytes(&self, now: Monotonic) -> usize {
        if self.has_producers(now) { RESPONSE_PIECE_BYTES } else { usize::MAX }
    }

    /// How many chunks may be in flight to a follower that catches up, if there were `chunks` so far. As few as it
    /// needs, because new records of other partitions wait behind them, in the stream and in its flush cycle.
    pub(super) fn catch_up_chunks(&self, now: Monotonic, chunks: usize, is_urgent: bool) -> usize {
        if is_urgent || !self.has_producers(now) { 2 * chunks } else { chunks - 1 }.clamp(1, CATCH_UP_CHUNKS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(ms: u32) -> Monotonic {
        Monotonic(0).after(ms * MS)
    }

    #[test]
    fn a_step_pauses_for_its_share_or_for_the_operators_limit() {
        let step = Step { time: 8 * MS, bytes: 1_000, is_urgent: false };
        assert_eq!([step.pause(Class::CatchUp, f64::MAX), step.pause(Class::Compaction, f64::MAX)], [4 * MS, 8 * MS]);
        let long = Step { time: 500 * MS, ..step };
        assert_eq!(
            [long.pause(Class::CatchUp, f64::MAX), long.pause(Class::Compaction, f64::MAX)],
            [10 * MS, 500 * MS]
        );
        let urgent = Step { is_urgent: true, ..step };
        assert_eq!(urgent.pause(Class::CatchUp, f64::MAX), Duration::ZERO);
        assert_eq!(urgent.pause(Class::CatchUp, 1_000.0), 992 * MS);
        assert!(step.pause(Class::Scrub, 0.0) > u32::MAX * MS);
    }

    #[test]
    fn background_work_is_held_back_only_while_there_are_producers() {
        let mut pacer = Pacer::default();
        pacer.on_cycle_begun(at(1_000));
        pacer.on_cycle_ended(at(1_001), 0);
        let held_back = |now| (pacer.catch_up_chunks(now, 4, false), pacer.response_piece_bytes(now));
        assert_eq!(held_back(at(1_250)), (3, RESPONSE_PIECE_BYTES));
        assert_eq!(held_back(at(1_251)), (8, usize::MAX));
        assert_eq!(pacer.catch_up_chunks(at(1_250), 4, true), 8, "producers wait for this follower");
    }

    #[test]
    fn slow_cycles_overlap_evenly_up_to_the_limit() {
        let mut pacer = Pacer::default();
        for begin in [0, 8] {
            pacer.on_cycle_begun(at(begin));
            pacer.on_cycle_ended(at(begin + 8), 0);
        }
        for begin in [16, 18, 20] {
            pacer.on_cycle_begun(at(begin));
            assert_eq!(pacer.next_cycle(at(begin)), NextCycle::At(at(begin + 2)));
            assert_eq!(pacer.next_cycle(at(begin + 2)), NextCycle::Now);
        }
        pacer.on_cycle_begun(at(22));
        assert_eq!(pacer.next_cycle(at(100)), NextCycle::AfterOldest);
    }
}
