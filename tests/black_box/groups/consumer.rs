//! Groups with KIP-848's protocol (`group.protocol=consumer`): real clients, group configs, and bad input.

use harness::requests::{self, text, topic_name};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListConfigResourcesRequest, ListGroupsRequest,
    OffsetFetchRequest,
};
use rand::RngExt;

use super::{PARTITIONS, PAUSE, QUICK, coordinator, rounds};
use crate::support::broker::{Broker, Options};
use crate::support::clients::run_tool;
use crate::support::cluster::Cluster;
use crate::support::heartbeats::{join, join_by_regex};
use crate::support::load::{LIMIT, Record, create_topic, produce};
use crate::support::members::Group;
use crate::support::pump::Pump;
use crate::support::wire::{DELETE, SET, Wire};
use crate::support::{commits, eventually, fresh_name, random_from_environment, shared};

const SETTINGS: [&str; 5] = [
    QUICK,
    "group.consumer.heartbeat.interval.ms=200",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.session.timeout.ms=20000",
    "group.consumer.min.session.timeout.ms=300",
];
const GROUP: i8 = 32;
const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";

const UNKNOWN_MEMBER_ID: i16 = 25;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const FENCED_MEMBER_EPOCH: i16 = 110;
const UNRELEASED_INSTANCE_ID: i16 = 111;
const UNSUPPORTED_ASSIGNOR: i16 = 112;
const STALE_MEMBER_EPOCH: i16 = 113;
const INVALID_REGULAR_EXPRESSION: i16 = 128;

fn await_type(broker: &Broker, group: &Group, expected: &str) {
    let request = ListGroupsRequest::default().with_types_filter(vec![text(expected)]);
    eventually(LIMIT, &format!("the group is stable, of type {expected}"), || {
        let mut listed = broker.connect().ask(&request, 5).groups.into_iter();
        let found = listed.find(|it| it.group_id.as_str() == group.name())?;
        ((&*found.group_type, &*found.group_state) == (expected, "Stable")).then_some(())
    });
}

#[test]
fn a_running_group_changes_its_protocol_in_both_directions() {
    let broker = Broker::start_with(Options::with(&SETTINGS));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", PARTITIONS as i32, &[]);
    let pump = Pump::start(&bootstrap, "t", PARTITIONS, random_from_environment("CHRONIK_CAMPAIGN_SEED").random());
    pump.set_pause(PAUSE);
    for strategy in ["range", "cooperative-sticky"].into_iter().cycle().take(rounds(2) as usize) {
        let mut group = Group::new(&bootstrap, "t", PARTITIONS, strategy);
        // After a member has left, librdkafka's sticky assignor has user data in its assignments.
        let mut members = vec![group.join(), group.join()];
        group.await_owners(2);
        members.pop();
        group.await_owners(1);
        for (is_classic, kind) in [(false, "consumer"), (true, "classic")] {
            members.push(if is_classic { group.join() } else { group.join_with_assignor("uniform") });
            group.await_owners(2);
            await_type(&broker, &group, "consumer");
            group.advance_each(20);
            members.remove(0);
            group.await_owners(1);
            await_type(&broker, &group, kind);
            group.advance_each(20);
            group.check_committed();
        }
        drop(members);
        group.check_committed();
        group.check_history();
    }
    pump.finish();
}

