//! `chronik topic delete` and `trim`.
//!
//! *Invariants*: a topic that has taken the name while the user read the preview is left alone.

use kafka_client::check;
use kafka_client::cluster::{Partition, by_topic, keys, only, partitions_of};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest};
use model::kafka_id;
use operator::table::or_dash;
use operator::{Common, Consent, Outcome, deleted};
use serde_json::json;
use units::{count, time};

use super::usage;
use crate::position::{self, FORMS, Isolation, Position};
use crate::sizes::{purged_at_once, remote_note};
use crate::terminal::{show, table};

const UNTRIMMABLE: &str =
    "a topic cannot be trimmed if its cleanup.policy lacks `delete`, or while a take-over copies it";

#[derive(clap::Args)]
pub(crate) struct Delete {
    /// The topics, by their exact names
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Delete {
    pub(super) fn run(&self) -> Outcome {
        let cluster = &mut self.common.cluster()?;
        let topics = cluster.topics(&self.names)?;
        if let Some((name, _)) = topics.iter().find(|(_, topic)| topic.is_internal) {
            return Err(format!("the cluster needs its own topic {name}; nothing was deleted").into());
        }
        let ranges = position::known_ranges(cluster, &partitions_of(&topics));
        let rows = topics.iter().map(|(name, topic)| {
            let ranges = topic.partitions.iter().map(|it| ranges.get(&Partition::new(name, it.partition_index)));
            let records: Option<i64> = ranges.map(|range| range.map(|it| it.end - it.start)).sum();
            [name.clone(), topic.partitions.len().to_string(), or_dash(records)]
        });
        let deed = format!("delete {}, with all records and committed offsets", count(topics.len(), "topic"));
        let mut preview =
            table(["TOPIC", "PARTITIONS", "RECORDS (AT MOST)"], rows) + &remote_note(cluster, &keys(&ranges));
        if !self.consent.is_given() {
            preview += &usage::lines(cluster, &topics, &ranges);
        }
        let purged = purged_at_once(cluster, &topics);
        let warnings =
            purged.iter().map(|name| format!("A disk needs the space of {name}: its deletion cannot be undone.\n"));
        self.consent.ask(&cluster.any, &(preview + &String::from_iter(warnings)), &deed)?;

        let ids = topics.values().map(|it| DeleteTopicState::default().with_name(None).with_topic_id(it.topic_id));
        let request = DeleteTopicsRequest::default().with_topics(ids.collect()).with_timeout_ms(cluster.timeout_ms());
        let results = cluster.any.call_in(6..=6, &request)?.responses;
        let kept = deleted::ask(&mut cluster.any).unwrap_or_default();
        let (mut gone, mut lines) = (Vec::new(), Vec::new());
        for (name, topic) in &topics {
            let result = only(results.iter().filter(|it| it.topic_id == topic.topic_id).collect())?;
            if let Err(failure) =
                check(&format!("cannot delete topic {name}"), result.error_code, result.error_message.as_ref())
            {
                lines.push(failure.to_string());
                continue;
            }
            let id = kafka_id::to_text(topic.topic_id);
            let left_ms = kept.iter().find(|it| it.id == id && !purged.contains(name)).map(|it| it.left_ms);
            let undo = match left_ms.map(time) {
                Some(left) => {
                    format!("; `chronik topic undelete {name}` brings it back for up to {left}, unless a disk fills up")
                }
                None if purged.contains(name) => " for good, because a disk needs its space".to_owned(),
                None => String::new(),
            };
            lines.push(format!("deleted topic {name}{undo}"));
            gone.push(json!({"name": name, "id": id, "left_ms": left_ms}));
        }
        match gone.len() == topics.len() {
            true => show(&self.common, json!({"deleted": gone}), lines.join("\n")),
            false => Err(lines.join("\n").into()),
        }
    }
}

#[derive(clap::Args)]
pub(crate) struct Trim {
    /// The topic
    topic: String,
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, help = format!("The first record to keep: {FORMS}"))]
    before: Position,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Trim {
    pub(super) fn run(&self) -> Outcome {
        let (cluster, names) = (&mut self.common.cluster()?, std::slice::from_ref(&self.topic));
        let mut partitions = cluster.partitions(names, &self.partition)?;
        let ranges = position::ranges(cluster, &partitions, Isolation::Uncommitted)?;
        self.before.check_reached(&ranges)?;
        let starts = self.before.within(cluster, &ranges)?;
        partitions.retain(|it| starts[it] > ranges[it].start);
        if partitions.is_empty() {
            return show(&self.common, json!({"partitions": []}), "the topic has no record before that position");
        }
        let rows = partitions
            .iter()
            .map(|it| [it.index.into(), ranges[it].start, starts[it], ranges[it].end].map(|it| it.to_string()));
        let plan = table(["PARTITION", "OLD START", "NEW START", "END"], rows);
        let records =
            count(partitions.iter().map(|it| (starts[it] - ranges[it].start) as usize).sum::<usize>(), "record");
        let preview = plan.clone() + &remote_note(cluster, &partitions);
        self.consent.ask(
            &cluster.any,
            &preview,
            &format!("destroy up to {records} of topic {} for good", self.topic),
        )?;
        // Fails if the name is another topic's by now.
        cluster.topics(names)?;

        let request = DeleteRecordsRequest::default().with_timeout_ms(cluster.timeout_ms());
        let trimmed = cluster.ask_leaders(&partitions, |leader, partitions| {
            let topics = by_topic(
                partitions,
                |it| DeleteRecordsPartition::default().with_partition_index(it.index).with_offset(starts[it]),
                |name, partitions| DeleteRecordsTopic::default().with_name(name).with_partitions(partitions),
            );
            let results =
                leader.call(&request.clone().with_topics(topics))?.topics.into_iter().flat_map(|it| it.partitions);
            Ok(results
                .map(|it| match (Partition::new(&self.topic, it.partition_index), it.error_code) {
                    (partition, code) if code == ResponseError::PolicyViolation.code() => {
                        (partition, Err(UNTRIMMABLE.to_owned().into()))
                    }
                    (partition, code) => partition.answer(code, it.low_watermark),
                })
                .collect())
        })?;
        let json =
            Vec::from_iter(trimmed.iter().map(|(it, start)| json!({"partition": it.index, "start_offset": start})));
        show(&self.common, json!({"partitions": json}), plan)
    }
}
