//! The records of groups that speak the consumer protocol (KIP-848).

use groups::record::consumer::{Change, Current, Held, MemberState, Profile};
use model::TopicId;
use model::fields::Malformed;
use model::kafka_id;
use serde_json::{Value, json};

use super::{Decoded, Form};

/// `None` for a key of another kind.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>, form: Form) -> Result<Option<Decoded>, Malformed> {
    let Some((group, change)) = Change::read(key, value)? else { return Ok(None) };
    let (kind, name, value) = match change {
        Change::Epoch(value) => ("group_epoch", None, value.map(|it| json!({"epoch": it.group_epoch}))),
        Change::AssignmentEpoch(value) => {
            ("assignment_epoch", None, value.map(|it| json!({"epoch": it.assignment_epoch})))
        }
        Change::Member(id, value) => ("subscription", Some(("member", id)), value.as_deref().map(profile)),
        Change::Target(id, value) => {
            let topics = value.map(|it| it.iter().map(|(id, partitions)| topic(id, partitions)).collect());
            ("target_assignment", Some(("member", id)), topics)
        }
        Change::Current(id, value) => ("current_assignment", Some(("member", id)), value.as_deref().map(current)),
        Change::Regex(regex, value) => {
            ("matching_topics", Some(("regex", regex)), value.map(|it| it.topics.iter().map(|name| &**name).collect()))
        }
    };
    let key: Vec<_> = [("group", group)].into_iter().chain(name).collect();
    Ok(Some(Decoded::of_fields(kind, &key, value, form)))
}

fn profile(member: &Profile) -> Value {
    json!({
        "instance_id": member.instance_id.as_deref(), "rack": member.rack_id.as_deref(),
        "client_id": &*member.client_id, "client_host": &*member.client_host,
        "topics": member.topics.iter().map(|name| &**name).collect::<Value>(), "regex": member.regex.as_deref(),
        "rebalance_timeout_ms": member.rebalance_timeout_ms, "assignor": member.assignor.as_deref(),
        "protocol": if member.classic.is_some() { "classic" } else { "consumer" },
    })
}

fn current(member: &Current) -> Value {
    let topics = |held: &Held| held.iter().map(|(id, partitions)| topic(id, partitions.keys())).collect::<Value>();
    let state = match member.state {
        MemberState::Stable => "stable",
        MemberState::Unrevoked => "unrevoked",
        MemberState::Unreleased => "unreleased",
    };
    json!({
        "member_epoch": member.member_epoch, "state": state,
        "assigned": topics(&member.assigned), "revoking": topics(&member.revoking),
    })
}

pub(super) fn topic<'a>(id: &TopicId, partitions: impl IntoIterator<Item = &'a i32>) -> Value {
    json!({"topic_id": kafka_id::to_text(id.0), "partitions": partitions.into_iter().copied().collect::<Value>()})
}
