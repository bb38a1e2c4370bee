//! A cluster that checks its clients also guards its other doors, without further settings.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use harness::broker::ADMIN_OFFSET;
use harness::requests;

use super::rig::{ACLS, Files, SASL, Secured, password, start_cluster};
use crate::support::access::{TOPIC_DENIED, upsert_user};
use crate::support::broker::Broker;
use crate::support::cluster::LIMIT;
use crate::support::eventually;

fn get(broker: &Broker, path: &str, header: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", broker.port() + ADMIN_OFFSET)).expect("it listens");
    let mut response = String::new();
    write!(stream, "GET {path} HTTP/1.1\r\n{header}\r\nConnection: close\r\n\r\n").expect("it is open");
    stream.read_to_string(&mut response).expect("it answers");
    response
}

fn login() -> String {
    format!("Authorization: Basic {}", BASE64_STANDARD.encode(format!("admin:{}", password("admin"))))
}

#[test]
fn scrapers_and_probes_need_no_login_but_names_do() {
    let broker = Secured::new(SASL).with(&ACLS).started();
    assert_eq!(broker.login("admin").create_topic("merger", 1, 1).error_code, 0);
    for path in ["/", "/metrics"] {
        eventually(LIMIT, "a user sees the topic", || get(&broker, path, &login()).contains("merger").then_some(()));
    }
    for (path, status) in [("/", 401), ("/metrics", 200), ("/ready", 200), ("/stoppable", 200)] {
        let response = get(&broker, path, "Host: localhost");
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")) && !response.contains("merger"), "{response}");
    }
    assert_eq!(broker.metric("chronik_ready"), Some(1.0));
}

#[test]
fn an_admin_listener_on_loopback_refuses_a_foreign_host() {
    let broker = Broker::start();
    for (host, status) in [("localhost:1", 200), ("127.0.0.1", 200), ("[::1]:1", 200), ("rebound.example:1", 421)] {
        assert!(get(&broker, "/", &format!("Host: {host}")).starts_with(&format!("HTTP/1.1 {status}")), "{host}");
    }
}

#[test]
fn a_broker_without_an_authorizer_applies_the_acls_of_its_cluster() {
    let files = Files::new();
    let cluster = start_cluster(|node, broker| {
        broker.secure(SASL, &files);
        broker.set(if node == 3 { &[] } else { &ACLS }, &files);
    });
    let is_named = || get(&cluster[3], "/", &login()).contains("Broker 3 has laxer settings for ACLs");
    eventually(LIMIT, "the broker is named", || is_named().then_some(()));
    assert_eq!(cluster[3].login("admin").create_topic("salaries", 1, 3).error_code, 0);
    let deleted = cluster[3].login("alice").ask(&requests::delete_topic("salaries"), 5);
    assert_eq!(deleted.responses[0].error_code, TOPIC_DENIED);
    assert!(get(&cluster[3], "/", "Host: localhost").starts_with("HTTP/1.1 401"));
}

#[test]
fn a_new_voter_with_an_authorizer_locks_no_client_out_of_other_brokers() {
    let files = Files::new();
    let cluster = start_cluster(|node, broker| {
        broker.secure(SASL, &files);
        broker.set(if node == 3 { &ACLS } else { &[] }, &files);
    });
    let is_named = || get(&cluster[1], "/", &login()).contains("Broker 3 has stricter settings for ACLs");
    eventually(LIMIT, "the broker is named", || is_named().then_some(()));
    assert_eq!(cluster[1].login("alice").create_topic("orders", 1, 3).error_code, 0);
}

#[test]
fn a_deleted_user_loses_its_connections_and_leaves_no_credential_on_the_disk() {
    let broker = Secured::new(SASL).started();
    let (mut admin, mut carol) = (broker.login("admin"), broker.connect());
    admin.create_user("carol", "secret");
    assert_eq!(carol.try_login("carol", "secret"), Some(0));
    assert!(!broker.files_with("salt of carol").is_empty());
    let mechanism = upsert_user("carol", "secret").upsertions[0].mechanism;
    assert_eq!(admin.ask(&requests::delete_scram_credential("carol", mechanism), 0).results[0].error_code, 0);
    assert!(carol.is_closed());
    eventually(LIMIT, "the credential is erased", || broker.files_with("salt of carol").is_empty().then_some(()));
    assert_eq!(admin.create_topic("still-connected", 1, 1).error_code, 0);
}
