//! The clock of a run: nanoseconds since its first use in this process.
//!
//! Invariants: it never goes back (CLOCK_MONOTONIC); all threads share one origin, so their times can be compared.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Now, in nanoseconds since the origin.
pub(crate) fn now_ns() -> u64 {
    nanoseconds(ORIGIN.get_or_init(Instant::now).elapsed())
}

pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Wall clock for record timestamps: milliseconds since 1970.
pub(crate) fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// Formats a time as `2031-05-17 09:30 UTC`.
pub(crate) fn utc(unix_ms: i64) -> String {
    chrono::DateTime::from_timestamp_millis(unix_ms).unwrap_or_default().format("%Y-%m-%d %H:%M UTC").to_string()
}
