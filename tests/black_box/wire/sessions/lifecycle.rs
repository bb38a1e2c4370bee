//! How sessions begin and end: ids, epochs, and the memory budget.

use harness::requests;
use kafka_protocol::ResponseError::{FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch};
use kafka_protocol::messages::FetchRequest;

use super::{PARTITIONS, produce, start};
use crate::support::broker::{Broker, Options};
use crate::support::cgroup::Cgroup;
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::session::{Session, total};
use crate::support::wire::{FETCH_VERSION, Wire, long_poll};

const USED: &str = "chronik_memory_used_bytes{budget=\"fetch_sessions\"";
const FEEDS: &str = "chronik_memory_used_bytes{budget=\"fetch_feeds\"";
const BUDGET: &str = "chronik_memory_limit_bytes{budget=\"fetch_sessions\"";

/// The error code and the session id.
fn ask(wire: &mut Wire, request: &FetchRequest, version: i16) -> (i16, i32) {
    let response = wire.ask(request, version);
    (response.error_code, response.session_id)
}

fn await_sessions(broker: &Broker, count: u32) {
    eventually(LIMIT, "the metrics count the sessions", || {
        let is_free = total(broker, USED) == 0.0;
        (total(broker, "chronik_fetch_sessions") == f64::from(count) && is_free == (count == 0)).then_some(())
    });
}

#[test]
fn a_wrong_id_epoch_or_version_is_refused_and_changes_nothing() {
    let (broker, mut other, mut session) = start();
    let (next, not_found) = (session.next.clone(), (FetchSessionIdNotFound.code(), 0));
    assert_eq!(ask(&mut other, &next, FETCH_VERSION), not_found, "a session belongs to its connection");
    let wire = &mut session.wire;
    assert_eq!(ask(wire, &next.clone().with_session_id(next.session_id ^ 1), FETCH_VERSION), not_found);
    for epoch in [2, -2, i32::MAX] {
        assert_eq!(ask(wire, &next.clone().with_session_epoch(epoch), 7), (InvalidFetchSessionEpoch.code(), 0));
    }
    assert_eq!(ask(wire, &next, 13), (FetchSessionTopicIdError.code(), 0));
    assert_eq!(ask(wire, &long_poll("t", [0], 0), FETCH_VERSION), (0, 0));
    assert_eq!(session.fetch(0), []);
    await_sessions(&broker, 1);

    let closing = session.next.clone().with_session_epoch(-1);
    assert_eq!(ask(&mut session.wire, &closing, FETCH_VERSION), (0, 0));
    assert_eq!(ask(&mut session.wire, &session.next, FETCH_VERSION), not_found);
    await_sessions(&broker, 0);

    let mut emptied = Session::new(session.wire, "t", [0]);
    emptied.fetch(0);
    emptied.forget(0);
    assert_eq!(ask(&mut emptied.wire, &emptied.next, FETCH_VERSION), (0, 0));
    await_sessions(&broker, 0);

    let mut by_id = long_poll("", 0..PARTITIONS, 0).with_session_epoch(0);
    by_id.topics[0].topic_id = other.ask(&requests::metadata("t", false), 12).topics[0].topic_id;
    let id = ask(&mut emptied.wire, &by_id, 18).1;
    produce(&mut other, 5);
    let topics = emptied.wire.ask(&FetchRequest::default().with_session_id(id).with_session_epoch(1), 18).responses;
    let listed = topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)));
    assert_eq!(Vec::from_iter(listed), [(by_id.topics[0].topic_id, 5)]);
    drop(emptied);
    await_sessions(&broker, 0);
}

#[test]
#[ignore = "needs cgroups"]
fn a_session_beyond_the_budget_is_declined_and_its_fetch_is_served() {
    let cgroup = Cgroup::with_mib(256);
    let broker = Broker::start_with(cgroup.confine(Options::default().shards(1)));
    assert_eq!(broker.connect().create_topic("t", 1, 1).error_code, 0);
    assert_eq!(total(&broker, BUDGET), f64::from(8 << 20));
    // Partitions that do not exist count too. The budget has room for about 14,000.
    let mut first = Session::new(broker.connect(), "t", 0..10_000);
    assert_eq!(first.fetch(0).len(), 10_000);
    let declined = broker.connect().ask(&long_poll("t", 0..10_000, 0).with_session_epoch(0), FETCH_VERSION);
    assert_eq!((declined.error_code, declined.session_id, declined.responses[0].partitions.len()), (0, 0, 10_000));
    broker.await_logged("memory budget \"fetch_sessions\"");

    let mut growing = Session::new(broker.connect(), "t", [0]);
    growing.fetch(0);
    await_sessions(&broker, 2);
    (1..10_000).for_each(|partition| growing.seek(partition, 0));
    assert_eq!(ask(&mut growing.wire, &growing.next, FETCH_VERSION), (FetchSessionIdNotFound.code(), 0));
    assert_eq!(total(&broker, "chronik_fetch_sessions_declined_total"), 2.0);
    await_sessions(&broker, 1);
    drop(first);
    await_sessions(&broker, 0);

    let mut unnamed = broker.connect();
    unnamed.ask(&long_poll("t", 0..5_000, 0), FETCH_VERSION);
    assert!(total(&broker, FEEDS) > 0.0 && total(&broker, USED) == 0.0, "it displaces no named session");
    drop(unnamed);
    eventually(LIMIT, "the feeds are gone", || (total(&broker, FEEDS) == 0.0).then_some(()));
}
