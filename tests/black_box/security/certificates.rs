//! Mutual TLS: which certificates a listener admits, and the principal that each gets.

use harness::requests;
use kafka_protocol::messages::MetadataRequest;

use super::rig::{ACLS, Link, Secured};
use crate::support::access::{Kind, Operation, TOPIC_DENIED, allow};
use crate::support::wire::Wire;

/// Each of them may describe one topic, which is named after its index.
const PRINCIPALS: [&str; 5] = ["ANONYMOUS", "CN=Jörg,OU=Sales,O=Shop\\, Inc,C=DE", "CN=Robot", "robot", "alice"];

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_certificate_gives_the_principal_that_the_listener_maps_it_to() {
    let with_tls = [("REQUIRED", "SSL"), ("REQUESTED", "SSL"), ("NONE", "SSL"), ("MAPPED", "SSL")];
    let with_sasl = [("ADMIN", "SASL_PLAINTEXT"), ("SASL", "SASL_SSL"), ("BOTH", "SASL_SSL")];
    let broker = Secured::new(&[&with_sasl[..], &with_tls].concat()).with(&ACLS).with(&[
        "ssl.client.auth=required",
        "ssl.truststore.location={files}/ca.pem",
        "listener.name.requested.ssl.client.auth=requested",
        "listener.name.none.ssl.client.auth=none",
        "listener.name.both.ssl.client.auth=required",
        // The first rule matches only a part of a name, so it never applies.
        "listener.name.mapped.ssl.principal.mapping.rules=RULE:OU=Sales/alice/,RULE:CN=([A-Za-z]+)/$1/L",
    ]);
    let broker = broker.shards(1).started();
    let files = &broker.files;
    files.issue("jörg", "ca", "/C=DE/O=Shop, Inc/OU=Sales/CN=Jörg");
    files.issue("robot", "ca", "/CN=Robot");
    // Another authority of the same name.
    files.issue("self-made", "ca", "/CN=ca");
    files.issue("forged", "self-made", "/CN=Robot");
    let mut admin = broker.login("admin");
    for (index, user) in PRINCIPALS.iter().enumerate() {
        admin.set_acls(user, &[allow(user, Operation::Describe, Kind::Topic, &index.to_string())]);
    }

    let [anonymous, jorg, robot, mapped, alice] = PRINCIPALS.map(Some);
    for (listener, certificate, expected) in [
        ("REQUIRED", Some("jörg"), jorg),
        ("REQUIRED", Some("robot"), robot),
        ("REQUIRED", Some("forged"), None),
        ("REQUIRED", None, None),
        ("REQUESTED", Some("robot"), robot),
        ("REQUESTED", Some("forged"), None),
        ("REQUESTED", None, anonymous),
        ("NONE", Some("robot"), anonymous),
        ("MAPPED", Some("robot"), mapped),
        ("MAPPED", Some("jörg"), None),
        ("SASL", None, alice),
        ("BOTH", Some("robot"), alice),
        ("BOTH", None, None),
    ] {
        let mut link = Link::tls(&broker.address(listener), files, certificate);
        if expected == alice {
            link = link.logged_in("alice");
        }
        let principal = link.is_served().then(|| {
            let mut may_describe = |request: MetadataRequest| {
                link.try_ask(&request, 12).expect("a response").topics[0].error_code != TOPIC_DENIED
            };
            let found = (0..PRINCIPALS.len()).find(|index| may_describe(requests::metadata(&index.to_string(), false)));
            found.map_or("another principal", |index| PRINCIPALS[index])
        });
        assert_eq!(principal, expected, "{certificate:?} on {listener}");
    }
    let mut plain = Wire::connect(&broker.address("NONE"));
    plain.send(&requests::metadata("0", false), 12);
    assert!(plain.receive_raw().is_err(), "a request without TLS is not answered");
}
