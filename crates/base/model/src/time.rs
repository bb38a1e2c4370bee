//! Time as pure logic sees it: a number that the caller passes in.

use std::time::Duration;

/// A point in time, in ns since a fixed point; never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(pub u64);

impl Monotonic {
    /// Adds `time`, saturating on overflow.
    pub fn after(self, time: Duration) -> Monotonic {
        Monotonic(self.0.saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)))
    }
    /// Subtracts `time`, saturating at zero.
    pub fn before(self, time: Duration) -> Monotonic {
        Monotonic(self.0.saturating_sub(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)))
    }
    /// Time since `earlier`; zero if `earlier` is later than this point.
    pub fn since(self, earlier: Monotonic) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}
