//! A quota holds for a whole broker, also against clients that ignore `throttle_time_ms`.
//!
//! Invariants: the tests assert only that work takes at least some time, which a busy machine cannot make false.

use std::time::{Duration, Instant};

use super::rig::{SASL, Secured};
use crate::support::access::Entity;
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::{FETCH_VERSION, PRODUCE_VERSION, Wire, batch, fetch_request, produce_request};

const PRODUCE: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";

/// A broker with two shards and the topic `t`. The burst of a quota is what its rate allows in one second.
fn start() -> Secured {
    let broker = Secured::new(SASL).with(&["quota.window.num=2"]).shards(2).started();
    assert_eq!(broker.login("admin").create_topic("t", 1, 1).error_code, 0);
    broker
}

/// Produces a record of this size, and returns `throttle_time_ms`.
fn produce(wire: &mut Wire, bytes: usize) -> i32 {
    let response = wire.ask(&produce_request("t", 0, 1, batch(&[&vec![7; bytes]])), PRODUCE_VERSION);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

/// Fetches until records arrive. Returns their size, and `throttle_time_ms`.
fn fetch(wire: &mut Wire, offset: i64, bytes_max: i32) -> (usize, i32) {
    eventually(LIMIT, "a batch is delivered", || {
        let response = wire.ask(&fetch_request("t", [0], offset, bytes_max), FETCH_VERSION);
        let bytes = response.responses.first()?.partitions[0].records.as_ref()?.len();
        (bytes > 0).then_some((bytes, response.throttle_time_ms))
    })
}

#[test]
fn the_first_matching_quota_says_who_shares_an_allowance() {
    let broker = start();
    let mut admin = broker.login("admin");
    let quotas: [(Entity, f64); 3] = [
        (&[("user", Some("alice")), ("client-id", Some("urgent"))], 1e9),
        (&[("user", Some("alice"))], 1000.0),
        (&[("client-id", None)], 1000.0),
    ];
    quotas.iter().for_each(|(entity, rate)| admin.set_quota(entity, PRODUCE, Some(*rate)));
    let connect = |user, client_id| {
        let mut wire = Wire::connect_as(&broker.bootstrap(), client_id).logged_in(user);
        wire.await_quota(quotas[2].0, PRODUCE, Some(1000.0));
        wire
    };
    // New connections go to the shard that has fewest, so these are on both.
    let mut others = ["a", "b", "c", "d"].map(|client_id| connect("alice", client_id));
    // This debt takes minutes to pay.
    assert!(produce(&mut connect("alice", "a"), 500_000) > 0);
    assert!(others.iter_mut().all(|wire| produce(wire, 1) > 0), "all connections of a user share an allowance");
    assert_eq!(produce(&mut connect("alice", "urgent"), 500_000), 0);

    assert!(produce(&mut connect("bob", "greedy"), 500_000) > 0);
    assert!(produce(&mut connect("admin", "greedy"), 1) > 0, "all users of a client id share an allowance");
    assert_eq!(produce(&mut connect("bob", "modest"), 1), 0, "a default gives each name its own allowance");

    admin.set_quota(quotas[1].0, PRODUCE, None);
    eventually(LIMIT, "the quota is lifted", || (produce(&mut connect("alice", "e"), 1) == 0).then_some(()));
}

#[test]
fn producers_and_consumers_are_held_to_their_rates_over_all_shards() {
    const RATE: usize = 200_000;
    const RECORD: usize = 10_000;
    /// For each of two connections. With an allowance for each shard they would take half a second.
    const RECORDS: usize = 3 * RATE / 2 / RECORD;
    /// Both move what the rate allows in three seconds. The first second is the burst; the last requests are free.
    const AT_LEAST: Duration = Duration::from_millis(1500);

    let broker = start();
    let mut admin = broker.login("admin");
    (0..RECORDS).for_each(|_| assert_eq!(produce(&mut admin, RECORD), 0));
    let with_acks = |wire: &mut Wire| (0..RECORDS).for_each(|_| _ = produce(wire, RECORD));
    let without_acks = |wire: &mut Wire| {
        let request = produce_request("t", 0, 0, batch(&[&[7; RECORD]]));
        (0..RECORDS).for_each(|_| _ = wire.send(&request, PRODUCE_VERSION));
        // The broker answers this only after it has read the requests before it.
        assert_eq!(wire.describe_code("t"), 0);
    };
    let consume = |wire: &mut Wire| {
        (0..).take(RECORDS).for_each(|offset| _ = fetch(wire, offset, 1));
    };
    type Work<'a> = &'a (dyn Fn(&mut Wire) + Sync);
    let clients: [(&str, &str, Work); 3] =
        [("acks-1", PRODUCE, &with_acks), ("acks-0", PRODUCE, &without_acks), ("consumer", CONSUME, &consume)];
    let pairs = clients.map(|(client_id, key, work)| {
        let (entity, rate) = ([("client-id", Some(client_id))], Some(RATE as f64));
        admin.set_quota(&entity, key, rate);
        let mut pair = [(); 2].map(|()| Wire::connect_as(&broker.bootstrap(), client_id).logged_in("alice"));
        pair.iter_mut().for_each(|wire| wire.await_quota(&entity, key, rate));
        (client_id, pair, work)
    });
    let since = Instant::now();
    std::thread::scope(|scope| {
        let running = pairs.map(|(client_id, pair, work)| {
            let timed = move |mut wire: Wire| {
                work(&mut wire);
                since.elapsed()
            };
            (client_id, pair.map(|wire| scope.spawn(move || timed(wire))))
        });
        for (client_id, pair) in running {
            let [first, second] = pair.map(|thread| thread.join().expect("its assertions hold"));
            assert!(first.max(second) > AT_LEAST, "{client_id}: {first:?} and {second:?}");
        }
    });
}

#[test]
fn a_fetch_is_capped_at_the_burst_but_gets_one_batch() {
    let broker = start();
    let mut admin = broker.login("admin");
    [20_000; 5].iter().for_each(|bytes| _ = produce(&mut admin, *bytes));
    for (user, rate, expected) in [("alice", 50_000.0, (2, false)), ("bob", 1000.0, (1, true))] {
        let mut wire = broker.login(user);
        wire.set_quota(&[("user", Some(user))], CONSUME, Some(rate));
        let (bytes, throttle_time_ms) = fetch(&mut wire, 0, 1 << 20);
        assert_eq!((bytes / 20_000, throttle_time_ms > 5000), expected, "{user}");
    }
}

#[test]
fn a_client_that_leaves_during_a_pause_frees_its_connection_and_loses_no_request() {
    let broker = start();
    let (mut admin, user) = (broker.login("admin"), [("user", Some("bob"))]);
    admin.set_quota(&user, PRODUCE, Some(100.0));
    let mut bob = broker.login("bob");
    bob.await_quota(&user, PRODUCE, Some(100.0));
    assert!(produce(&mut bob, 500_000) > 1_000_000);
    bob.send(&produce_request("t", 0, 0, batch(&[b"last"])), PRODUCE_VERSION);
    drop(bob);
    fetch(&mut admin, 1, 1000);
}
