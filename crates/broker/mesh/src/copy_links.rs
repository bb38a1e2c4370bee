//! Limits the chunks of copies that all shards of a leader have on the wire to one follower, so that a copy which fills the
//! link builds no queue in front of new records.
//!
//! *Which core*: all shards share one [`CopyLinks`].
//! *Invariants*: each chunk on the wire holds a [`Turn`], and streams get turns in the order in which they ask. A link gains
//! a turn for each chunk that arrives in time while none is free, and loses one for each chunk that is late. So a fast
//! link soon has as many turns as its streams can use.
//! *Not here*: which records need a turn, and when they have arrived (`shard::lead::send`).
//! *Why* not the follower's acks: they include the wait for its drive, which delays no new record.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use model::BrokerId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long chunks may wait in the link's queue.
const QUEUE_TIME: Duration = Duration::from_millis(4);
/// A connection that was idle needs this many round trips for a chunk, because TCP starts slowly.
const ROUND_TRIPS_PER_CHUNK: u32 = 5;

#[derive(Default)]
pub struct CopyLinks(Mutex<BTreeMap<BrokerId, Weak<CopyLink>>>);

/// The way to one follower's broker. It lives as long as a stream to that broker does.
pub struct CopyLink {
    free_turns: Arc<Semaphore>,
    state: Mutex<State>,
}

struct State {
    turns: usize,
    /// The shortest that any stream has measured, which includes no queue.
    round_trip: Duration,
}

/// Dropping a turn gives it back, and leaves the number of turns as it is.
pub struct Turn(OwnedSemaphorePermit);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many chunks travel on a path with this round trip, without waiting anywhere.
pub fn travelling_chunks(round_trip: Duration) -> usize {
    round_trip.div_duration_f32(limits::ROUND_TRIP_PER_CHUNK) as usize
}

impl CopyLinks {
    /// The link for a new stream, which has measured `round_trip`.
    pub fn to(&self, follower: BrokerId, round_trip: Duration) -> Arc<CopyLink> {
        let links = &mut *lock(&self.0);
        links.retain(|_, link| link.strong_count() > 0);
        links.get(&follower).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turns = 1 + travelling_chunks(round_trip);
            let state = Mutex::new(State { turns, round_trip });
            let link = Arc::new(CopyLink { free_turns: Arc::new(Semaphore::new(turns)), state });
            links.insert(follower, Arc::downgrade(&link));
            link
        })
    }
}

impl CopyLink {
    pub async fn turn(self: Arc<Self>) -> Turn {
        Turn(self.free_turns.clone().acquire_owned().await.expect("the semaphore is never closed"))
    }

    /// The time after which a chunk on the wire is late. `round_trip` is the caller's latest measurement.
    pub fn time_allowed(&self, round_trip: Duration) -> Duration {
        let state = &mut *lock(&self.state);
        state.round_trip = state.round_trip.min(round_trip);
        QUEUE_TIME + ROUND_TRIPS_PER_CHUNK * state.round_trip
    }

    pub fn end_turn(&self, Turn(permit): Turn, was_late: bool) {
        let state = &mut *lock(&self.state);
        if was_late && state.turns > 1 + travelling_chunks(state.round_trip) {
            state.turns -= 1;
            permit.forget();
        } else if !was_late && self.free_turns.available_permits() == 0 {
            state.turns += 1;
            self.free_turns.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Sends as many chunks at once as the link allows, and returns their number.
    fn round(link: &Arc<CopyLink>, are_late: bool) -> usize {
        let turns = Vec::from_iter(std::iter::from_fn(|| link.clone().turn().now_or_never()));
        let count = turns.len();
        turns.into_iter().for_each(|turn| link.end_turn(turn, are_late));
        count
    }

    #[test]
    fn turns_grow_while_chunks_are_in_time_and_fall_to_what_the_distance_needs() {
        let links = CopyLinks::default();
        let (near, far) = (links.to(BrokerId(2), Duration::ZERO), links.to(BrokerId(3), Duration::from_millis(21)));
        assert_eq!([false, false, true, true].map(|are_late| round(&near, are_late)), [1, 2, 3, 1]);
        assert_eq!([false, true, true].map(|are_late| round(&far, are_late)), [11, 12, 11]);
    }

    #[test]
    fn a_stream_that_connects_behind_a_queue_does_not_take_it_for_distance() {
        let (links, queued) = (CopyLinks::default(), Duration::from_millis(40));
        let (_first, second) = (links.to(BrokerId(2), Duration::ZERO), links.to(BrokerId(2), queued));
        assert_eq!((second.time_allowed(queued), round(&second, true)), (QUEUE_TIME, 1));
    }
}
