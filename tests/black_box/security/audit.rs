//! The audit log says who has done what, in one JSON object a line.

use harness::requests;
use kafka_protocol::messages::WriteTxnMarkersRequest;
use serde_json::Value;

use super::rig::{ACLS, SASL, Secured};
use crate::support::access::Kind::Topic;
use crate::support::access::Operation::Write;
use crate::support::access::{CLUSTER_DENIED, DENY, LOGIN_FAILED, TOPIC_DENIED, allow};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::{BROKER_LOGGER, SET};

const KEYS: [&str; 11] =
    ["time", "event", "listener", "address", "principal", "client_id", "api", "operation", "resource", "result", "acl"];

/// The complete lines that have all these texts, each in the value of its key.
pub(super) fn entries(broker: &Secured, file: &str, wanted: &[(&str, &str)]) -> Vec<Value> {
    let text = std::fs::read_to_string(broker.files.path(file)).unwrap_or_default();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let entries = lines.map(|line| serde_json::from_str::<Value>(line).unwrap_or_else(|_| panic!("not JSON: {line}")));
    let has = |entry: &Value, (key, text): &(&str, &str)| entry[key].as_str().is_some_and(|value| value.contains(text));
    entries.filter(|entry| wanted.iter().all(|pair| has(entry, pair))).collect()
}

fn await_entry(broker: &Secured, wanted: &[(&str, &str)]) -> Value {
    eventually(LIMIT, &format!("the audit log has {wanted:?}"), || entries(broker, "audit.log", wanted).pop())
}

#[test]
fn logins_denials_changes_and_first_uses_are_recorded_also_after_a_rotation() {
    let mut broker = Secured::new(SASL).with(&ACLS).with(&["audit.log.file={files}/audit.log"]).shards(1).started();
    let (mut admin, mut alice) = (broker.login("admin"), broker.login("alice"));
    assert_eq!(broker.connect().try_login("mallory", "guess"), Some(LOGIN_FAILED));
    ["hers", "forbidden", "filtered"]
        .iter()
        .for_each(|topic| assert_eq!(admin.create_topic(topic, 1, 1).error_code, 0));
    let deny = allow("alice", Write, Topic, "forbidden").with_permission_type(DENY);
    admin.set_acls("alice", &[allow("alice", Write, Topic, "hers"), deny]);
    (0..20).for_each(|_| assert_eq!(alice.write_code("hers"), 0));
    assert_eq!(alice.ask(&requests::metadata_of_all_topics(), 12).topics.len(), 1);
    assert_eq!(alice.write_code("forbidden"), TOPIC_DENIED);

    let by_alice = [("principal", "User:alice"), ("listener", "CLIENTS"), ("address", "127.0.0.1")];
    let write = |topic, result| {
        let request = [("event", "access"), ("client_id", "black-box"), ("api", "Produce"), ("operation", "Write")];
        [&by_alice[..], &request, &[("resource", topic), ("acl", topic), ("result", result)]].concat()
    };
    let denied = await_entry(&broker, &write("forbidden", "denied"));
    assert!(KEYS.iter().all(|key| denied[key].is_string()), "{denied}");
    await_entry(&broker, &[&by_alice[..], &[("event", "login"), ("result", "ok")]].concat());
    await_entry(&broker, &[("event", "login"), ("principal", "mallory"), ("result", "failed")]);
    admin.ask(&WriteTxnMarkersRequest::default(), 1);
    for api in ["CreateTopics", "CreateAcls", "WriteTxnMarkers"] {
        await_entry(&broker, &[("principal", "User:admin"), ("api", api), ("result", "allowed")]);
    }

    std::fs::rename(broker.files.path("audit.log"), broker.files.path("audit.log.1")).expect("our own folder");
    eventually(LIMIT, "the broker writes to a new file", || {
        broker.login("bob");
        entries(&broker, "audit.log", &[("principal", "User:bob")]).pop()
    });
    (0..9).for_each(|_| assert_eq!(alice.write_code("forbidden"), TOPIC_DENIED));
    assert!(broker.stop(LIMIT).success());
    let count = |wanted: &[(&str, &str)]| -> u64 {
        let all = ["audit.log.1", "audit.log"].into_iter().flat_map(|file| entries(&broker, file, wanted));
        all.map(|entry| entry["count"].as_u64().expect("a count")).sum()
    };
    assert_eq!(count(&write("forbidden", "denied")), 10, "every denial is counted");
    assert_eq!(count(&write("hers", "allowed")), 1, "once for a session and a topic");
    assert_eq!(count(&[by_alice[0], ("resource", "filtered")]), 0, "a filter is no denial");
}

#[test]
fn log_levels_need_the_clusters_acls_and_do_not_silence_the_audit_log() {
    let broker = Secured::new(SASL).with(&ACLS).with(&["audit.log.file={files}/audit.log"]).started();
    for (user, code, result) in [("admin", 0, "allowed"), ("alice", CLUSTER_DENIED, "denied")] {
        let mut wire = broker.login(user);
        assert_eq!(wire.alter_config((BROKER_LOGGER, "1"), SET, "root", "FATAL").0, code);
        assert_eq!(wire.describe_configs((BROKER_LOGGER, "1"), None).error_code, code);
        await_entry(&broker, &[("principal", user), ("api", "IncrementalAlterConfigs"), ("result", result)]);
    }
}
