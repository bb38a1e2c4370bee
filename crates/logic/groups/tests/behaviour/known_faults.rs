//! Regression tests for known bugs of group coordinators. The requests use the syntax of `transcripts`.

use groups::record::{GroupValue, Key};
use groups::{Groups, Response, Settings};

use super::broker::{Broker, EPOCH_MS};
use super::metadata::Metadata;
use super::transcripts::Stage;

/// Members a-1 and b-2, stable in generation 1.
fn two_members(options: &str) -> Stage {
    let mut stage = Stage::default();
    stage.play(&format!("join a old {options}\njoin b old {options}\ntime 6000\nsync a-1 1 a-1=x b-2=y\nsync b-2 1"));
    stage
}

fn replay(groups: &mut Groups, offset: i64, key: Key<'_>, value: Option<&[u8]>) {
    groups.replay(offset, &key.write(), value).unwrap();
}

#[test]
fn tombstones_of_unknown_groups_and_offsets_are_no_error() {
    let mut groups = Groups::new(Settings::default(), Metadata::with("t"));
    replay(&mut groups, 0, Key::Group { group_id: "g" }, None);
    replay(&mut groups, 1, Key::Offset { group_id: "g", topic: "t", partition: 0 }, None);
    assert_eq!(groups.records().count(), 0);
}

#[test]
fn records_of_other_kinds_of_groups_are_skipped() {
    let mut groups = Groups::new(Settings::default(), Metadata::with("t"));
    groups.replay(0, b"\0\x03\0\x01g", Some(b"\0\0\0\0\0\x01\0")).unwrap();
    groups.replay(1, b"\0\x63whatever", None).unwrap();
}

#[test]
fn the_log_may_have_gaps() {
    let mut stage = Stage::default();
    stage.play("commit - -1 t:0=5");
    let record = stage.broker.log.remove(0);
    let mut groups = Groups::new(Settings::default(), Metadata::with("t"));
    groups.replay(1_000, &record.key, record.value.as_deref()).unwrap();
    groups.replay(5_000, &record.key, record.value.as_deref()).unwrap();
    stage.broker.groups = groups;
    stage.broker.high_watermark = 5_000;
    stage.broker.call(|groups, now, effects| groups.on_loaded(now, effects));
    // The last record is not below the high watermark yet.
    assert_eq!(stage.play("fetch t:0"), "= Empty\n");
}

#[test]
fn the_id_of_a_deleted_group_can_be_used_for_plain_offsets() {
    let mut stage = Stage::default();
    stage.play("join a old\ntime 3000\nsync a-1 1\ncommit a-1 1 t:0=5 u:0=5\nleave a-1\ndelete-group");
    stage.play("commit - -1 t:0=6\nfail-over");
    assert_eq!(stage.play("fetch"), "7: offsets [t:0=6]\n= Empty\n");
    assert_eq!(stage.play("list"), "8: groups [g(,Empty)]\n= Empty\n");
}

#[test]
fn the_longest_retention_does_not_overflow() {
    let mut stage = Stage::default();
    stage.play(&format!("set retention={}\nfail-over\ncommit - -1 t:0=5\ntime 3000000", i32::MAX));
    assert_eq!(stage.play("fetch"), "2: offsets [t:0=5]\n= Empty\n");
}

#[test]
fn a_new_member_that_waits_five_minutes_for_a_rebalance_is_removed() {
    let mut stage = two_members("session=1800000 rebalance=1800000");
    stage.play("join c old\ntime 305999");
    assert_eq!(
        stage.play("time 306000"),
        "5: UNKNOWN_MEMBER_ID id=\nremoved c-3: waited too long for their first rebalance\n= PreparingRebalance\n"
    );
}

#[test]
fn once_a_new_member_has_joined_its_session_timeout_counts() {
    let mut stage = Stage::default();
    stage.play("join a old session=10000\ntime 3000\nsync a-1 1\ntime 12999");
    assert_eq!(stage.play("describe").lines().last(), Some("= Stable"));
    assert_eq!(stage.play("time 13000").lines().last(), Some("= Empty"));
}

