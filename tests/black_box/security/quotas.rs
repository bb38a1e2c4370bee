//! A quota holds for a whole broker, also against clients that ignore `throttle_time_ms`.
//!
//! Invariants: the tests assert only that work takes at least some time, which a busy machine cannot make false.

use std::time::{Duration, Instant};

use harness::requests::{self, QuotaEntity};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};

use super::rig::{SASL, Secured};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::{FETCH_VERSION, PRODUCE_VERSION, Wire, batch, fetch_request};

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
    let response = wire.ask(&requests::produce("t", 0, 1, batch(&[&vec![7; bytes]])), PRODUCE_VERSION);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

/// The debt takes minutes to pay. It is not that of a first request, for which new connections would wait.
fn run_up_a_debt(mut wire: Wire) -> i32 {
    produce(&mut wire, 1);
    produce(&mut wire, 500_000)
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
    let quotas: [(QuotaEntity, f64); 3] = [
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
    assert!(run_up_a_debt(connect("alice", "a")) > 0);
    assert!(others.iter_mut().all(|wire| produce(wire, 1) > 0), "all connections of a user share an allowance");
    assert_eq!(produce(&mut connect("alice", "urgent"), 500_000), 0);

    assert!(run_up_a_debt(connect("bob", "greedy")) > 0);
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
        let request = requests::produce("t", 0, 0, batch(&[&[7; RECORD]]));
        (0..RECORDS).for_each(|_| _ = wire.send(&request, PRODUCE_VERSION));
        // The broker answers this only after it has read the requests before it.
        assert_eq!(wire.describe_code("t"), 0);
    };
    let consume = |wire: &mut Wire| {
        (0..).take(RECORDS).for_each(|offset| _ = fetch(wire, offset, 1));
    };
    let reconnecting = |_: &mut Wire| {
        let connect = || Wire::connect_as(&broker.bootstrap(), "reconnecting").logged_in("alice");
        (0..RECORDS / 2).for_each(|_| _ = produce(&mut connect(), 2 * RECORD));
    };
    type Work<'a> = &'a (dyn Fn(&mut Wire) + Sync);
    let clients: [(&str, &str, Work); 4] = [
        ("acks-1", PRODUCE, &with_acks),
        ("acks-0", PRODUCE, &without_acks),
        ("consumer", CONSUME, &consume),
        ("reconnecting", PRODUCE, &reconnecting),
    ];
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
    bob.send(&requests::produce("t", 0, 0, batch(&[b"last"])), PRODUCE_VERSION);
    drop(bob);
    fetch(&mut admin, 1, 1000);
    // The first request of a connection waits for its turn.
    broker.login("bob").send(&requests::produce("t", 0, 0, batch(&[b"only"])), PRODUCE_VERSION);
    admin.set_quota(&user, PRODUCE, None);
    fetch(&mut admin, 2, 1000);
}

#[test]
fn request_time_holds_for_all_connections_of_a_user_and_for_no_other() {
    let broker = start();
    let (mut admin, user) = (broker.login("admin"), [("user", Some("bob"))]);
    admin.set_quota(&user, "request_percentage", Some(0.5));
    let mut request = requests::metadata("t", false);
    let (since, pause_ms) = eventually(LIMIT, "the work earns a pause", || {
        request.topics.iter_mut().filter(|all| all.len() < 4096).for_each(|all| all.extend_from_within(..));
        let since = Instant::now();
        Some((since, broker.login("bob").ask(&request, 12).throttle_time_ms)).filter(|(_, ms)| *ms > 50)
    });
    assert_eq!(admin.ask(&request, 12).throttle_time_ms, 0);
    produce(&mut broker.login("bob"), 1);
    assert!(since.elapsed().as_millis() as i32 >= pause_ms - 1, "a new connection waits too");
    assert!(broker.metric("chronik_request_time_throttled_total") >= Some(1.0));
    admin.set_quota(&user, "request_percentage", None);
    assert_eq!(broker.login("bob").ask(&request, 12).throttle_time_ms, 0);
}

#[test]
fn a_share_groups_heartbeat_earns_only_a_short_pause() {
    let broker = start();
    let mut bob = broker.login("bob");
    broker.login("admin").set_quota(&[("user", Some("bob"))], "request_percentage", Some(0.000_01));
    let pause_ms = eventually(LIMIT, "the heartbeat earns a pause", || {
        Some(bob.ask(&requests::join_share_group("g", "m", &["t"]), 1).throttle_time_ms).filter(|ms| *ms > 0)
    });
    assert!(pause_ms <= 1_000, "{pause_ms}");
}

#[test]
fn mutations_beyond_the_quota_are_refused_and_failed_ones_are_free() {
    const EXCEEDED: i16 = 89;
    let broker = start();
    let mut admin = broker.login("admin");
    ["alice", "bob"]
        .iter()
        .for_each(|it| admin.set_quota(&[("user", Some(it))], "controller_mutation_rate", Some(0.001)));
    let name = |name: &'static str| TopicName(name.into());
    let creation = |names: &[&'static str], replicas| {
        let topic = CreatableTopic::default().with_num_partitions(2).with_replication_factor(replicas);
        CreateTopicsRequest::default().with_topics(names.iter().map(|it| topic.clone().with_name(name(it))).collect())
    };
    let create = |user, request: CreateTopicsRequest, version| {
        let response = broker.login(user).ask(&request, version);
        (Vec::from_iter(response.topics.iter().map(|it| it.error_code)), response.throttle_time_ms > 1_000_000)
    };
    assert_eq!(create("bob", creation(&["a"], 9), 7), (vec![38], false));
    assert_eq!(create("bob", creation(&["a", "b"], 1).with_validate_only(true), 7), (vec![0, 0], false));
    assert_eq!(create("bob", creation(&["a", "t", "b"], 1), 7), (vec![0, 36, EXCEEDED], true));
    assert_eq!(create("alice", creation(&["c", "d"], 1), 5), (vec![0, 0], true), "an old version only pauses");

    let more = requests::create_partitions("a", 3).with_timeout_ms(0);
    assert_eq!(broker.login("bob").ask(&more, 3).results[0].error_code, EXCEEDED);
    let deletion = requests::delete_topic("a").with_timeout_ms(0);
    assert_eq!(broker.login("bob").ask(&deletion, 5).responses[0].error_code, EXCEEDED);
    assert_eq!(broker.login("bob").ask(&requests::metadata("automatic", true), 12).topics[0].error_code, 3);
    assert_eq!(broker.metric("chronik_mutations_refused_total"), Some(4.0));
    assert_eq!((produce(&mut broker.login("bob"), 1), admin.ask(&deletion, 5).responses[0].error_code), (0, 0));
}
