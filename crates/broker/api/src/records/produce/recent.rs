//! What has become of a connection's last produce requests. A shard needs that to tell whether a batch may have overtaken
//! one that its producer will send again (`shard::replicas::produce::sequence`).
//!
//! *Why* requests are counted, and not timed: a quota or a memory budget may hold a request up for any time, although its
//! client has sent it directly behind a refused one.

use std::cell::{Cell, OnceCell};

use mesh::message::{Arrival, ConnectionId};
use model::Monotonic;

/// An idempotent producer has at most five requests in flight.
const EARLIER_IN_FLIGHT_MAX: usize = 4;

#[derive(Default)]
pub(crate) struct RecentProduces {
    connection: OnceCell<ConnectionId>,
    /// When the last request was received with a batch that was refused before any shard saw it.
    refused_at: Cell<Option<Monotonic>>,
    count: Cell<usize>,
    /// By their numbers, when the last requests were received; `None` once all batches of a request are stored.
    unstored: [Cell<Option<Monotonic>>; EARLIER_IN_FLIGHT_MAX],
}

/// The position of a request among its connection's produce requests.
#[derive(Clone, Copy)]
pub(super) struct RequestNumber(usize);

impl RecentProduces {
    /// What a shard must know about a request that has just been `received`.
    pub(super) fn arrival(&self, received: Monotonic) -> Arrival {
        let unstored_since = self.unstored.iter().filter_map(Cell::get).min();
        let connection = *self.connection.get_or_init(|| ConnectionId(received));
        Arrival { connection, received, unstored_since, refused_at: self.refused_at.get() }
    }

    pub(super) fn on_batch_refused(&self, received: Monotonic) {
        self.refused_at.set(Some(received));
    }

    pub(super) fn on_handed_over(&self, received: Monotonic) -> RequestNumber {
        let number = self.count.replace(self.count.get() + 1);
        self.unstored[number % EARLIER_IN_FLIGHT_MAX].set(Some(received));
        RequestNumber(number)
    }

    pub(super) fn on_stored(&self, RequestNumber(number): RequestNumber) {
        if self.count.get() - number <= EARLIER_IN_FLIGHT_MAX {
            self.unstored[number % EARLIER_IN_FLIGHT_MAX].set(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_until_it_is_stored_or_four_others_have_followed() {
        let recent = RecentProduces::default();
        let unstored_since = || recent.arrival(Monotonic(9)).unstored_since;
        recent.on_stored(recent.on_handed_over(Monotonic(0)));
        assert_eq!(unstored_since(), None);
        let numbers = [1, 2, 3, 4].map(|time| recent.on_handed_over(Monotonic(time)));
        assert_eq!(unstored_since(), Some(Monotonic(1)));
        recent.on_handed_over(Monotonic(5));
        assert_eq!(unstored_since(), Some(Monotonic(2)));
        numbers.into_iter().for_each(|number| recent.on_stored(number));
        assert_eq!(unstored_since(), Some(Monotonic(5)));
    }
}