#[test]
fn a_rebalance_stops_waiting_for_a_pending_member_that_leaves_or_expires() {
    for end in ["leave c-3", "time 16000"] {
        let mut stage = two_members("session=30000");
        stage.play("join c session=10000\njoin a id=a-1 session=30000 topics=u");
        assert_eq!(stage.play("join b id=b-2 session=30000"), "= PreparingRebalance\n");
        assert!(stage.play(end).contains("b-2 joined, generation 2"), "{end}");
    }
}

#[test]
fn a_member_that_never_syncs_is_removed() {
    let mut stage = Stage::default();
    stage.play("join a old rebalance=20000\njoin b old rebalance=20000\ntime 6000\nsync b-2 1");
    // The leader is alive, and never assigns.
    stage.play("time 15000\nheartbeat a-1 1\ntime 24000\nheartbeat a-1 1\ntime 25999");
    let removed = "removed a-1: did not sync in time\n3: REBALANCE_IN_PROGRESS\n= PreparingRebalance\n";
    assert_eq!(stage.play("time 26000"), removed);
    assert_eq!(stage.play("heartbeat a-1 1"), "6: UNKNOWN_MEMBER_ID\n= PreparingRebalance\n");
}

#[test]
fn pending_members_count_towards_the_group_size_limit() {
    let mut stage = Stage::default();
    stage.play("set max=2\nfail-over\njoin a\njoin b");
    assert_eq!(stage.play("join c"), "3: GROUP_MAX_SIZE_REACHED id=\n= Empty\n");
    stage.play("join a id=a-1");
    assert_eq!(stage.play("join c"), "5: GROUP_MAX_SIZE_REACHED id=\n= PreparingRebalance\n");
}

#[test]
fn after_the_size_limit_drops_the_first_members_to_rejoin_stay() {
    let mut stage = two_members("");
    stage.play("set max=1\nfail-over\njoin b id=b-2");
    let evicted = stage.play("join a id=a-1");
    assert!(evicted.contains("6: GROUP_MAX_SIZE_REACHED") && evicted.contains("5: b-2 joined"), "{evicted}");
}

#[test]
fn a_static_member_that_rejoins_gets_a_new_id_that_survives_a_fail_over() {
    let mut stage = Stage::default();
    stage.play("join a instance=i\ntime 3000\nsync i-1 1 i-1=x\njoin a instance=i\nfail-over");
    assert_eq!(stage.play("heartbeat i-1 1 instance=i"), "4: FENCED_INSTANCE_ID\n= Stable\n");
    assert_eq!(stage.play("sync i-2 1 instance=i"), "5: assigned [x], consumer range\n= Stable\n");
}

#[test]
fn a_static_member_that_rejoins_while_the_leader_assigns_begins_a_rebalance() {
    let mut stage = Stage::default();
    stage.play("join a old\njoin b instance=i\ntime 6000\nsync i-2 1");
    assert_eq!(stage.play("join b instance=i"), "3: FENCED_INSTANCE_ID\n= PreparingRebalance\n");
}

#[test]
fn a_static_member_that_rejoins_brings_new_timeouts() {
    let mut stage = Stage::default();
    stage.play("join a instance=i session=10000\ntime 3000\nsync i-1 1\njoin a instance=i session=20000\ntime 22999");
    assert_eq!(stage.play("describe").lines().last(), Some("= Stable"));
    assert_eq!(stage.play("time 23000").lines().last(), Some("= Empty"));
}

#[test]
fn a_rebalance_does_not_remove_static_members_that_are_away() {
    let mut stage = Stage::default();
    stage.play("join a old rebalance=5000\njoin b instance=i session=100000 rebalance=5000\ntime 5000");
    stage.play("sync a-1 1\nsync i-2 1\njoin a id=a-1 rebalance=5000");
    assert!(stage.play("time 10000").contains("members [a-1 i-2=i]"));
    // The absent static member is also exempt from the sync deadline until it returns.
    stage.play("sync a-1 2 a-1=x i-2=y\ntime 14000\nheartbeat a-1 2\ntime 20000\nheartbeat a-1 2");
    assert_eq!(stage.play("sync i-2 2 instance=i"), "9: assigned [y], consumer range\n= Stable\n");
}

