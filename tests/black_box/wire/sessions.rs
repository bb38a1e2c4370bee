//! Fetch sessions (KIP-227) on one broker: what the responses list, and how much work they take.

mod deliveries;
mod lifecycle;

use std::collections::BTreeSet;

use harness::requests;
use kafka_protocol::ResponseError::{NotLeaderOrFollower, OffsetOutOfRange, UnknownTopicOrPartition};

use crate::support::broker::{Broker, Options};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::session::Told::{Error, Offsets, Records};
use crate::support::session::{LONG_MS, Session, total};
use crate::support::wire::{Wire, batch};

/// Enough for each shard to have some.
const PARTITIONS: i32 = 12;

/// A broker with three shards and the topic `t`, a connection to it, and a session that has all partitions.
fn start() -> (Broker, Wire, Session) {
    let broker = Broker::start_with(Options::default().shards(3));
    let mut wire = broker.connect();
    assert_eq!(wire.create_topic("t", PARTITIONS, 1).error_code, 0);
    let mut session = Session::new(broker.connect(), "t", 0..PARTITIONS);
    assert_eq!(session.fetch(0), Vec::from_iter((0..PARTITIONS).map(|index| (index, Offsets(0, 0)))));
    (broker, wire, session)
}

fn produce(wire: &mut Wire, partition: i32) {
    assert_eq!(wire.produce("t", partition, -1, batch(&[b"value"])).error_code, 0);
}

#[test]
fn a_session_reads_and_lists_only_the_partitions_that_have_changed() {
    let (broker, mut wire, mut session) = start();
    assert_eq!(session.fetch(20), []);
    let before = total(&broker, "chronik_fetch_partitions_total");
    for partition in 0..PARTITIONS {
        session.send(LONG_MS);
        produce(&mut wire, partition);
        assert_eq!(session.receive(), [(partition, Records(1))]);
        session.seek(partition, 1);
        // A fetch that does not wait sees what was acknowledged before it.
        produce(&mut wire, partition);
        assert_eq!(session.fetch(0), [(partition, Records(2))]);
        session.seek(partition, 2);
    }
    let looked_at = total(&broker, "chronik_fetch_partitions_total") - before;
    assert!(looked_at <= f64::from(5 * PARTITIONS), "{looked_at} partitions for two fetches of each");

    session.seek(3, 0);
    assert_eq!(session.fetch(LONG_MS), [(3, Records(2))]);
    assert_eq!(session.fetch(LONG_MS), [(3, Records(2))], "only the client moves an offset");
    session.forget(3);
    session.forget(4);
    produce(&mut wire, 4);
    assert_eq!(session.fetch(20), []);
    session.seek(3, 2);
    session.seek(4, 2);
    assert_eq!(session.fetch(LONG_MS), [(3, Offsets(0, 2)), (4, Records(3))]);
}

#[test]
fn a_session_waits_for_min_bytes_over_all_shards_and_starves_no_partition() {
    let (_broker, mut wire, mut session) = start();
    let small = batch(&[b"value"]);
    session.next.min_bytes = PARTITIONS * i32::try_from(small.len()).expect("small");
    session.send(LONG_MS);
    (0..PARTITIONS).for_each(|partition| produce(&mut wire, partition));
    let told = session.receive();
    assert!(told.len() == PARTITIONS as usize && told.iter().all(|(_, told)| *told == Records(1)), "{told:?}");

    // Each response has room for one batch, and every partition always has one.
    session.next.max_bytes = 1;
    let served: BTreeSet<i32> = (0..PARTITIONS).flat_map(|_| session.fetch(LONG_MS)).map(|(index, _)| index).collect();
    assert_eq!(served, (0..PARTITIONS).collect());
}

#[test]
fn a_session_learns_of_deleted_records_and_of_a_topic_that_is_created_anew() {
    let (_broker, mut wire, mut session) = start();
    assert_eq!(wire.produce("t", 0, -1, batch(&[b"a", b"b"])).error_code, 0);
    session.seek(0, 2);
    assert_eq!(session.fetch(0), [(0, Offsets(0, 2))]);
    assert_eq!(wire.delete_records("t", &[1]), 0);
    assert_eq!(session.fetch(0), [(0, Offsets(1, 2))]);
    session.seek(0, 0);
    assert_eq!(session.fetch(LONG_MS), [(0, Error(OffsetOutOfRange.code()))]);
    assert_eq!(session.fetch(LONG_MS), [(0, Error(OffsetOutOfRange.code()))]);
    session.seek(0, 2);
    assert_eq!(session.fetch(0), [(0, Offsets(1, 2))], "it is listed once more after an error");

    session.send(LONG_MS);
    assert_eq!(wire.ask(&requests::delete_topic("t"), 5).responses[0].error_code, 0);
    let gone = [NotLeaderOrFollower, UnknownTopicOrPartition].map(|error| Error(error.code()));
    let told = session.receive();
    assert!(!told.is_empty() && told.iter().all(|(_, told)| gone.contains(told)), "{told:?}");
    assert_eq!(session.fetch(LONG_MS).iter().filter(|(_, told)| *told == gone[1]).count(), PARTITIONS as usize);

    assert_eq!(wire.create_topic("t", PARTITIONS, 1).error_code, 0);
    session.seek(0, 0);
    assert_eq!(session.fetch(0).iter().filter(|(_, told)| *told == Offsets(0, 0)).count(), PARTITIONS as usize);
    for partition in 0..PARTITIONS {
        session.send(LONG_MS);
        produce(&mut wire, partition);
        assert_eq!(session.receive(), [(partition, Records(1))]);
        session.seek(partition, 1);
    }
}

#[test]
fn a_stopping_broker_answers_a_session_that_waits() {
    let (mut broker, _, mut session) = start();
    let fetches = |broker: &Broker| total(broker, "chronik_requests_total");
    let before = fetches(&broker);
    session.send(LONG_MS);
    eventually(LIMIT, "the fetch has arrived", || (fetches(&broker) > before).then_some(()));
    assert!(broker.stop(LIMIT).success());
    assert_eq!(session.receive(), []);
}

#[test]
fn a_stop_that_waits_for_a_consumer_does_not_blame_the_disk() {
    let (mut broker, mut wire, _) = start();
    for _ in 0..40 {
        assert_eq!(wire.produce("t", 0, -1, batch(&[&vec![0; 500_000]])).error_code, 0);
    }
    wire.send(&requests::fetch("t", 0, 0, 30_000_000), 4);
    eventually(LIMIT, "the response is on its way", || {
        (total(&broker, "chronik_fetch_bytes_total") > 0.0).then_some(())
    });
    assert!(broker.stop(LIMIT).success());
    assert!(!broker.log().contains("is blocked"), "{}", broker.log());
}
