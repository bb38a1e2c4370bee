//! The cases of the APIs about the members and offsets of share groups.

use kafka_protocol::messages::ApiKey;

use super::case::{Case, LEFT_OUT};
use super::scene::{Call, Setup};
use crate::support::access::Kind::{Group, Topic};
use crate::support::access::Operation::*;
use crate::support::access::{GROUP_DENIED, TOPIC_DENIED};
use crate::support::share_groups;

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
        _ => return None,
    })
}

fn join(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    Some(call.ask(&share_groups::join(name, "member", &[name]))?.error_code)
}

fn describe(call: &mut Call) -> Option<i16> {
    Some(call.ask(&share_groups::describe(&call.scene.name))?.groups[0].error_code)
}

fn offsets(call: &mut Call, is_named: bool) -> Option<i16> {
    let name = call.scene.name.as_str();
    let group = call.ask(&share_groups::offsets(name, is_named.then_some(name)))?.groups.remove(0);
    let of_partition = group.topics.first().map_or(LEFT_OUT, |topic| topic.partitions[0].error_code);
    assert_eq!(of_partition == 0, call.responses.contains("start_offset: 1"), "{call}");
    Some(if group.error_code == 0 { of_partition } else { group.error_code })
}

fn alter(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    let response = call.ask(&share_groups::alter(name, name, 0..1, 0))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

fn delete(call: &mut Call) -> Option<i16> {
    let name = &call.scene.name;
    let response = call.ask(&share_groups::delete(name, &[name]))?;
    Some(if response.error_code == 0 { response.responses[0].error_code } else { response.error_code })
}
