//! The records of committed offsets and of classic groups.

use groups::record::{GroupValue, Key, MemberValue, OffsetValue};
use groups::subscription;
use model::fields::Malformed;
use model::kafka_id;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Decoded, Form, quoted};
use crate::print::text;

/// `None` for a key of another kind. The text has a further line for each member of a group.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>, form: Form) -> Result<Option<Decoded>, Malformed> {
    let (Form { is_json, bytes_max }, deleted) = (form, || "deleted".to_owned());
    let Some(key) = Key::read(key)? else { return Ok(None) };
    Ok(Some(match key {
        Key::Offset { group_id: group, topic, partition } => {
            let value = value.map(OffsetValue::read).transpose()?;
            if is_json {
                let value = value.as_ref().map(offset_json);
                Decoded::Json(
                    json!({"type": "offset", "group": group, "topic": topic, "partition": partition, "value": value}),
                )
            } else {
                let (group, topic) = (quoted(group), quoted(topic));
                let value = value.as_ref().map_or_else(deleted, |value| offset_text(value, bytes_max));
                Decoded::Text(format!("group {group}, topic {topic}, partition {partition}: {value}"))
            }
        }
        Key::Group { group_id: group } => {
            let value = value.map(GroupValue::read).transpose()?;
            if is_json {
                let value = value.as_ref().map(|value| group_json(value, bytes_max));
                Decoded::Json(json!({"type": "group", "group": group, "value": value}))
            } else {
                let value = value.as_ref().map_or_else(deleted, |value| group_text(value, bytes_max));
                Decoded::Text(format!("group {}: {value}", quoted(group)))
            }
        }
    }))
}

fn topic_id(value: &OffsetValue<'_>) -> Option<String> {
    value.topic_id.map(|id| kafka_id::to_text(Uuid::from_bytes(id.0)))
}

fn offset_text(value: &OffsetValue<'_>, bytes_max: usize) -> String {
    let metadata = text(value.metadata.as_bytes(), bytes_max);
    let parts = [
        Some(format!("committed offset {} at {}", value.offset, value.commit_timestamp_ms)),
        (value.leader_epoch >= 0).then(|| format!("leader epoch {}", value.leader_epoch)),
        value.expire_timestamp_ms.map(|at| format!("expires at {at}")),
        topic_id(value).map(|id| format!("topic id {id}")),
        (!metadata.is_empty()).then(|| format!("metadata \"{metadata}\"")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn offset_json(value: &OffsetValue<'_>) -> Value {
    json!({
        "offset": value.offset, "leader_epoch": value.leader_epoch, "metadata": value.metadata,
        "commit_timestamp": value.commit_timestamp_ms, "expire_timestamp": value.expire_timestamp_ms,
        "topic_id": topic_id(value),
    })
}

/// A member's subscription and assignment, each `None` if it is not in the format of consumers.
struct Topics<'a> {
    subscribed: Option<Vec<&'a str>>,
    assigned: Option<Vec<(&'a str, Vec<i32>)>>,
}

impl<'a> Topics<'a> {
    fn of(member: &MemberValue<'a>, group: &GroupValue<'_>) -> Self {
        let is_consumer = group.protocol_type == "consumer";
        Self {
            subscribed: subscription::topics(member.subscription).ok().filter(|_| is_consumer),
            assigned: subscription::assigned(member.assignment).ok().filter(|_| is_consumer),
        }
    }
}

fn group_text(group: &GroupValue<'_>, bytes_max: usize) -> String {
    let parts = [
        Some(format!("generation {}, protocol type {}", group.generation, quoted(group.protocol_type))),
        group.protocol.map(|protocol| format!("protocol {}", quoted(protocol))),
        group.leader.map(|leader| format!("leader {}", quoted(leader))),
        Some(units::count(group.members.len(), "member")),
    ];
    let mut lines = vec![parts.into_iter().flatten().collect::<Vec<_>>().join(", ")];
    lines.extend(group.members.iter().map(|member| member_text(member, Topics::of(member, group), bytes_max)));
    lines.join("\n    ")
}

fn member_text(member: &MemberValue<'_>, topics: Topics<'_>, bytes_max: usize) -> String {
    let list = |items: Option<Vec<String>>, bytes| {
        items.map_or_else(|| format!("\"{}\"", text(bytes, bytes_max)), |items| format!("[{}]", items.join(", ")))
    };
    let subscribed = topics.subscribed.map(|topics| topics.into_iter().map(quoted).collect());
    let partitions = |(topic, partitions): (&str, Vec<i32>)| format!("{} {partitions:?}", quoted(topic));
    let assigned = topics.assigned.map(|topics| topics.into_iter().map(partitions).collect());
    format!(
        "member {}{}, client {} at {}, session timeout {} ms, rebalance timeout {} ms, subscription {}, assignment {}",
        quoted(member.member_id),
        member.instance_id.map(|id| format!(", instance {}", quoted(id))).unwrap_or_default(),
        quoted(member.client_id),
        quoted(member.client_host),
        member.session_timeout_ms,
        member.rebalance_timeout_ms,
        list(subscribed, member.subscription),
        list(assigned, member.assignment),
    )
}

fn group_json(group: &GroupValue<'_>, bytes_max: usize) -> Value {
    let member = |member: &MemberValue<'_>| {
        let Topics { subscribed, assigned } = Topics::of(member, group);
        let partitions = |(topic, partitions): (&str, Vec<i32>)| json!({"topic": topic, "partitions": partitions});
        let assigned = assigned.map(|topics| topics.into_iter().map(partitions).collect::<Value>());
        json!({
            "member_id": member.member_id, "instance_id": member.instance_id, "client_id": member.client_id,
            "client_host": member.client_host, "session_timeout_ms": member.session_timeout_ms,
            "rebalance_timeout_ms": member.rebalance_timeout_ms,
            "subscription": subscribed.map_or_else(|| Value::from(text(member.subscription, bytes_max)), Value::from),
            "assignment": assigned.unwrap_or_else(|| text(member.assignment, bytes_max).into()),
        })
    };
    json!({
        "protocol_type": group.protocol_type, "generation": group.generation, "protocol": group.protocol,
        "leader": group.leader, "state_timestamp": group.state_timestamp_ms,
        "members": group.members.iter().map(member).collect::<Value>(),
    })
}
