//! The window of a replication stream, as its leader sees it: how many bytes may be sent and not yet acknowledged. Pure.
//!
//! ```text
//! leader                           follower (`window_pool`)
//!    ── need: bytes ─────────────►    at once if it has grown, and each second while it lasts
//!    ◄─ grant: number, bytes ─────    replaces the window
//!    ── obeyed: number ──────────►    the bytes in flight fit that grant
//! ```
//!
//! *Invariants*: a stream without bytes in flight may always send, so that even an empty window only slows it down.
//! Committed records leave a part of the window to new ones, because the follower writes them as background work.
//! Quiet partitions pass a full window. Their bytes have a small allowance of their own, and take no room from the others.

use std::ops::{AddAssign, SubAssign};

use model::Monotonic;
use model::replication::WindowGrant;

/// A stream asks for this many times its bytes in flight, so that a rising rate seldom has to wait for a grant.
const HEADROOM_FACTOR: usize = 4;

/// Bytes that are sent, and not yet acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InFlight {
    pub(crate) bytes: usize,
    /// The part of `bytes` that was committed before it was sent.
    copy_bytes: usize,
    /// The part of `bytes` that has passed the full window.
    passing_bytes: usize,
}

impl InFlight {
    pub(crate) fn new(bytes: usize, is_copy: bool) -> InFlight {
        InFlight { bytes, copy_bytes: if is_copy { bytes } else { 0 }, passing_bytes: 0 }
    }

    pub(crate) fn passing(bytes: usize) -> InFlight {
        InFlight { bytes, copy_bytes: 0, passing_bytes: bytes }
    }

    /// Whether a partition may pass the full window, if it has this many bytes in flight or unsent. It must leave half of
    /// the allowance's rest, so that a flood over many partitions does not shut out quieter ones.
    pub(crate) fn lets_pass(self, partition_bytes: usize) -> bool {
        self.passing_bytes + 2 * partition_bytes <= limits::REPLICA_PASSING_BYTES
    }

    fn window_bytes(self) -> usize {
        self.bytes - self.passing_bytes
    }
}

impl AddAssign for InFlight {
    fn add_assign(&mut self, more: InFlight) {
        self.bytes += more.bytes;
        self.copy_bytes += more.copy_bytes;
        self.passing_bytes += more.passing_bytes;
    }
}

impl SubAssign for InFlight {
    fn sub_assign(&mut self, less: InFlight) {
        self.bytes -= less.bytes;
        self.copy_bytes -= less.copy_bytes;
        self.passing_bytes -= less.passing_bytes;
    }
}

/// It is empty until the first grant.
#[derive(Default)]
pub(crate) struct SendWindow {
    bytes: usize,
    /// The latest grant, until the follower is told that it is obeyed.
    unconfirmed_grant: Option<u32>,
    /// The most bytes in flight since the last periodic report.
    peak_bytes: usize,
    reported_need_bytes: usize,
    next_report: Monotonic,
}

impl SendWindow {
    pub(crate) fn granted_bytes(&self) -> usize {
        self.bytes
    }

    /// How many more bytes the stream may send. The last batch may exceed them. If that batch is a copy, it takes no room
    /// from new records.
    pub(crate) fn room(&self, in_flight: InFlight) -> usize {
        debug_assert!(in_flight.copy_bytes <= in_flight.bytes, "copies are a part of the bytes in flight");
        let excess_bytes = in_flight.copy_bytes.saturating_sub(self.copy_bytes_max());
        self.bytes.max(1).saturating_sub(in_flight.window_bytes() - excess_bytes)
    }

    /// As [`Self::room`], for records that are committed already.
    pub(crate) fn copy_room(&self, in_flight: InFlight) -> usize {
        self.room(in_flight).min(self.copy_bytes_max().saturating_sub(in_flight.copy_bytes))
    }

    /// More than one partition gets, so that one which the follower ignores does not stop the other copies.
    fn copy_bytes_max(&self) -> usize {
        (self.bytes - self.bytes / 16).max(1)
    }

    /// As [`Self::room`], for one partition. It leaves an eighth of the window to the others, because a follower may
    /// ignore a partition for seconds.
    pub(crate) fn partition_room(&self, in_flight_bytes: usize) -> usize {
        self.bytes.max(1).saturating_sub(in_flight_bytes + self.bytes / 8)
    }

    pub(crate) fn on_grant(&mut self, grant: WindowGrant) {
        self.bytes = (grant.bytes as usize).min(limits::REPLICA_WINDOW_BYTES_MAX);
        self.unconfirmed_grant = Some(grant.number);
    }

