//! How ACLs combine, and what a response leaves out. `rules` has the ACLs of each API.

use harness::requests::{self, text, topic_name};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::*;
use uuid::Uuid;

use super::rig::{ACLS, Link, SASL, Secured};
use crate::support::access::Kind::{Cluster, Group, Topic};
use crate::support::access::Operation::{self, *};
use crate::support::access::{CLUSTER, DENY, PREFIXED, TOPIC_DENIED, TRANSACTION_DENIED, allow};
use crate::support::cluster::LIMIT;
use crate::support::transactional_ids::Instance;
use crate::support::wire::*;
use crate::support::{commits, eventually, heartbeats};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const UNKNOWN_TOPIC_ID: i16 = 100;

/// A broker with ACLs and these topics, and connections of `admin` and `alice`. With one shard, both connections see a
/// change of ACLs at the same time.
fn start(settings: &[&str], topics: &[&str]) -> (Secured, Wire, Wire) {
    let broker = Secured::new(SASL).with(&ACLS).with(&["offsets.topic.num.partitions=1"]).with(settings);
    let broker = broker.shards(1).started();
    let (mut admin, alice) = (broker.login("admin"), broker.login("alice"));
    topics.iter().for_each(|topic| assert_eq!(admin.create_topic(topic, 1, 1).error_code, 0));
    (broker, admin, alice)
}

impl Wire {
    /// The error code of Metadata for this topic, which is not created.
    pub(super) fn describe_code(&mut self, topic: &str) -> i16 {
        self.ask(&requests::metadata(topic, false), 12).topics[0].error_code
    }

    pub(super) fn write_code(&mut self, topic: &str) -> i16 {
        self.produce(topic, 0, -1, batch(&[b"value"])).error_code
    }

    pub(super) fn end_offset(&mut self, topic: &str) -> i64 {
        self.ask(&fetch_request(topic, [0], 0, 1), FETCH_VERSION).responses[0].partitions[0].high_watermark
    }
}

fn bits(operations: &[Operation]) -> i32 {
    operations.iter().map(|operation| 1 << *operation as i32).sum()
}

#[test]
fn a_deny_beats_an_allow_and_patterns_match_as_in_kafka() {
    let (broker, mut admin, mut alice) = start(&[], &["shop.orders", "shop.secret", "shopping"]);
    let mut bob = broker.login("bob");
    let shop = allow("alice", All, Topic, "shop.").with_resource_pattern_type(PREFIXED);
    admin.set_acls("alice", &[shop, allow("alice", Write, Topic, "shop.secret").with_permission_type(DENY)]);
    let codes = ["shop.orders", "shop.secret", "shopping"].map(|topic| alice.write_code(topic));
    assert_eq!(codes, [0, TOPIC_DENIED, TOPIC_DENIED]);
    assert_eq!(alice.describe_code("shop.secret"), 0, "a DENY of Write does not deny Describe");
    assert_eq!(bob.write_code("shop.orders"), TOPIC_DENIED);

    admin.set_acls("*", &[allow("*", Write, Topic, "*")]);
    assert_eq!([bob.write_code("shop.secret"), alice.write_code("shop.secret")], [0, TOPIC_DENIED]);
    admin.set_acls("*", &[allow("*", All, Topic, "*").with_permission_type(DENY)]);
    assert_eq!([admin.write_code("shop.orders"), alice.write_code("shop.orders")], [0, TOPIC_DENIED]);
    admin.set_acls("*", &[]);

    for host in ["127.0.0.2", "127.0.0.2/31"] {
        admin.set_acls("bob", &[allow("bob", Describe, Topic, "shopping").with_host(text(host))]);
        let mut elsewhere = Link::from_host(2, &broker.bootstrap()).logged_in("bob");
        let described = elsewhere.try_ask(&requests::metadata("shopping", false), 12).expect("a response");
        assert_eq!([described.topics[0].error_code, bob.describe_code("shopping")], [0, TOPIC_DENIED]);
    }

    // ACLs outlive their topic.
    assert_eq!(alice.ask(&requests::delete_topic("shop.orders"), 5).responses[0].error_code, 0);
    assert_eq!(alice.create_topic("shop.orders", 1, 1).error_code, 0);
    assert_eq!(alice.write_code("shop.orders"), 0);
}

