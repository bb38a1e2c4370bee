//! Describes responses and records as short text.

use groups::record::{GroupValue, Key, OffsetValue};
use groups::{FetchedTopic, Record, Refusal, Response, TopicResult};

use super::consumer;
use crate::broker::{Done, EPOCH_MS};

pub(super) fn done(done: &Done) -> String {
    match done {
        Done::Answered(ticket, answer) => format!("{}: {}", ticket.0, response(answer)),
        Done::Wrote(id, records) => {
            format!("write {}: {}", id.0, records.iter().map(record).collect::<Vec<_>>().join("; "))
        }
        Done::OverBudget(budget) => format!("over the budget of {budget:?}"),
        Done::Reported(removal) => format!("removed {}: {}", removal.member_ids.join(", "), removal.missed),
        Done::NeverSent(ticket) => format!("{}: never sent", ticket.0),
        Done::Refused(id, error) => format!("write {} refused: {error:?}", id.0),
    }
}

fn response(response: &Response) -> String {
    match response {
        Response::Join(Ok(joined)) => {
            let members = joined.members.iter().map(|member| match &member.instance_id {
                Some(instance_id) => format!("{}={instance_id}", member.member_id),
                None => member.member_id.to_string(),
            });
            let (member_id, generation, leader) = (&joined.member_id, joined.generation, &joined.leader);
            let skip = if joined.skip_assignment { ", skip assignment" } else { "" };
            let members = members.collect::<Vec<_>>().join(" ");
            let kind = format!("{} {}", joined.protocol_type, joined.protocol);
            format!("{member_id} joined, generation {generation}, {kind}, leader {leader}, members [{members}]{skip}")
        }
        Response::Join(Err(refused)) => format!("{} id={}", refused.error, refused.member_id),
        Response::Sync(Ok(synced)) => {
            let assignment = assignment(&synced.assignment);
            format!("assigned [{assignment}], {} {}", synced.protocol_type, synced.protocol)
        }
        Response::Sync(Err(error))
        | Response::Heartbeat(Err(error))
        | Response::Leave(Err(error))
        | Response::FetchOffsets(Err(error))
        | Response::DeleteOffsets(Err(error))
        | Response::DeleteGroup(Err(error))
        | Response::DescribeGroup(Err(error))
        | Response::DescribeConsumerGroup(Err(error))
        | Response::ListGroups(Err(error)) => error.to_string(),
        Response::ConsumerHeartbeat(Ok(beat)) => consumer::response(beat),
        Response::ConsumerHeartbeat(Err(Refusal { error, message })) => {
            format!("{error}{}", message.as_ref().map_or(String::new(), |message| format!(": {message}")))
        }
        Response::DescribeConsumerGroup(Ok(group)) => consumer::described(group),
        Response::ShareHeartbeat(_)
        | Response::DescribeShareGroup(_)
        | Response::DescribeShareOffsets(_)
        | Response::AlterShareOffsets(_)
        | Response::DeleteShareOffsets(_)
        | Response::LoadProgress(_)
        | Response::StoreProgress(_) => unreachable!("no transcript has a share group"),
        Response::Heartbeat(Ok(())) => "alive".to_owned(),
        Response::Leave(Ok(members)) => {
            let members = members.iter().map(|member| {
                let name = member.instance_id.as_ref().filter(|_| member.member_id.is_empty());
                format!("{} {}", name.unwrap_or(&member.member_id), result(member.result, "left"))
            });
            members.collect::<Vec<_>>().join(", ")
        }
        Response::CommitOffsets(topics) => results(topics, "committed"),
        Response::DeleteOffsets(Ok(topics)) => results(topics, "deleted"),
        Response::FetchOffsets(Ok(topics)) => format!("offsets [{}]", fetched(topics)),
        Response::DeleteGroup(Ok(())) => "deleted".to_owned(),
        Response::DescribeGroup(Ok(group)) => {
            let members = group.members.iter().map(|member| {
                let assignment = assignment(&member.assignment);
                format!("{}({} bytes, {assignment})", member.member_id, member.metadata.len())
            });
            let members = members.collect::<Vec<_>>().join(" ");
            format!("{} [{}] [{}] members [{members}]", group.state.name(), group.protocol_type, group.protocol)
        }
        Response::ListGroups(Ok(groups)) => {
            let groups = groups
                .iter()
                .map(|group| format!("{}({},{})", group.group_id, group.protocol_type, group.state.name()));
            format!("groups [{}]", groups.collect::<Vec<_>>().join(" "))
        }
    }
}

/// The partitions of an assignment in the format of consumers; any other as it is.
fn assignment(bytes: &[u8]) -> String {
    let Ok(topics) = groups::subscription::assigned(bytes) else { return String::from_utf8_lossy(bytes).into_owned() };
    let words =
        topics.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |index| format!("{topic}{index}")));
    words.collect::<Vec<_>>().join(" ")
}

fn result(result: Result<(), groups::Error>, done: &str) -> String {
    result.map_or_else(|error| error.to_string(), |()| done.to_owned())
}

fn results(topics: &[TopicResult], done: &str) -> String {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, partition)));
    let texts = partitions
        .map(|(topic, partition)| format!("{topic}:{} {}", partition.partition, result(partition.result, done)));
    texts.collect::<Vec<_>>().join(", ")
}

fn fetched(topics: &[FetchedTopic]) -> String {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, partition)));
    let texts = partitions.map(|(topic, fetched)| match &*fetched.metadata {
        "" => format!("{topic}:{}={}", fetched.partition, fetched.offset),
        metadata => format!("{topic}:{}={},{metadata}", fetched.partition, fetched.offset),
    });
    texts.collect::<Vec<_>>().join(" ")
}

fn record(record: &Record) -> String {
    let Some(key) = Key::read(&record.key).unwrap() else { return consumer::record(record) };
    match (key, &record.value) {
        (Key::Offset { group_id, topic, partition }, Some(value)) => {
            let value = OffsetValue::read(value).unwrap();
            let expires =
                value.expire_timestamp_ms.map_or(String::new(), |at| format!(" expires at {}", at - EPOCH_MS));
            format!("{group_id} {topic}:{partition}={}{expires}", value.offset)
        }
        (Key::Offset { group_id, topic, partition }, None) => format!("{group_id} {topic}:{partition} deleted"),
        (Key::Group { group_id }, Some(value)) => {
            let value = GroupValue::read(value).unwrap();
            let members =
                value.members.iter().map(|member| format!("{}({})", member.member_id, assignment(member.assignment)));
            let members = members.collect::<Vec<_>>().join(" ");
            let leader = value.leader.map_or(String::new(), |leader| format!(", leader {leader}"));
            format!("{group_id} generation {}{leader}, members [{members}]", value.generation)
        }
        (Key::Group { group_id }, None) => format!("{group_id} deleted"),
    }
}