    /// Whether the follower must be told now that its latest grant is obeyed.
    pub(crate) fn has_obeyed(&self, in_flight: InFlight) -> bool {
        self.unconfirmed_grant.is_some() && in_flight.window_bytes() <= self.bytes
    }

    /// The number of the grant that the follower must be told is obeyed now.
    pub(crate) fn take_obeyed(&mut self, in_flight: InFlight) -> Option<u32> {
        if self.has_obeyed(in_flight) { self.unconfirmed_grant.take() } else { None }
    }

    /// Called when batches are sent. Returns the need that the follower must be told of. Needs are powers of two, so
    /// that a steady load causes no new grants.
    pub(crate) fn on_sent(&mut self, in_flight_bytes: usize, now: Monotonic) -> Option<usize> {
        self.peak_bytes = self.peak_bytes.max(in_flight_bytes);
        // The bytes in flight do not show how much a stream needs that its window holds back.
        let need_bytes = match self.peak_bytes > self.bytes / 2 {
            true => limits::REPLICA_WINDOW_BYTES_MAX,
            false => (HEADROOM_FACTOR * self.peak_bytes).next_power_of_two().min(limits::REPLICA_WINDOW_BYTES_MAX),
        };
        if now >= self.next_report {
            (self.next_report, self.peak_bytes) = (now.after(limits::REPLICA_NEED_INTERVAL), in_flight_bytes);
        } else if need_bytes <= self.reported_need_bytes {
            return None;
        }
        self.reported_need_bytes = need_bytes;
        let matters = need_bytes >= self.bytes.min(limits::REPLICA_SMALL_WINDOW_BYTES);
        matters.then_some(need_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MIB: usize = 1 << 20;

    fn granted(bytes: usize) -> SendWindow {
        let mut window = SendWindow::default();
        window.on_grant(WindowGrant { number: 1, bytes: bytes as u32 });
        window
    }

    fn new(bytes: usize) -> InFlight {
        InFlight::new(bytes, false)
    }

    #[test]
    fn copies_leave_room_for_new_records_even_after_a_large_batch() {
        let (window, copies) = (granted(MIB), |bytes| InFlight::new(bytes, true));
        let rooms = |in_flight| [window.copy_room(in_flight), window.room(in_flight)];
        assert_eq!(rooms(copies(MIB / 2)), [7 * MIB / 16, MIB / 2]);
        assert_eq!(rooms(copies(2 * MIB)), [0, MIB / 16]);
        assert_eq!(rooms(new(MIB)), [0, 0]);
    }

    #[test]
    fn passing_bytes_take_no_room_and_always_leave_some_allowance_to_quieter_partitions() {
        let (mut window, mut in_flight) = (granted(MIB), new(MIB - 1));
        while in_flight.lets_pass(16 << 10) {
            in_flight += InFlight::passing(16 << 10);
        }
        assert_eq!(in_flight.passing_bytes, 48 << 10);
        assert!(in_flight.lets_pass(8 << 10));
        assert_eq!((window.room(in_flight), window.take_obeyed(in_flight)), (1, Some(1)));
    }

    #[test]
    fn an_empty_window_lets_one_batch_pass_at_a_time() {
        let window = granted(0);
        assert_eq!([window.room(new(0)), window.partition_room(0), window.room(new(100))], [1, 1, 0]);
    }

    #[test]
    fn one_partition_leaves_room_for_the_others() {
        let window = granted(16 * MIB);
        assert_eq!([window.partition_room(14 * MIB), window.room(new(14 * MIB))], [0, 2 * MIB]);
    }

    #[test]
    fn a_grant_is_obeyed_only_when_the_bytes_in_flight_fit() {
        let mut window = granted(MIB);
        assert_eq!([2 * MIB, MIB, MIB].map(|bytes| window.take_obeyed(new(bytes))), [None, Some(1), None]);
    }

    #[test]
    fn a_need_is_reported_when_it_grows_and_while_it_lasts() {
        let mut window = granted(4 * MIB);
        let mut sent = |bytes, ms| window.on_sent(bytes, Monotonic(0).after(Duration::from_millis(ms)));
        assert_eq!(sent(5_000, 0), None, "small batches cause no reports");
        assert_eq!([sent(MIB, 1), sent(MIB, 2), sent(3 * MIB, 3)], [Some(4 * MIB), None, Some(16 * MIB)]);
        assert_eq!([sent(MIB, 1_000), sent(MIB, 1_500), sent(0, 2_000)], [Some(16 * MIB), None, Some(4 * MIB)]);
        assert_eq!(sent(5_000, 3_000), None);
    }
}
