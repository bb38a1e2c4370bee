//! Counts the open connections of each shard and against each limit, and says when the shards may be asked to make room
//! by closing connections that are slow to log in.
//!
//! *Why* there is a pause after the shards have found nothing to close: a listener accepts no other client while it
//! asks them. Each limit has its own pause, so that addresses which keep reconnecting do not keep others from getting
//! room. The pause grows with the age of the limit's newest connection, because an old connection has almost surely
//! finished its login.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use mesh::message::MakeRoom;
use model::Monotonic;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause before the shards are asked for room again is the age of the newest connection, divided by this number.
const PAUSE_DIVISOR: u32 = 4;

/// The shard, the listener and the client address for which a connection is counted.
#[derive(Clone, Copy)]
pub(super) struct ConnectionScope {
    pub(super) shard: usize,
    pub(super) listener: usize,
    pub(super) ip: IpAddr,
}

impl ConnectionScope {
    fn limits(self) -> [MakeRoom; 3] {
        [MakeRoom::InBroker, MakeRoom::AtListener(self.listener), MakeRoom::ForAddress(self.ip)]
    }
}

pub(super) struct OpenConnections {
    by_shard: Vec<usize>,
    /// The open connections under each limit. A limit without any connection has no entry.
    by_limit: BTreeMap<MakeRoom, LimitUsage>,
}

struct LimitUsage {
    count: usize,
    newest: Monotonic,
    paused_until: Monotonic,
}

impl OpenConnections {
    pub(super) fn new(shards: usize) -> OpenConnections {
        OpenConnections { by_shard: vec![0; shards], by_limit: BTreeMap::new() }
    }

    pub(super) fn by_shard(&self) -> &[usize] {
        &self.by_shard
    }

    pub(super) fn within(&self, limit: MakeRoom) -> usize {
        self.by_limit.get(&limit).map_or(0, |within| within.count)
    }

    pub(super) fn add(&mut self, scope: ConnectionScope, now: Monotonic) {
        self.by_shard[scope.shard] += 1;
        for limit in scope.limits() {
            let within = self.by_limit.entry(limit).or_insert(LimitUsage { count: 0, newest: now, paused_until: now });
            within.count += 1;
            within.newest = now;
            within.paused_until = within.paused_until.min(now.after(PAUSE_MIN));
        }
    }

    pub(super) fn remove(&mut self, scope: ConnectionScope) {
        self.by_shard[scope.shard] -= 1;
        for limit in scope.limits() {
            let within = self.by_limit.get_mut(&limit).expect("the connection was added");
            within.count -= 1;
            if within.count == 0 {
                self.by_limit.remove(&limit);
            }
        }
    }

    pub(super) fn may_ask_for_room(&self, limit: MakeRoom, now: Monotonic) -> bool {
        self.by_limit.get(&limit).is_some_and(|within| now >= within.paused_until)
    }

    pub(super) fn on_no_room(&mut self, limit: MakeRoom, now: Monotonic) {
        if let Some(within) = self.by_limit.get_mut(&limit) {
            let pause = now.since(within.newest) / PAUSE_DIVISOR;
            within.paused_until = now.after(pause.clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(host: u8) -> ConnectionScope {
        ConnectionScope { shard: 0, listener: 0, ip: [10, 0, 0, host].into() }
    }

    fn at_ms(ms: u64) -> Monotonic {
        Monotonic(0).after(Duration::from_millis(ms))
    }

    fn asks_in_vain(open: &mut OpenConnections, host: u8, now: Monotonic) -> bool {
        let limit = MakeRoom::ForAddress(scope(host).ip);
        let asks = open.may_ask_for_room(limit, now);
        if asks {
            open.on_no_room(limit, now);
        }
        asks
    }

    #[test]
    fn addresses_that_keep_reconnecting_cause_few_calls_and_hold_up_no_other_limit() {
        let mut open = OpenConnections::new(1);
        (0..=200).for_each(|host| open.add(scope(host), at_ms(0)));
        let mut calls = 0;
        for now in (60_000..70_000).step_by(10).map(at_ms) {
            calls += (0..200).filter(|host| asks_in_vain(&mut open, *host, now)).count();
            assert!(open.may_ask_for_room(MakeRoom::ForAddress(scope(200).ip), now));
            assert!(open.may_ask_for_room(MakeRoom::InBroker, now));
        }
        assert_eq!(calls, 200);
    }

    #[test]
    fn a_new_connection_shortens_the_pause_and_an_address_without_one_is_never_asked_about() {
        let mut open = OpenConnections::new(1);
        assert!(!asks_in_vain(&mut open, 1, at_ms(0)));
        open.add(scope(1), at_ms(0));
        assert!(asks_in_vain(&mut open, 1, at_ms(60_000)));
        open.add(scope(1), at_ms(61_000));
        let asked = [61_050, 61_100, 61_800, 61_950, 62_000].map(|ms| asks_in_vain(&mut open, 1, at_ms(ms)));
        assert_eq!(asked, [false, true, true, false, true]);
        open.remove(scope(1));
        open.remove(scope(1));
        assert!(open.by_limit.is_empty());
    }
}