#[test]
fn a_commit_without_generation_may_name_an_instance_id() {
    let mut stage = Stage::default();
    stage.play("commit - -1 t:0=5 instance=i");
    assert_eq!(stage.play("commit - -1 t:0=6 instance=i"), "write 2: g t:0=6\n2: t:0 committed\n= Empty\n");
}

#[test]
fn no_offset_expires_during_a_rebalance() {
    let mut stage = Stage::default();
    stage.play("set retention=1\nfail-over\ncommit - -1 u:0=5\ntime 590000");
    assert_eq!(stage.play("join a old rebalance=900000 session=900000\ntime 592999"), "= PreparingRebalance\n");
    stage.play("time 593000\njoin b old rebalance=900000 session=900000");
    assert_eq!(
        stage.play("time 1300000"),
        "3: UNKNOWN_MEMBER_ID id=\nremoved b-2: waited too long for their first rebalance\n= PreparingRebalance\n"
    );
    assert_eq!(stage.play("fetch"), "4: offsets [u:0=5]\n= PreparingRebalance\n");
}

#[test]
fn offset_retention_starts_when_the_group_becomes_empty() {
    let mut stage = Stage::default();
    stage.play("set retention=20\nfail-over\njoin a old session=1800000\ntime 3000\nsync a-1 1\ncommit a-1 1 t:0=5");
    stage.play("time 1500000\nleave a-1\nfail-over\ntime 2699999");
    assert_eq!(stage.play("fetch"), "5: offsets [t:0=5]\n= Empty\n");
    assert_eq!(stage.play("time 3300000"), "write 1: g t:0 deleted; g deleted\n= no group\n");
}

#[test]
fn offset_retention_starts_at_the_commit_if_the_group_record_has_no_timestamp() {
    let mut broker = Broker::new(Settings::default());
    let value = GroupValue {
        protocol_type: "consumer",
        generation: 3,
        protocol: None,
        leader: None,
        state_timestamp_ms: -1,
        members: vec![],
    };
    let key = Key::Group { group_id: "g" };
    broker.groups = Groups::new(Settings::default(), Metadata::with("t"));
    replay(&mut broker.groups, 0, key, Some(&value.write()));
    let commit = groups::record::OffsetValue {
        offset: 5,
        leader_epoch: -1,
        metadata: "",
        commit_timestamp_ms: EPOCH_MS,
        expire_timestamp_ms: None,
        topic_id: None,
    };
    replay(&mut broker.groups, 1, Key::Offset { group_id: "g", topic: "t", partition: 0 }, Some(&commit.write()));
    broker.high_watermark = 2;
    broker.call(|groups, now, effects| groups.on_loaded(now, effects));
    broker.advance_to(3_600_000);
    let response = broker.ask(|groups, _, ticket, effects| groups.describe_group(ticket, "g", effects));
    std::assert_matches!(response, Response::DescribeGroup(Ok(_)));
}

#[test]
fn write_results_from_an_earlier_leadership_are_ignored() {
    let mut stage = Stage::default();
    stage.play("hold\ncommit - -1 t:0=5");
    let (write, _) = stage.broker.in_flight[0];
    assert_eq!(stage.play("unload"), "1: t:0 NOT_COORDINATOR\n= no group\n");
    stage.broker.call(|groups, now, effects| groups.on_replicated(write, now, effects));
    assert_eq!(stage.broker.done, []);
}

#[test]
fn while_the_log_is_loaded_only_heartbeats_succeed() {
    let mut stage = Stage::default();
    stage.play("hold\ncommit - -1 t:0=5");
    let log = std::mem::take(&mut stage.broker.log);
    stage.broker.groups = super::broker::replayed(&stage.broker, &log);
    assert!(stage.play("heartbeat a-1 1").contains("alive"));
    for request in ["join a", "sync a-1 1", "leave a-1", "commit - -1 t:0=5", "fetch", "delete-offsets t:0"] {
        assert!(stage.play(request).contains("COORDINATOR_LOAD_IN_PROGRESS"), "{request}");
    }
    for request in ["delete-group", "describe", "list", "topic-deleted t\nlist"] {
        assert!(stage.play(request).contains("COORDINATOR_LOAD_IN_PROGRESS"), "{request}");
    }
}
