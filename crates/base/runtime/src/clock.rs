//! The real clocks.

use std::cell::Cell;
use std::sync::LazyLock;

use model::Monotonic;
use rustix::time::{ClockId, clock_gettime};

const NS_PER_MS: u64 = 1_000_000;

fn read_ns(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    time.tv_sec.max(0) as u64 * 1_000 * NS_PER_MS + time.tv_nsec as u64
}

/// The time since the first call.
pub(super) fn now() -> Monotonic {
    static START_NS: LazyLock<u64> = LazyLock::new(|| read_ns(ClockId::Monotonic));
    let start_ns = *START_NS;
    Monotonic(read_ns(ClockId::Monotonic).saturating_sub(start_ns))
}

pub(super) fn wall_ms() -> i64 {
    (read_ns(ClockId::Realtime) / NS_PER_MS) as i64
}

/// Returns the wall clock in ms. This thread's previous reading is reused if the monotonic time `now` still lies within
/// the millisecond of that reading.
pub(super) fn cached_wall_ms(now: Monotonic) -> i64 {
    thread_local!(static LAST: Cell<(i64, Monotonic)> = const { Cell::new((0, Monotonic(0))) });
    if now >= LAST.get().1 {
        let wall_ns = read_ns(ClockId::Realtime);
        LAST.set(((wall_ns / NS_PER_MS) as i64, Monotonic(now.0 + NS_PER_MS - wall_ns % NS_PER_MS)));
    }
    LAST.get().0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_wall_time_is_never_outdated() {
        let end_ms = wall_ms() + 5;
        while wall_ms() < end_ms {
            assert!([wall_ms(), cached_wall_ms(now()), wall_ms()].is_sorted());
        }
    }
}
