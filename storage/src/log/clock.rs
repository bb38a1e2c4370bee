//! The two clocks that a log uses, as two types.
//!
//! *Which core*: the log's.
//! *Invariants*: intervals within this process are differences of [`Moment`]s, which are not affected when the wall
//! clock is set. Ages that outlast a restart are differences of wall-clock times: plain `i64`, ms since the Unix epoch,
//! as in record batches.
//! *Not here*: reading either clock (the caller).

/// A point on a monotonic clock, in ms since an arbitrary start. It has no meaning in another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(i64);

impl Moment {
    pub(super) fn at(monotonic_ms: i64) -> Moment {
        Moment(monotonic_ms)
    }
    pub(super) fn after_ms(self, ms: i64) -> Moment {
        Moment(self.0.saturating_add(ms))
    }
    pub(super) fn ms_since(self, earlier: Moment) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The current time on both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// ms since an arbitrary start, on a monotonic clock.
    pub monotonic_ms: i64,
    /// ms since the Unix epoch.
    pub wall_ms: i64,
}
