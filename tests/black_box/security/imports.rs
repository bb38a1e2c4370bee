//! The rights, audit events and quotas of imports of records.

use extensions::import::CAUGHT_UP;
use harness::requests;
use records::batch::NewRecord;

use super::audit::entries;
use super::rig::{ACLS, SASL, Secured};
use crate::support::access::Kind::{Cluster, Topic};
use crate::support::access::Operation::{All, Alter, Write};
use crate::support::access::{CLUSTER, CLUSTER_DENIED, TOPIC_DENIED, allow};
use crate::support::broker::Broker;
use crate::support::cluster::LIMIT;
use crate::support::imports::{IMPORTING, LONG_AGO_MS, batch_at};
use crate::support::wire::{PRODUCE_VERSION, SET, TOPIC, batch, replace_configs_request};

#[test]
fn an_import_needs_alter_on_the_cluster_and_write_on_the_topic_and_is_recorded_once() {
    let mut broker = Secured::new(SASL).with(&ACLS).with(&["audit.log.file={files}/audit.log"]).shards(1).started();
    let (mut admin, mut alice) = (broker.login("admin"), broker.login("alice"));
    let (target, alter) = (admin.create_target("t", 1, &[]), allow("alice", Alter, Cluster, CLUSTER));

    admin.set_acls("alice", &[allow("alice", All, Topic, "*")]);
    let codes = [
        alice.import(target, 0..1, &[]).0,
        alice.trim(target, 0).0,
        alice.promote(target),
        alice.alter_config((TOPIC, "t"), SET, CAUGHT_UP, "now").0,
        alice.ask(&replace_configs_request("t", CAUGHT_UP, "now"), 2).responses[0].error_code,
    ];
    assert_eq!(codes, [CLUSTER_DENIED; 5]);
    assert_eq!(alice.ask(&requests::create_topic("u", 1, 1, &[IMPORTING]), 7).topics[0].error_code, TOPIC_DENIED);
    assert_eq!(alice.alter_config((TOPIC, "t"), SET, "retention.ms", "1").0, 0);

    admin.set_acls("alice", &[alter.clone(), allow("alice", Write, Topic, "t")]);
    for end in 1..10 {
        assert_eq!([alice.import(target, end - 1..end, &[]), alice.trim(target, end)], [(0, end); 2]);
    }
    admin.set_acls("alice", &[alter]);
    assert_eq!([alice.import(target, 9..10, &[]).0, alice.trim(target, 9).0, alice.promote(target)], [TOPIC_DENIED; 3]);

    assert!(broker.stop(LIMIT).success());
    let wanted = [("principal", "User:alice"), ("api", "Produce"), ("operation", "Alter"), ("result", "allowed")];
    let recorded = entries(&broker, "audit.log", &wanted);
    assert!(matches!(&recorded[..], [it] if it["resource"] == "Topic:t" && it["count"] == 1), "{recorded:?}");
}

#[test]
fn imports_do_not_count_towards_the_quota_of_producers() {
    let broker = Broker::start();
    let mut wire = broker.connect();
    let (target, value) = (wire.create_target("t", 1, &[]), vec![7; 100_000]);
    wire.create_topic("ordinary", 1, 1);
    wire.set_quota(&[("client-id", None)], "producer_byte_rate", Some(1000.0));
    for offset in 0..3 {
        let batch = batch_at(offset, LONG_AGO_MS).with(NewRecord::value(&value)).build();
        let response = broker.connect().ask(&target.import([(0, offset..offset + 1, batch)]), 13);
        assert_eq!((response.responses[0].partition_responses[0].error_code, response.throttle_time_ms), (0, 0));
    }
    assert!(wire.ask(&requests::produce("ordinary", 0, -1, batch(&[&value])), PRODUCE_VERSION).throttle_time_ms > 0);
}
