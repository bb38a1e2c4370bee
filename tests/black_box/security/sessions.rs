//! ACLs and quotas hold for the partitions that a fetch session remembers.

use super::rig::{ACLS, SASL, Secured};
use crate::support::access::Kind::Topic;
use crate::support::access::Operation::Read;
use crate::support::access::{TOPIC_DENIED, allow};
use crate::support::session::Told::{Error, Offsets, Records};
use crate::support::session::{LONG_MS, Session};
use crate::support::wire::batch;

#[test]
fn a_session_follows_changes_of_acls_and_outlasts_a_quota() {
    let broker = Secured::new(SASL).with(&ACLS).shards(2).started();
    let mut admin = broker.login("admin");
    assert_eq!(admin.create_topic("orders", 2, 1).error_code, 0);
    let reading = [allow("alice", Read, Topic, "orders")];
    admin.set_acls("alice", &reading);
    let mut session = Session::new(broker.login("alice"), "orders", [0, 1]);
    assert_eq!(session.fetch(0), [(0, Offsets(0, 0)), (1, Offsets(0, 0))]);

    session.send(LONG_MS);
    admin.set_acls("alice", &[]);
    assert_eq!(admin.produce("orders", 1, -1, batch(&[&[7; 100_000]])).error_code, 0);
    let told = session.receive();
    assert!(told.len() == 2 && told.iter().all(|(_, told)| *told == Error(TOPIC_DENIED)), "{told:?}");

    admin.set_acls("alice", &reading);
    let alice = [("user", Some("alice"))];
    admin.set_quota(&alice, "consumer_byte_rate", Some(100.0));
    let mut greedy = Session::new(broker.login("alice"), "orders", [1]);
    greedy.send(LONG_MS);
    assert!(greedy.response().throttle_time_ms > 0);
    session.forget(0);
    session.send(LONG_MS);
    let throttled = session.response();
    assert!(throttled.throttle_time_ms > 0 && throttled.responses.is_empty(), "{throttled:?}");
    admin.set_quota(&alice, "consumer_byte_rate", None);
    assert_eq!(session.fetch(LONG_MS), [(1, Records(1))], "the throttled request has changed the session");
}
