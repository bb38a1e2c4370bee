//! Sessions that expire, and re-authentication (KIP-368).

use std::time::{Duration, Instant};

use harness::requests;
use kafka_protocol::messages::{ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest};

use super::client::{FAILED, Librdkafka};
use super::properties;
use crate::security::rig::{SASL, Secured, password, plain};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::{PRODUCE_VERSION, Wire, batch};

fn alice() -> String {
    format!("\0alice\0{}", password("alice"))
}

/// Logs a connection in, and waits until its session has expired. All earlier sessions have then expired too.
fn await_expiry(broker: &Secured) {
    let mut wire = broker.login("bob");
    eventually(LIMIT, "the session expires", || (!wire.is_served()).then_some(()));
}

#[test]
fn a_session_is_unlimited_by_default() {
    let answer = Secured::new(SASL).started().connect().began("PLAIN", 1).say(&alice());
    assert_eq!((answer.code, answer.lifetime_ms), (0, 0));
}

#[test]
fn an_expired_session_admits_only_its_own_renewal() {
    let broker = Secured::new(SASL).with(&["connections.max.reauth.ms=1500"]).started();
    let mut old = broker.connect().began("PLAIN", 0);
    assert!(old.say_bare(&alice()).is_some());
    let [mut idle, mut late, other_user, mut other_mechanism, wrong] = [(); 5].map(|()| broker.login("alice"));
    await_expiry(&broker);

    assert!(!old.is_served(), "a session expires after handshake v0 too");
    assert!(!late.is_served());
    other_user.began("PLAIN", 1).refusal(&format!("\0bob\0{}", password("bob")));
    wrong.began("PLAIN", 1).refusal("\0alice\0wrong");
    let handshake = other_mechanism.handshake("SCRAM-SHA-256", 1);
    assert!(handshake.error_code != 0 || other_mechanism.say("n,,n=alice,r=abc").code == FAILED);
    assert!(other_mechanism.is_closed());

    idle = idle.began("PLAIN", 1);
    let answer = idle.say(&alice());
    assert!(answer.code == 0 && (1..=1500).contains(&answer.lifetime_ms), "{answer:?}");
    assert!(idle.is_served());
}

#[test]
fn a_renewal_is_answered_in_order_among_other_requests() {
    let broker = Secured::new(SASL).with(&["connections.max.reauth.ms=600000"]).started();
    let mut wire = broker.login("alice");
    assert_eq!(wire.create_topic("orders", 1, 1).error_code, 0);
    let produce = requests::produce("orders", 0, -1, batch(&[b"record"]));
    let send = |wire: &mut Wire| (0..20).map(|_| wire.send(&produce, PRODUCE_VERSION)).collect::<Vec<_>>();
    let receive = |wire: &mut Wire, ids: Vec<i32>| {
        let responses = ids.into_iter().map(|id| wire.receive::<ProduceRequest>(PRODUCE_VERSION, id));
        responses.map(|response| response.responses[0].partition_responses[0].base_offset).collect::<Vec<_>>()
    };

    let (handshake, token) = plain("alice", &password("alice"));
    let before = send(&mut wire);
    let (handshake_id, token_id) = (wire.send(&handshake, 1), wire.send(&token, 2));
    let after = send(&mut wire);
    assert_eq!(receive(&mut wire, before), Vec::from_iter(0..20));
    assert_eq!(wire.receive::<SaslHandshakeRequest>(1, handshake_id).error_code, 0);
    assert_eq!(wire.receive::<SaslAuthenticateRequest>(2, token_id).error_code, 0);
    assert_eq!(receive(&mut wire, after), Vec::from_iter(20..40));
}

#[test]
fn librdkafka_renews_under_load_without_losing_its_connection() {
    // librdkafka renews at 90 %. A shorter session would leave a busy machine too little time for that.
    const SESSION: Duration = Duration::from_secs(5);
    let broker = Secured::new(SASL).with(&[&format!("connections.max.reauth.ms={}", SESSION.as_millis())]).started();
    assert_eq!(broker.login("alice").create_topic("orders", 1, 1).error_code, 0);
    let producer =
        Librdkafka::new(&broker.bootstrap(), &properties("SCRAM-SHA-512", "alice", &password("alice")), None);
    producer.deliver("orders", 1);
    let first_session_end = Instant::now() + SESSION;
    while Instant::now() < first_session_end {
        producer.deliver("orders", 20);
    }
    producer.deliver("orders", 1);
    assert_eq!(producer.connects(), 1);
}
