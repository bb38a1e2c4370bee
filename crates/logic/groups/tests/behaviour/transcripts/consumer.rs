//! The inputs of transcripts for KIP-848 groups, and their responses and records as short text.
//!
//! ```text
//! > topic t 3                             sets the partition count of t; 0 deletes t
//! > hide t                                denies all clients Describe on t
//! > beat a 0                              member a joins for topic t; `-` is no member id, for version 0 add `v0`
//! > beat a 2 owned=t0,t1                  member epoch 2; topics= regex= assignor= instance= rebalance= session=
//! > describe-consumers
//! > join a owned=t0 | sync a-1 1 a-1=@t0  a classic member with real subscriptions and assignments
//! ```

use ::transcripts::Input;
use groups::assignor::Assignment;
use groups::record::consumer::{Change, Held};
use groups::{AssignedTopic, ConsumerBeat, ConsumerHeartbeat, DescribedConsumerGroup, GroupConfig, Record};
use model::TopicId;

use super::GroupInput;
use crate::broker::Broker;
use crate::catalog::{heartbeat, name_in};

pub(super) fn beat(broker: &mut Broker, input: &Input<'_>) {
    let member_epoch = input.words[1].parse().unwrap();
    let (joins, regex) = (member_epoch == 0, input.text("regex"));
    let topics = input.text("topics").or((joins && regex.is_none()).then_some("t"));
    let request = ConsumerHeartbeat {
        group_id: input.group(),
        instance_id: input.text("instance"),
        rebalance_timeout_ms: input.number("rebalance", if joins { 60_000 } else { -1 }),
        topics: topics.map(|topics| topics.split_terminator(',').collect()),
        regex,
        assignor: input.text("assignor"),
        owned: input.text("owned").or(joins.then_some("")).map(|owned| partitions(broker, owned)),
        must_name_member: !input.has("v0"),
        ..heartbeat(input.words[0].trim_matches('-'), member_epoch)
    };
    broker.beat(&request, &GroupConfig { session_timeout_ms: input.number("session", 45_000), ..Default::default() });
}

/// Parses `t0,t1,u0`.
pub(super) fn partitions(broker: &Broker, text: &str) -> Assignment {
    let mut assignment = Assignment::new();
    for word in text.split_terminator(',') {
        let (topic, partition) = word.split_at(word.len() - 1);
        assignment.entry(broker.id_of(topic)).or_default().insert(partition.parse().unwrap());
    }
    assignment
}

/// A topic that was created again has a `'`.
fn listed(partitions: impl Iterator<Item = (TopicId, i32)>) -> String {
    let marks = |id: TopicId| "'".repeat(id.0.as_bytes()[15].into());
    let words: Vec<_> = partitions.map(|(id, partition)| format!("{}{}{partition}", name_in(id), marks(id))).collect();
    format!("[{}]", words.join(" "))
}

fn assigned(assignment: &Assignment) -> String {
    listed(assignment.iter().flat_map(|(id, partitions)| partitions.iter().map(|partition| (*id, *partition))))
}

fn held(held: &Held) -> String {
    listed(held.iter().flat_map(|(id, partitions)| partitions.keys().map(|partition| (*id, *partition))))
}

fn named(topics: &[AssignedTopic]) -> String {
    listed(topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition))))
}

pub(super) fn response(beat: &ConsumerBeat) -> String {
    let assignment = beat.assignment.as_ref().map_or(String::new(), |it| format!(", assigned {}", assigned(it)));
    format!("{} in epoch {}{assignment}, next in {} ms", beat.member_id, beat.member_epoch, beat.heartbeat_interval_ms)
}

pub(super) fn described(group: &DescribedConsumerGroup) -> String {
    let members = group.members.iter().map(|member| {
        format!(
            "; {} in {} has {} of {}",
            member.member_id,
            member.member_epoch,
            named(&member.assignment),
            named(&member.target)
        )
    });
    let (state, assignor, members) = (group.state.name(), group.assignor.name(), members.collect::<String>());
    format!("{state}, epoch {}, assigned for {} by {assignor}{members}", group.group_epoch, group.assignment_epoch)
}

pub(super) fn record(record: &Record) -> String {
    let (_, change) = Change::read(&record.key, record.value.as_deref()).unwrap().unwrap();
    let (key, value) = match change {
        Change::Epoch(it) => ("epoch".to_owned(), it.map(|it| it.group_epoch.to_string())),
        Change::AssignmentEpoch(it) => ("assignment".to_owned(), it.map(|it| it.assignment_epoch.to_string())),
        Change::Member(id, it) => {
            let words = it.map(|it| {
                let classic = it.classic.as_ref().map(|_| "classic");
                let words = it.topics.iter().chain(&it.regex).chain(&it.assignor).map(|word| &**word);
                format!("({})", words.chain(classic).collect::<Vec<_>>().join(" "))
            });
            (format!("member {id}"), words)
        }
        Change::Target(id, it) => (format!("target {id}"), it.map(|it| assigned(&it))),
        Change::Current(id, it) => {
            let text = it.map(|it| {
                let revoking = if it.revoking.is_empty() { String::new() } else { format!(" -{}", held(&it.revoking)) };
                format!("{} {:?} {}{revoking}", it.member_epoch, it.state, held(&it.assigned))
            });
            (format!("current {id}"), text)
        }
        Change::Regex(expression, it) => (format!("regex {expression}"), it.map(|it| format!("{:?}", it.topics))),
    };
    value.map_or_else(|| format!("no {key}"), |value| format!("{key} {value}"))
}