#[test]
fn everyone_is_allowed_only_where_nobody_has_an_acl() {
    let (_broker, mut admin, mut alice) = start(&["allow.everyone.if.no.acl.found=true"], &["open", "of-bob"]);
    assert_eq!(alice.write_code("of-bob"), 0);
    admin.set_acls("bob", &[allow("bob", Read, Topic, "of-").with_resource_pattern_type(PREFIXED)]);
    assert_eq!([alice.write_code("open"), alice.write_code("of-bob")], [0, TOPIC_DENIED]);
}

#[test]
fn the_allowed_parts_of_a_request_proceed() {
    let (_broker, mut admin, mut alice) = start(&[], &["hers", "other"]);
    let on_group = allow("alice", Read, Group, "hers");
    admin.set_acls("alice", &[allow("alice", All, Topic, "hers"), on_group]);
    let expected = [("hers".to_owned(), 0), ("other".to_owned(), TOPIC_DENIED)];
    let sorted = |mut rows: Vec<(String, i16)>| {
        rows.sort();
        rows
    };

    let [mut produce, second] = ["other", "hers"].map(|topic| requests::produce(topic, 0, -1, batch(&[b"value"])));
    produce.topic_data.extend(second.topic_data);
    let rows = alice.ask(&produce, PRODUCE_VERSION).responses.into_iter();
    assert_eq!(
        sorted(rows.map(|row| (row.name.to_string(), row.partition_responses[0].error_code)).collect()),
        expected
    );
    assert_eq!([admin.end_offset("hers"), admin.end_offset("other")], [1, 0]);

    let [mut fetch, second] = ["other", "hers"].map(|topic| fetch_request(topic, [0], 0, 1 << 20));
    fetch.topics.extend(second.topics);
    let rows = alice.ask(&fetch, FETCH_VERSION).responses.into_iter();
    assert_eq!(sorted(rows.map(|row| (row.topic.to_string(), row.partitions[0].error_code)).collect()), expected);

    eventually(LIMIT, "groups are served", || {
        alice.ask(&requests::find_group_coordinator("hers"), 3);
        alice.committed("hers", "hers").ok()
    });
    let [mut commit, second] = ["other", "hers"].map(|topic| commits::commit("hers", topic, 0..1, 1, ""));
    commit.topics.extend(second.topics);
    let rows = alice.ask(&commit, 8).topics.into_iter();
    assert_eq!(sorted(rows.map(|row| (row.name.to_string(), row.partitions[0].error_code)).collect()), expected);
    assert_eq!([admin.committed("hers", "hers"), admin.committed("hers", "other")], [Ok(1), Ok(-1)]);

    assert_eq!(admin.commit(&commits::commit("other", "other", 0..1, 1, "")), 0);
    let listed = alice.ask(&ListGroupsRequest::default(), 5).groups;
    assert_eq!(listed.iter().map(|group| group.group_id.as_str()).collect::<Vec<_>>(), ["hers"]);

    let delete = requests::delete_topic("other").with_topic_names(["other", "hers"].map(topic_name).to_vec());
    let rows = alice.ask(&delete, 5).responses.into_iter();
    assert_eq!(sorted(rows.map(|row| (row.name.unwrap_or_default().to_string(), row.error_code)).collect()), expected);
    assert_eq!([admin.describe_code("hers"), admin.describe_code("other")], [UNKNOWN_TOPIC_OR_PARTITION, 0]);
}

#[test]
fn responses_show_only_what_the_acls_allow() {
    let (_broker, mut admin, mut alice) = start(&[], &["hers"]);
    let of_cluster = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let on_topic = [allow("alice", Read, Topic, "hers"), allow("alice", AlterConfigs, Topic, "hers")];
    let others = [allow("alice", Create, Cluster, CLUSTER), allow("alice", Delete, Group, "hers")];
    let mut acls = [on_topic, others].concat();
    admin.set_acls("alice", &acls);
    let metadata = requests::metadata("hers", false).with_include_topic_authorized_operations(true);
    let expected = bits(&[Read, Describe, DescribeConfigs, AlterConfigs]);
    assert_eq!(alice.ask(&metadata, 12).topics[0].topic_authorized_operations, expected);
    assert_eq!(
        alice.ask(&DescribeTopicPartitionsRequest::default(), 0).topics[0].topic_authorized_operations,
        expected
    );
    assert_eq!(alice.ask(&of_cluster, 2).cluster_authorized_operations, 0, "not without Describe");
    alice.ask(&requests::find_group_coordinator("hers"), 3);
    eventually(LIMIT, "the group has an offset", || {
        (admin.commit(&commits::commit("hers", "hers", 0..1, 0, "")) == 0).then_some(())
    });
    let of_group = requests::describe_group("hers");
    let described = alice.ask(&of_group.with_include_authorized_operations(true), 5);
    assert_eq!(described.groups[0].authorized_operations, bits(&[Delete, Describe]));

    let created = alice.create_topic("blind", 1, 1);
    assert_eq!((created.error_code, created.topic_config_error_code), (0, TOPIC_DENIED));
    assert_eq!(created.configs.unwrap_or_default(), []);

    acls.extend([allow("alice", Describe, Cluster, CLUSTER), allow("alice", DescribeConfigs, Topic, "seen")]);
    admin.set_acls("alice", &acls);
    assert_eq!(alice.ask(&of_cluster, 2).cluster_authorized_operations, bits(&[Create, Describe]));
    let with_cluster = metadata.with_include_cluster_authorized_operations(true);
    assert_eq!(alice.ask(&with_cluster, 10).cluster_authorized_operations, bits(&[Create, Describe]));
    assert_ne!(alice.create_topic("seen", 1, 1).configs.unwrap_or_default(), []);
}

