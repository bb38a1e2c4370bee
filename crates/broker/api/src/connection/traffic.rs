//! Measures which of a shard's connections are heavy, so that `moves` can spread them over the shards. Pure.
//!
//! A connection's *traffic* is the bytes that it receives and sends in a second, plus a fixed weight for each request.
//! *Why* not its processor time: reading that clock is a system call, which each request would have to pay twice.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use model::Monotonic;

/// A request takes about as much processor time as this many bytes.
const REQUEST_WEIGHT_BYTES: usize = 8 << 10;
/// The least traffic of a heavy connection, which takes about a hundredth of a core. Lighter ones are many before they
/// matter, and the acceptor spreads them well enough by their number.
pub(super) const HEAVY_TRAFFIC_MIN: usize = 16 << 20;
/// A connection reports its traffic only when it has a request, so one that has fallen silent expires after this time.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// Counts the traffic of one connection.
pub(super) struct TrafficMeter {
    bytes: Cell<usize>,
    since: Cell<Monotonic>,
}

impl TrafficMeter {
    pub(super) fn new(now: Monotonic) -> TrafficMeter {
        TrafficMeter { bytes: Cell::new(0), since: Cell::new(now) }
    }

    pub(super) fn on_request(&self, bytes: usize) {
        self.bytes.update(|sum| sum + bytes + REQUEST_WEIGHT_BYTES);
    }

    pub(super) fn on_responses(&self, bytes: usize) {
        self.bytes.update(|sum| sum + bytes);
    }

    /// The traffic since the last result, once `period` has passed.
    pub(super) fn take_after(&self, period: Duration, now: Monotonic) -> Option<usize> {
        let time = Some(now.since(self.since.get())).filter(|time| *time >= period)?;
        self.since.set(now);
        Some((self.bytes.take() as f64 / time.as_secs_f64()) as usize)
    }
}

/// The traffic of a shard's heavy connections, and the time of its report, by the keys of the connections.
#[derive(Default)]
pub(super) struct HeavyConnections(RefCell<BTreeMap<usize, (usize, Monotonic)>>);

impl HeavyConnections {
    /// `traffic` is 0 for a connection that is light, or has ended.
    pub(super) fn report(&self, key: usize, traffic: usize, now: Monotonic) {
        match traffic {
            0 => self.0.borrow_mut().remove(&key),
            _ => self.0.borrow_mut().insert(key, (traffic, now)),
        };
    }

    pub(super) fn traffic(&self, now: Monotonic) -> usize {
        let all = &mut *self.0.borrow_mut();
        all.retain(|_, (_, reported)| now.since(*reported) < REPORT_LIFETIME);
        all.values().map(|(traffic, _)| traffic).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn traffic_counts_both_directions_and_the_requests() {
        let (meter, at) = (TrafficMeter::new(Monotonic(0)), |time| Monotonic(0).after(time));
        meter.on_request(1_000);
        meter.on_responses(3_000);
        assert_eq!(meter.take_after(SECOND, at(SECOND / 2)), None);
        assert_eq!(meter.take_after(SECOND, at(2 * SECOND)), Some((4_000 + REQUEST_WEIGHT_BYTES) / 2));
        assert_eq!(meter.take_after(SECOND, at(3 * SECOND)), Some(0));
    }

    #[test]
    fn a_connection_counts_until_it_ends_or_falls_silent() {
        let (heavy, at) = (HeavyConnections::default(), |seconds: u32| Monotonic(0).after(seconds * SECOND));
        [(1, 100), (2, 20), (3, 3)].into_iter().for_each(|(key, traffic)| heavy.report(key, traffic, at(0)));
        heavy.report(1, 0, at(1));
        heavy.report(2, 30, at(1));
        assert_eq!([2, 3, 4].map(|seconds| heavy.traffic(at(seconds))), [33, 30, 0]);
    }
}
