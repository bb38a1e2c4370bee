//! Decodes the records of `__consumer_offsets`, as text and as JSON.
//!
//! Invariants: strings come from clients, so in text they are quoted and escaped. Only opaque data is shortened.
//! Why a record that cannot be decoded is no fault: Apache Kafka writes further kinds, and an ordinary topic of the
//!   first release may have a directory of that name.
//! Not here: the format (`groups::record`).

use std::path::Path;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use groups::record::{GroupValue, Key, MemberValue, OffsetValue};
use groups::subscription;
use serde_json::{Value, json};

use crate::print::{count, text};

/// The names of the topic's directories, up to the partition's number.
const DIRECTORIES: [&str; 2] = ["__consumer_offsets", "__consumer_offsets+groups"];

/// A record. Without a value it is a tombstone.
pub(crate) enum Entry<'a> {
    Offset { group: &'a str, topic: &'a str, partition: i32, value: Option<OffsetValue<'a>> },
    Group { group: &'a str, value: Option<GroupValue<'a>> },
}

/// Whether a segment lies in a directory of `__consumer_offsets`.
pub(crate) fn is_in_topic(segment: &Path) -> bool {
    // A relative path may not name the directory.
    let path = segment.canonicalize().unwrap_or_else(|_| segment.to_owned());
    let parts = path.parent().and_then(|directory| directory.file_name()?.to_str()?.rsplit_once('-'));
    parts.is_some_and(|(topic, partition)| DIRECTORIES.contains(&topic) && partition.parse::<u32>().is_ok())
}

/// The error says why the record cannot be decoded.
pub(crate) fn decode<'a>(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Result<Entry<'a>, String> {
    let key = Key::read(key.ok_or("the record has no key")?).map_err(|error| error.to_string())?;
    let entry = match key.ok_or("the key is neither that of an offset nor that of a classic group")? {
        Key::Offset { group_id: group, topic, partition } => {
            value.map(OffsetValue::read).transpose().map(|value| Entry::Offset { group, topic, partition, value })
        }
        Key::Group { group_id: group } => {
            value.map(GroupValue::read).transpose().map(|value| Entry::Group { group, value })
        }
    };
    entry.map_err(|error| error.to_string())
}

impl Entry<'_> {
    /// One line, and a further one for each member of a group.
    pub(crate) fn text(&self, bytes_max: usize) -> String {
        let deleted = || "deleted".to_owned();
        match self {
            Entry::Offset { group, topic, partition, value } => {
                let value = value.as_ref().map_or_else(deleted, |value| offset_text(value, bytes_max));
                format!("group {}, topic {}, partition {partition}: {value}", quoted(group), quoted(topic))
            }
            Entry::Group { group, value } => {
                let value = value.as_ref().map_or_else(deleted, |value| group_text(value, bytes_max));
                format!("group {}: {value}", quoted(group))
            }
        }
    }

    pub(crate) fn json(&self, bytes_max: usize) -> Value {
        match self {
            Entry::Offset { group, topic, partition, value } => {
                let value = value.as_ref().map(offset_json);
                json!({"type": "offset", "group": group, "topic": topic, "partition": partition, "value": value})
            }
            Entry::Group { group, value } => {
                json!({"type": "group", "group": group, "value": value.as_ref().map(|value| group_json(value, bytes_max))})
            }
        }
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", text(name.as_bytes(), 0))
}

/// The id as Kafka's tools write it.
fn topic_id(value: &OffsetValue<'_>) -> Option<String> {
    value.topic_id.map(|id| BASE64_URL_SAFE_NO_PAD.encode(id.0))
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
        Some(count(group.members.len() as u64, "member", "members")),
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
