//! The records of share groups.

use groups::record::share::{Change, Current, PartitionState, Profile};
use model::fields::Malformed;
use model::share::{Ancestor, Progress, Unfinished};
use model::{TopicId, kafka_id};
use serde_json::{Value, json};

use super::consumers::topic;
use super::{Decoded, Form};

/// `None` for a key of another kind.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>, form: Form) -> Result<Option<Decoded>, Malformed> {
    let Some((group, change)) = Change::read(key, value)? else { return Ok(None) };
    let member = |id: &str| ("member", Value::from(id));
    let topic_id = |id: TopicId| ("topic_id", Value::from(kafka_id::to_text(id.0)));
    let (kind, mut key, value) = match change {
        Change::Epoch(value) => ("share_group_epoch", vec![], value.map(|it| json!({"epoch": it.0}))),
        Change::Member(id, value) => ("share_subscription", vec![member(id)], value.as_deref().map(profile)),
        Change::Current(id, value) => ("share_assignment", vec![member(id)], value.as_ref().map(current)),
        Change::Topic(id, value) => {
            let counts = value.map(|it| json!({"first_partition_count": it.first, "partition_count": it.present}));
            ("share_topic", vec![topic_id(id)], counts)
        }
        Change::Partition(id, value) => (
            "share_partition",
            vec![topic_id(id.topic_id), ("partition", id.partition.into())],
            value.as_ref().map(state),
        ),
    };
    key.insert(0, ("group", group.into()));
    Ok(Some(Decoded::of_fields(kind, &key, value, form)))
}

fn profile(member: &Profile) -> Value {
    json!({
        "rack": member.rack_id.as_deref(), "client_id": &*member.client_id, "client_host": &*member.client_host,
        "topics": member.topics.iter().map(|name| &**name).collect::<Value>(),
    })
}

fn current(member: &Current) -> Value {
    let assigned: Value = member.assigned.iter().map(|(id, partitions)| topic(id, partitions)).collect();
    json!({"member_epoch": member.member_epoch, "assigned": assigned})
}

fn state(state: &PartitionState) -> Value {
    json!({
        "state_epoch": state.state_epoch.map(|it| it.0), "leader_epoch": state.leader_epoch.map(|it| it.0),
        "write_number": state.number, "progress": state.progress.as_deref().map(progress),
    })
}

fn progress(progress: &Progress) -> Value {
    let ancestor = |it: &Ancestor| json!({"leader_epoch": it.leader_epoch.0, "end": it.end_offset});
    let range =
        |it: &Unfinished| json!({"start": it.offsets.start, "end": it.offsets.end, "deliveries": it.deliveries});
    json!({
        "start_offset": progress.start_offset, "end_offset": progress.end_offset,
        "lineage": progress.lineage.iter().map(ancestor).collect::<Value>(),
        "unfinished": progress.unfinished.iter().map(range).collect::<Value>(),
    })
}
