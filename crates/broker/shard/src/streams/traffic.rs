//! Tells whether records get through a stream to a follower.
//!
//! *Not here*: what follows if they do not (`lead::stalls`).

use std::cell::Cell;

/// A stream that has carried this much takes packets of any size.
const PROVEN_BYTES: u64 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// The follower has not asked for any partition.
    Unused,
    /// Records were in flight at the previous look, and none has been acknowledged since.
    Stuck,
    /// Records are in flight, at most small ones have got through so far, and earlier ones are still awaited.
    Unproven,
    Moving,
}

#[derive(Default)]
pub(crate) struct Traffic {
    is_used: Cell<bool>,
    acked_bytes: Cell<u64>,
    has_moved: Cell<bool>,
    /// `acked_bytes` at the previous look, if records were in flight then.
    awaited_after: Cell<Option<u64>>,
    /// At this value of `acked_bytes`, all records have arrived that were in flight at some earlier look.
    awaited_until: Cell<Option<u64>>,
}

impl Traffic {
    pub(crate) fn on_session_request(&self) {
        self.is_used.set(true);
    }

    pub(crate) fn on_acked(&self, bytes: usize) {
        self.acked_bytes.update(|sum| sum + bytes as u64);
        self.has_moved.update(|has_moved| has_moved || bytes > 0);
    }

    /// Whether records were acknowledged since the previous call.
    pub(crate) fn take_has_moved(&self) -> bool {
        self.has_moved.take()
    }

    pub(crate) fn look(&self, in_flight_bytes: usize) -> Flow {
        let (acked_bytes, has_in_flight) = (self.acked_bytes.get(), in_flight_bytes > 0);
        let awaited_after = self.awaited_after.replace(has_in_flight.then_some(acked_bytes));
        let has_delivered = self.awaited_until.get().is_some_and(|bytes| acked_bytes >= bytes);
        let awaited_until = self.awaited_until.get().filter(|_| !has_delivered);
        self.awaited_until.set(has_in_flight.then(|| awaited_until.unwrap_or(acked_bytes + in_flight_bytes as u64)));
        match has_in_flight {
            _ if !self.is_used.get() => Flow::Unused,
            true if awaited_after == Some(acked_bytes) => Flow::Stuck,
            true if acked_bytes < PROVEN_BYTES && !has_delivered => Flow::Unproven,
            true | false => Flow::Moving,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_stuck_only_while_nothing_in_flight_is_acknowledged() {
        let traffic = Traffic::default();
        assert_eq!(traffic.look(0), Flow::Unused);
        traffic.on_session_request();
        assert_eq!([0, 9_000, 9_000].map(|bytes| traffic.look(bytes)), [Flow::Moving, Flow::Unproven, Flow::Stuck]);
        traffic.on_acked(100);
        assert_eq!(traffic.look(8_900), Flow::Unproven);
        traffic.on_acked(1 << 20);
        assert_eq!([1, 1, 0].map(|bytes| traffic.look(bytes)), [Flow::Moving, Flow::Stuck, Flow::Moving]);
    }

    #[test]
    fn a_long_link_that_always_has_small_records_in_flight_is_moving() {
        let traffic = Traffic::default();
        traffic.on_session_request();
        assert_eq!(traffic.look(300), Flow::Unproven);
        traffic.on_acked(300);
        assert_eq!(traffic.look(300), Flow::Moving);
    }
}