#[test]
#[ignore = "kills brokers in rounds: cargo xtask groups"]
fn members_keep_their_partitions_when_their_coordinator_dies() {
    let mut cluster = Cluster::with(&SETTINGS);
    create_topic(&cluster.bootstrap(), "t", PARTITIONS as i32, &[]);
    let seed = random_from_environment("CHRONIK_CAMPAIGN_SEED").random();
    let pump = Pump::start(&cluster.bootstrap(), "t", PARTITIONS, seed);
    pump.set_pause(PAUSE);
    let mut group = Group::new(&cluster.bootstrap(), "t", PARTITIONS, "range");
    let mut members = vec![group.join_with_assignor("range"), group.join_with_assignor("range")];
    for _ in 0..rounds(3) {
        group.await_owners(2);
        let coordinator = coordinator(&cluster, group.name());
        members.push(group.join_with_assignor("range"));
        cluster[coordinator].kill();
        group.await_owners(3);
        group.advance_each(100);
        group.check_committed();
        cluster.launch(&[coordinator]);
        cluster.await_in_sync(&[1, 2, 3]);
        members.remove(0);
    }
    group.await_all(&pump.finish());
    drop(members);
    group.check_committed();
    group.check_history();
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tools_consume_and_describe_a_group() {
    let ((bootstrap, topic), group) = (shared::new_topic("consumed", 1, &[]), fresh_name("tools"));
    produce(&bootstrap, &topic, 0, &[], &[Record::of("one"), Record::of("two")]);
    let arguments = format!("--topic {topic} --group {group} --from-beginning --max-messages 2 --timeout-ms 30000");
    let arguments = format!("{arguments} --command-property group.protocol=consumer");
    assert_eq!(run_tool("consumer.ConsoleConsumer", &bootstrap, &arguments), "one\ntwo\n");
    assert_eq!(Wire::connect(&bootstrap).ask(&join(&group, "the-member", &[&topic]), 1).error_code, 0);
    let described = run_tool("consumer.group.ConsumerGroupCommand", &bootstrap, &format!("--group {group} --describe"));
    let row = described.lines().find(|line| line.starts_with(&group)).expect("a row");
    assert_eq!(Vec::from_iter(row.split_whitespace().skip(2).take(5)), ["0", "2", "2", "0", "the-member"]);
}

#[test]
fn a_groups_configs_set_its_times_and_outlast_a_restart() {
    let mut broker = Broker::start_with(Options::with(&SETTINGS));
    let mut wire = broker.connect();
    for (name, value) in [(SESSION, "60001"), (SESSION, "soon"), (HEARTBEAT, "99"), ("retention.ms", "1")] {
        let (code, message) = wire.alter_config((GROUP, "g"), SET, name, value);
        assert!(code == INVALID_CONFIG && message.contains(name), "{code}: {message}");
    }
    assert_eq!(wire.alter_config((GROUP, ""), SET, SESSION, "500").0, INVALID_REQUEST);
    assert_eq!(wire.alter_config((GROUP, "g"), SET, SESSION, "500").0, 0);
    assert_eq!(wire.alter_config((GROUP, "g"), SET, HEARTBEAT, "150").0, 0);
    broker.kill();
    broker.launch();

    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    assert_eq!([wire.config((GROUP, "g"), SESSION), wire.config((GROUP, "h"), SESSION)], ["500", "20000"]);
    let list = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
    assert_eq!(&*wire.ask(&list, 1).config_resources[0].resource_name, "g");
    assert_eq!(wire.ask(&join("g", "silent", &["t"]), 1).heartbeat_interval_ms, 150);
    eventually(LIMIT, "its session ends", || wire.describe_consumer_group("g").members.is_empty().then_some(()));
    [SESSION, HEARTBEAT].iter().for_each(|name| assert_eq!(wire.alter_config((GROUP, "g"), DELETE, name, "").0, 0));
    assert!(wire.ask(&list, 1).config_resources.is_empty());
}

#[test]
fn a_regex_finds_topics_that_are_created_later() {
    let ((bootstrap, topic), group) = (shared::new_topic("matched", 1, &[]), fresh_name("regex"));
    let (mut wire, mut observer) = (Wire::to_coordinator(&bootstrap, &group), Wire::connect(&bootstrap));
    assert_eq!(wire.ask(&join_by_regex(&group, "m", &format!("{topic}(-later)?")), 1).error_code, 0);
    let expected = [topic.clone(), format!("{topic}-later")];
    for name in [&format!("{topic}-later-still"), &expected[1]] {
        assert_eq!(observer.create_topic(name, 1, 1).error_code, 0);
    }
    eventually(LIMIT, "it has both", || (wire.assigned_topics(&group, &mut observer) == expected).then_some(()));
}

#[test]
fn bad_requests_get_kafkas_errors_and_change_nothing() {
    let ((bootstrap, topic), group) = (shared::new_topic("guarded", 1, &[]), fresh_name("bad"));
    let mut wire = Wire::to_coordinator(&bootstrap, &group);
    let joining = |member| join(&group, member, &[&topic]);
    let epoch = wire.ask(&joining("m").with_instance_id(Some(text("i"))), 1).member_epoch;
    let before = wire.describe_consumer_group(&group);
    for (request, code) in [
        (requests::consumer_group_heartbeat(&group, "m", epoch + 1), FENCED_MEMBER_EPOCH),
        (requests::consumer_group_heartbeat(&group, "stranger", epoch), UNKNOWN_MEMBER_ID),
        (requests::consumer_group_heartbeat(&group, "m", -3), INVALID_REQUEST),
        (joining(""), INVALID_REQUEST),
        (joining("n").with_rebalance_timeout_ms(-1), INVALID_REQUEST),
        (joining("n").with_rebalance_timeout_ms(-1).with_topic_partitions(None), FENCED_MEMBER_EPOCH),
        (joining("n").with_subscribed_topic_names(None), INVALID_REQUEST),
        (joining("n").with_instance_id(Some(text("i"))), UNRELEASED_INSTANCE_ID),
        (joining("n").with_server_assignor(Some(text("sticky"))), UNSUPPORTED_ASSIGNOR),
        (join_by_regex(&group, "n", "a("), INVALID_REGULAR_EXPRESSION),
        (join_by_regex(&group, "n", "((a{1000}){1000}){1000}"), INVALID_REGULAR_EXPRESSION),
    ] {
        assert_eq!(wire.ask(&request, 1).error_code, code, "{request:?}");
    }
    for (member, epoch, code) in
        [("m", epoch + 1, STALE_MEMBER_EPOCH), ("n", epoch, UNKNOWN_MEMBER_ID), ("m", epoch, 0)]
    {
        let commit = commits::commit(&group, &topic, 0..1, 0, "").with_generation_id_or_member_epoch(epoch);
        assert_eq!(wire.ask(&commit.with_member_id(text(member)), 9).topics[0].partitions[0].error_code, code);
        let fetch = OffsetFetchRequestGroup::default().with_group_id(GroupId(text(&group))).with_topics(None);
        let fetch = fetch.with_member_id(Some(text(member))).with_member_epoch(epoch);
        assert_eq!(wire.ask(&OffsetFetchRequest::default().with_groups(vec![fetch]), 9).groups[0].error_code, code);
    }
    assert_eq!(wire.describe_consumer_group(&group), before);
    let thrice = vec![GroupId(text(&group)); 3];
    assert_eq!(wire.ask(&ConsumerGroupDescribeRequest::default().with_group_ids(thrice.clone()), 0).groups.len(), 1);
    assert_eq!(wire.ask(&DescribeGroupsRequest::default().with_groups(thrice), 5).groups.len(), 1);
    assert_eq!(before.members[0].subscribed_topic_names, [topic_name(&topic)]);
}
