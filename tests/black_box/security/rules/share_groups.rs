//! The cases of the APIs about share groups.

use harness::requests;
use kafka_protocol::messages::{ApiKey, ShareFetchRequest};

use super::case::{Case, LEFT_OUT};
use super::scene::{Call, Setup};
use crate::security::rig::{ACLS, SASL, Secured};
use crate::support::access::Kind::{Group, Topic};
use crate::support::access::Operation::*;
use crate::support::access::{GROUP_DENIED, TOPIC_DENIED, allow};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::share_sessions::{ACCEPT, ShareSession, delivered};
use crate::support::wire::batch;

pub(super) fn cases(key: ApiKey) -> Option<Vec<Case>> {
    let on_group =
        |name, operation, ask| Case::new(name, ask).needs(&[(operation, Group)], GROUP_DENIED).setup(Setup::ShareGroup);
    let on_both = |name, (group, topic), ask| on_group(name, group, ask).needs(&[(topic, Topic)], TOPIC_DENIED);
    Some(match key {
        ApiKey::ShareGroupHeartbeat => vec![on_both("of a new member", (Read, Describe), join).changes()],
        ApiKey::ShareGroupDescribe => {
            vec![on_both("with a member", (Describe, Describe), describe).setup(Setup::ShareMember)]
        }
        ApiKey::DescribeShareGroupOffsets => vec![
            on_both("by name", (Describe, Describe), |call| offsets(call, true)),
            on_group("all topics", Describe, |call| offsets(call, false)).needs(&[(Describe, Topic)], LEFT_OUT),
        ],
        ApiKey::AlterShareGroupOffsets => vec![on_both("an offset", (Read, Read), alter).changes()],
        ApiKey::DeleteShareGroupOffsets => vec![on_both("a topic", (Delete, Read), delete).changes()],
        ApiKey::ShareFetch => vec![on_both("a partition", (Read, Read), fetch)],
        ApiKey::ShareAcknowledge => vec![on_both("a partition", (Read, Read), acknowledge)],
        _ => return None,
    })
}

fn join(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    Some(call.ask(&requests::join_share_group(name, "member", &[name]))?.error_code)
}

fn describe(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::describe_share_group(&call.scene.name))?.groups[0].error_code)
}

fn offsets(call: &mut Call, is_named: bool) -> Option<i16> {
    let name = call.scene.name.as_str();
    let request = if is_named {
        requests::describe_share_offset(name, name, 0)
    } else {
        requests::describe_all_share_offsets(name)
    };
    let group = call.ask(&request)?.groups.remove(0);
    let of_partition = group.topics.first().map_or(LEFT_OUT, |topic| topic.partitions[0].error_code);
    assert_eq!(of_partition == 0, call.responses.contains("start_offset: 1"), "{call}");
    Some(if group.error_code == 0 { of_partition } else { group.error_code })
}

fn alter(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    let response = call.ask(&requests::alter_share_offsets(name, name, [(0, 0)]))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

fn delete(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    let response = call.ask(&requests::delete_share_offsets(name, &[name]))?;
    Some(if response.error_code == 0 { response.responses[0].error_code } else { response.error_code })
}

fn fetch(call: &mut Call) -> Option<i16> {
    let response = call.ask(&ShareSession::new(&call.scene.name, call.scene.id).fetch(0..1, 1).with_max_wait_ms(0))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

fn acknowledge(call: &mut Call) -> Option<i16> {
    let mut session = ShareSession::new(&call.scene.name, call.scene.id);
    call.ask(&session.fetch(0..0, 0))?;
    let response = call.ask(&session.acknowledge(0, &[]))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

#[test]
fn a_share_session_obeys_acls_that_change_while_it_waits_and_its_byte_quota() {
    let settings = ["offsets.topic.num.partitions=1", "log.retention.ms=-1"];
    let broker = Secured::new(SASL).with(&ACLS).with(&settings).shards(1).started();
    let (mut admin, mut alice) = (broker.login("admin"), broker.login("alice"));
    let mut session = ShareSession::new("g", admin.create_topic("t", 1, 1).topic_id);
    eventually(LIMIT, "the group exists", || {
        admin.ask(&requests::find_group_coordinator("g"), 3);
        (admin.ask(&requests::alter_share_offsets("g", "t", [(0, 0)]), 0).error_code == 0).then_some(())
    });
    let acls = [allow("alice", Read, Group, "g"), allow("alice", Read, Topic, "t")];
    admin.set_acls("alice", &acls);
    assert_eq!(delivered(&alice.ask(&session.fetch(0..1, 0), 2)), []);
    for (offset, left) in (0..).zip(acls.chunks(1)) {
        let waiting = alice.send(&session.fetch(0..0, 1), 2);
        admin.set_acls("alice", left);
        assert_eq!(admin.produce("t", 0, -1, batch(&[b"job"])).error_code, 0);
        alice.receive::<ShareFetchRequest>(2, waiting);
        admin.set_acls("alice", &acls);
        session.next_epoch = 0;
        assert_eq!(delivered(&alice.ask(&session.fetch(0..1, 1), 2)), [(0, offset, 1)], "it is the first delivery");
        assert_eq!(alice.ask(&session.acknowledge(0, &[(offset, ACCEPT)]), 2).error_code, 0);
    }

    admin.set_quota(&[("user", Some("alice"))], "consumer_byte_rate", Some(1_000.0));
    (0..2).for_each(|_| assert_eq!(admin.produce("t", 0, -1, batch(&[&[7; 200_000]])).error_code, 0));
    let first = alice.ask(&session.fetch(0..0, 2), 2);
    let other = broker.login("alice").ask(&session.fetch(0..1, 2).with_share_session_epoch(0), 2);
    assert_eq!([first, other].map(|it| (delivered(&it).len(), it.throttle_time_ms > 0)), [(1, true), (0, true)]);
}