#[test]
fn an_unknown_topic_is_called_unknown_only_by_id_or_with_describe() {
    let (_broker, mut admin, mut alice) = start(&[], &[]);
    let id = Uuid::new_v4();
    let described = alice.ask(&requests::metadata_by_id(id), 12);
    let mut produce = requests::produce("", 0, -1, batch(&[b"value"]));
    produce.topic_data[0].topic_id = id;
    let mut fetch = fetch_request("", [0], 0, 1);
    fetch.topics[0].topic_id = id;
    let produced = alice.ask(&produce, 13).responses[0].partition_responses[0].error_code;
    let fetched = alice.ask(&fetch, 13).responses[0].partitions[0].error_code;
    assert_eq!([described.topics[0].error_code, produced, fetched], [UNKNOWN_TOPIC_ID; 3]);

    admin.set_acls("alice", &[allow("alice", Describe, Topic, "missing")]);
    assert_eq!(alice.describe_code("missing"), UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(alice.ask(&requests::delete_topic("missing"), 5).responses[0].error_code, UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(alice.write_code("missing"), TOPIC_DENIED);
}

#[test]
fn a_denied_batch_is_not_written_whatever_the_request_says() {
    let (_broker, mut admin, mut alice) = start(&[], &["hers", "other"]);
    admin.set_acls("alice", &[allow("alice", Write, Topic, "hers")]);
    // CVE-2018-17196: the batch is transactional, and the request has no transactional id.
    assert_eq!(alice.produce("hers", 0, -1, Instance::unknown("id").batch(0, b"value")).error_code, TRANSACTION_DENIED);

    alice.send(&requests::produce("hers", 0, 0, batch(&[b"value"])), PRODUCE_VERSION);
    assert_eq!(alice.produce("hers", 0, -1, batch(&[b"value"])).base_offset, 1);
    // With acks=0 there is no response, so only the end of the connection can tell the producer.
    alice.send(&requests::produce("other", 0, 0, batch(&[b"value"])), PRODUCE_VERSION);
    assert!(alice.is_closed());
    assert_eq!(admin.produce("other", 0, -1, batch(&[b"value"])).base_offset, 0);
}

#[test]
fn a_regex_matches_only_the_topics_that_the_member_may_describe() {
    let (broker, mut admin, mut alice) = start(&[], &["t-open", "t-secret"]);
    let mut acls = vec![allow("alice", Read, Group, "g"), allow("alice", Describe, Topic, "t-open")];
    admin.set_acls("alice", &acls);
    eventually(LIMIT, "the group is served", || {
        admin.ask(&requests::find_group_coordinator("g"), 3);
        (alice.ask(&heartbeats::join_by_regex("g", "m", "t-.*"), 1).error_code == 0).then_some(())
    });
    let mut await_topics = |expected: &[&str]| {
        let mut observer = broker.login("admin");
        eventually(LIMIT, "it has them", || (alice.assigned_topics("g", &mut observer) == expected).then_some(()));
    };
    await_topics(&["t-open"]);
    acls.push(allow("alice", Describe, Topic, "t-secret"));
    admin.set_acls("alice", &acls);
    await_topics(&["t-open", "t-secret"]);
}

#[test]
fn only_those_who_may_describe_the_cluster_learn_its_busiest_users() {
    use extensions::LOAD_TAG;
    let (broker, mut admin, mut alice) = start(&[], &[]);
    let question = r#"{"busiest": {"rows": 9}}"#;
    let request = requests::describe_cluster_extension(LOAD_TAG, question);
    let denied = alice.ask(&request, 1);
    assert!(denied.error_code != 0 && denied.unknown_tagged_fields.is_empty());
    admin.set_acls("alice", &[allow("alice", Describe, Cluster, CLUSTER)]);
    eventually(LIMIT, "the answer names her", || {
        let answer = alice.ask(&request, 1).unknown_tagged_fields.remove(&LOAD_TAG)?;
        String::from_utf8_lossy(&answer).contains(r#""user":"alice""#).then_some(())
    });
    let page = broker.admin_get("/?view=top").expect("it answers");
    assert!(page.starts_with("HTTP/1.1 401") && !page.contains("alice"), "{page}");
}

#[test]
fn only_those_who_may_alter_the_cluster_reach_the_store() {
    use kafka_protocol::ResponseError::{ClusterAuthorizationFailed, InvalidRequest};
    const RESTORE_TAG: i32 = 10_090;
    let (_broker, mut admin, mut alice) = start(&[], &[]);
    let search = requests::describe_cluster_extension(RESTORE_TAG, "malformed");
    let mut restore = requests::create_topic("hers", 1, 1, &[]);
    restore.topics[0].unknown_tagged_fields.insert(RESTORE_TAG, "malformed".into());
    let denied = [ClusterAuthorizationFailed.code(), TOPIC_DENIED];
    for (operation, codes) in [(Describe, denied), (Alter, [InvalidRequest.code(); 2])] {
        admin.set_acls("alice", &[allow("alice", All, Topic, "hers"), allow("alice", operation, Cluster, CLUSTER)]);
        assert_eq!([alice.ask(&search, 1).error_code, alice.ask(&restore, 7).topics[0].error_code], codes);
    }
}

#[test]
fn the_right_to_create_a_topic_does_not_bring_a_deleted_one_back() {
    const DELETED_TAG: i32 = 17_250;
    let (broker, mut admin, mut alice) = start(&[], &[]);
    let id = admin.create_topic("secret", 1, 1).topic_id;
    assert_eq!(admin.write_code("secret"), 0);
    assert_eq!(admin.ask(&requests::delete_topic("secret"), 5).responses[0].error_code, 0);
    let undelete = requests::create_topic_from("hers", 0, DELETED_TAG, id.as_bytes().to_vec()).with_timeout_ms(30_000);
    let purge = requests::delete_topic_by_id(id).with_timeout_ms(0);
    let purge = purge.with_unknown_tagged_field(DELETED_TAG, Vec::new().into());
    let describe = |tag| requests::describe_cluster_extension(tag, Vec::new());

    let hers = allow("alice", All, Topic, "hers");
    admin.set_acls("alice", std::slice::from_ref(&hers));
    assert_eq!(alice.ask(&undelete, 7).topics[0].error_code, TOPIC_DENIED);
    assert_eq!(alice.ask(&purge, 6).responses[0].error_code, TOPIC_DENIED);
    assert_ne!(alice.ask(&describe(DELETED_TAG), 1).error_code, 0);
    assert_eq!(alice.ask(&describe(7), 1).error_code, 0, "a later Kafka may add a field");

    admin.set_acls("alice", &[hers, allow("alice", Alter, Cluster, CLUSTER)]);
    assert_eq!(alice.ask(&undelete, 7).topics[0].error_code, 0);
    eventually(LIMIT, "its record is back", || (broker.login("alice").end_offset("hers") == 1).then_some(()));
}

#[test]
fn a_repeated_group_does_not_reveal_the_offsets_of_a_hidden_topic() {
    let (_broker, mut admin, mut alice) = start(&[], &["hidden"]);
    eventually(LIMIT, "the offset is committed", || {
        admin.ask(&requests::find_group_coordinator("c"), 3);
        (admin.commit(&commits::commit("c", "hidden", 0..1, 0, "")) == 0).then_some(())
    });
    admin.set_acls("alice", &[allow("alice", Describe, Group, "*")]);
    let group = |(id, topics)| OffsetFetchRequestGroup::default().with_group_id(GroupId(text(id))).with_topics(topics);
    let groups = [("a", None), ("a", None), ("b", Some(Vec::new())), ("c", None)].map(group);
    let found = alice.ask(&OffsetFetchRequest::default().with_groups(groups.into()), 8).groups;
    assert!(found.iter().all(|group| group.error_code == 0 && group.topics.is_empty()), "{found:?}");
}
