//! Tells whether a drive is *crowded*, and what it is then short of: bytes or operations. Pure: callers pass the time in.
//!
//! A drive is crowded while floods wait for it, or flush cycles take too long. Its rate then is all that it can do with
//! the writes that it gets. A *probe* finds its bandwidth, from the time by which one large write takes longer than a
//! small one. If that is at least twice the rate, the drive is short of operations: writing small batches twice, through
//! the journal, then costs it less than writing each to its own file.
//!
//! *Why* a probe: a drive that limits bytes and one that limits operations look alike under one steady load. Trying the
//! journal instead would show its cost only seconds later, with the write-backs.
//! *Why* two sizes: the drive's latency and its flush cancel out, so a distant drive does not pass for a narrow one.

use std::time::Duration;

use model::Monotonic;

use super::work::PIECE_BYTES;

/// A drive stays crowded for this long after the last sign. That spans the gaps between groups.
const CROWDED_FOR: Duration = Duration::from_millis(250);
/// The rate of a crowded drive is measured over this time.
const PERIOD: Duration = Duration::from_millis(500);
/// A drive's bandwidth may fall, as when a cloud's volume has used up its credit. The probes take 1 % of a crowded drive.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A verdict counts for this long. After it has lapsed, the drive may be crowded for one period.
const KNOWN_FOR: Duration = Duration::from_secs(300);
/// A probe has the bytes of this much of the crowded drive's time, so that the jitter of its writes counts little.
const PROBE_TIME: Duration = Duration::from_millis(50);
const PROBE_BYTES_MAX: usize = 8 << 20;

/// What a drive has run out of when it was last crowded for long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shortage {
    #[default]
    Bytes,
    Operations,
}

#[derive(Default)]
pub(super) struct Crowding {
    crowded_until: Monotonic,
    is_flood_held: bool,
    /// The verdict, and until when it counts.
    shortage: (Shortage, Monotonic),
    /// When the current period began, and the drive's count of bytes then.
    period: (Monotonic, usize),
    /// The bytes per second of the last whole period.
    crowded_rate: f64,
    /// The bytes per second that the last probe has found.
    bandwidth: f64,
    next_probe: Monotonic,
    due_probe_bytes: Option<usize>,
}

impl Crowding {
    pub(super) fn crowded_until(&self) -> Monotonic {
        self.crowded_until
    }

    pub(super) fn shortage(&self) -> (Shortage, Monotonic) {
        self.shortage
    }

    /// Notes whether a flood waits from now on. A drive is crowded throughout such a wait, however long its groups take.
    pub(super) fn on_admission(&mut self, now: Monotonic, is_flood_held: bool) {
        if std::mem::replace(&mut self.is_flood_held, is_flood_held) {
            self.crowded_until = self.crowded_until.max(now.after(Duration::from_millis(1)));
        }
    }

    /// The drive has shown that it is crowded. It has transferred `total_bytes` so far.
    pub(super) fn on_crowded(&mut self, now: Monotonic, total_bytes: usize) {
        let (begun, bytes_before) = self.period;
        if std::mem::replace(&mut self.crowded_until, now.after(CROWDED_FOR)) <= now {
            self.period = (now, total_bytes);
        } else if now.since(begun) >= PERIOD {
            self.period = (now, total_bytes);
            self.crowded_rate = (total_bytes - bytes_before) as f64 / now.since(begun).as_secs_f64();
            if now >= self.next_probe {
                let bytes = (self.crowded_rate * PROBE_TIME.as_secs_f64()) as usize;
                self.due_probe_bytes = Some(bytes.next_multiple_of(PIECE_BYTES).clamp(PIECE_BYTES, PROBE_BYTES_MAX));
                self.next_probe = now.after(PROBE_INTERVAL);
            }
            self.judge(now);
        }
    }

    pub(super) fn take_due_probe_bytes(&mut self) -> Option<usize> {
        self.due_probe_bytes.take()
    }

    /// A write of `bytes` has taken `extra_time` longer than a small one.
    pub(super) fn on_probed(&mut self, now: Monotonic, bytes: usize, extra_time: Duration) {
        self.bandwidth = bytes as f64 / extra_time.as_secs_f64();
        self.judge(now);
    }

    fn judge(&mut self, now: Monotonic) {
        let is_short_of_operations = self.bandwidth > 2.0 * self.crowded_rate;
        self.shortage =
            (if is_short_of_operations { Shortage::Operations } else { Shortage::Bytes }, now.after(KNOWN_FOR));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Keeps the drive crowded for a second, at this many bytes in each millisecond. Returns the time afterwards.
    fn crowd(crowding: &mut Crowding, from_seconds: u32, bytes_per_ms: usize) -> Monotonic {
        let at = |ms: u32| Monotonic(0).after((1_000 * from_seconds + ms) * MS);
        (0..1_000).step_by(10).for_each(|ms| crowding.on_crowded(at(ms), ms as usize * bytes_per_ms));
        at(1_000)
    }

    #[test]
    fn a_drive_is_short_of_operations_while_a_large_write_goes_twice_as_fast() {
        let crowding = &mut Crowding::default();
        let now = crowd(crowding, 1, 10_000);
        assert_eq!([crowding.take_due_probe_bytes(), crowding.take_due_probe_bytes()], [Some(512 << 10), None]);
        crowding.on_probed(now, 500_000, 5 * MS);
        assert_eq!(crowding.shortage(), (Shortage::Operations, now.after(KNOWN_FOR)));

        crowd(crowding, 3, 90_000);
        assert_eq!(crowding.shortage().0, Shortage::Bytes, "the journal has filled the drive with bytes");
        assert_eq!(crowding.take_due_probe_bytes(), None);
    }

    #[test]
    fn a_drive_that_has_become_narrow_is_probed_again_and_keeps_its_verdict_until_then() {
        let crowding = &mut Crowding::default();
        let now = crowd(crowding, 1, 10_000);
        let bytes = crowding.take_due_probe_bytes().unwrap();
        crowding.on_probed(now, bytes, Duration::ZERO);
        let now = crowd(crowding, 7, 10_000);
        assert_eq!((crowding.take_due_probe_bytes(), crowding.shortage().0), (Some(bytes), Shortage::Operations));
        crowding.on_probed(now, bytes, PROBE_TIME);
        assert_eq!(crowding.shortage().0, Shortage::Bytes);
    }

    #[test]
    fn short_bursts_cause_no_probe() {
        let crowding = &mut Crowding::default();
        (1..100).for_each(|burst| crowding.on_crowded(Monotonic(0).after(burst * 300 * MS), 0));
        assert_eq!(crowding.take_due_probe_bytes(), None);
    }
}
