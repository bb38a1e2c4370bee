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

const EVICTION_PAUSE_MIN: Duration = Duration::from_millis(100);
const EVICTION_PAUSE_MAX: Duration = Duration::from_secs(10);
/// After the shards have found no connection to close under a limit, they are not asked again for a while. That pause
/// is the age of the limit's newest connection, divided by this number.
const AGE_TO_PAUSE_RATIO: u32 = 4;

/// The shard, the listener and the client address for which a connection is counted.
#[derive(Clone, Copy)]
pub(super) struct ConnectionScope {
    pub(super) shard: usize,
    pub(super) listener_index: usize,
    pub(super) ip: IpAddr,
}

impl ConnectionScope {
    fn applicable_limits(self) -> [MakeRoom; 3] {
        [MakeRoom::InBroker, MakeRoom::AtListener(self.listener_index), MakeRoom::ForAddress(self.ip)]
    }
}

pub(super) struct OpenConnections {
    counts_by_shard: Vec<usize>,
    /// The open connections under each limit. A limit without any connection has no entry.
    usage_by_limit: BTreeMap<MakeRoom, LimitUsage>,
}

struct LimitUsage {
    connections: usize,
    newest_accepted_at: Monotonic,
    eviction_paused_until: Monotonic,
}

impl OpenConnections {
    pub(super) fn new(shards: usize) -> OpenConnections {
        OpenConnections { counts_by_shard: vec![0; shards], usage_by_limit: BTreeMap::new() }
    }

    pub(super) fn counts_by_shard(&self) -> &[usize] {
        &self.counts_by_shard
    }

    pub(super) fn count_under(&self, limit: MakeRoom) -> usize {
        self.usage_by_limit.get(&limit).map_or(0, |usage| usage.connections)
    }

    pub(super) fn add(&mut self, scope: ConnectionScope, now: Monotonic) {
        self.counts_by_shard[scope.shard] += 1;
        for limit in scope.applicable_limits() {
            let usage = self.usage_by_limit.entry(limit).or_insert(LimitUsage {
                connections: 0,
                newest_accepted_at: now,
                eviction_paused_until: now,
            });
            usage.connections += 1;
            usage.newest_accepted_at = now;
            usage.eviction_paused_until = usage.eviction_paused_until.min(now.after(EVICTION_PAUSE_MIN));
        }
    }

    pub(super) fn remove(&mut self, scope: ConnectionScope) {
        self.counts_by_shard[scope.shard] -= 1;
        for limit in scope.applicable_limits() {
            let usage = self.usage_by_limit.get_mut(&limit).expect("the connection was added");
            usage.connections -= 1;
            if usage.connections == 0 {
                self.usage_by_limit.remove(&limit);
            }
        }
    }

    pub(super) fn may_request_eviction(&self, limit: MakeRoom, now: Monotonic) -> bool {
        self.usage_by_limit.get(&limit).is_some_and(|usage| now >= usage.eviction_paused_until)
    }

    pub(super) fn on_nothing_evicted(&mut self, limit: MakeRoom, now: Monotonic) {
        if let Some(usage) = self.usage_by_limit.get_mut(&limit) {
            let pause = now.since(usage.newest_accepted_at) / AGE_TO_PAUSE_RATIO;
            usage.eviction_paused_until = now.after(pause.clamp(EVICTION_PAUSE_MIN, EVICTION_PAUSE_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(host: u8) -> ConnectionScope {
        ConnectionScope { shard: 0, listener_index: 0, ip: [10, 0, 0, host].into() }
    }

    fn at_ms(ms: u64) -> Monotonic {
        Monotonic(0).after(Duration::from_millis(ms))
    }

    fn asks_in_vain(open: &mut OpenConnections, host: u8, now: Monotonic) -> bool {
        let limit = MakeRoom::ForAddress(scope(host).ip);
        let asks = open.may_request_eviction(limit, now);
        if asks {
            open.on_nothing_evicted(limit, now);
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
            assert!(open.may_request_eviction(MakeRoom::ForAddress(scope(200).ip), now));
            assert!(open.may_request_eviction(MakeRoom::InBroker, now));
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
        assert!(open.usage_by_limit.is_empty());
    }
}
