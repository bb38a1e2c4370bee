//! `chronik group delete-offsets`: makes a group forget topics that it no longer reads.

use kafka_client::cluster::{Of, by_topic, keys};
use kafka_client::{check, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetDeleteRequest;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use operator::table::count;
use operator::{Common, Consent, Failure, Outcome};
use serde_json::json;

use super::commits;
use super::description::membership;
use crate::position::Isolation;
use crate::terminal::{done, table};

#[derive(clap::Args)]
pub(crate) struct DeleteOffsets {
    /// The group
    group: String,
    /// The topics
    #[arg(short, long, required = true, value_name = "TOPIC,..", value_delimiter = ',')]
    topic: Vec<String>,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl DeleteOffsets {
    pub(super) fn run(&self) -> Outcome {
        let (cluster, group) = (&mut self.common.cluster()?, &self.group);
        let in_use =
            |topic: &str| Failure::from(format!("group {group} still reads {topic}: stop those consumers first"));
        let found =
            membership(cluster, group)?.ok_or(format!("there is no group {group}; see `chronik group list`"))?;
        if let Some(held) = found.members.iter().flat_map(|it| &it.partitions).find(|it| self.topic.contains(&it.topic))
        {
            return Err(in_use(&held.topic));
        }
        let mut offsets = commits::read(cluster, group, Isolation::Uncommitted)?;
        offsets.retain(|it, _| {
            self.topic.contains(&it.topic) && (self.partition.is_empty() || self.partition.contains(&it.index))
        });
        if let Some(topic) = self.topic.iter().find(|topic| offsets.keys().all(|it| it.topic != **topic)) {
            return Err(format!(
                "group {group} has no such offsets in {topic}; `chronik group seek --topic` gives it some"
            )
            .into());
        }
        let rows = offsets.iter().map(|(it, offset)| [it.topic.clone(), it.index.to_string(), offset.to_string()]);
        let preview = table(["TOPIC", "PARTITION", "OFFSET"], rows);
        self.consent.ask(&cluster.any, &preview, &format!("delete these offsets of group {group} for good"))?;
        let topics = by_topic(
            &keys(&offsets),
            |it| OffsetDeleteRequestPartition::default().with_partition_index(it.index),
            |name, partitions| OffsetDeleteRequestTopic::default().with_name(name).with_partitions(partitions),
        );
        let request = OffsetDeleteRequest::default().with_group_id(text(group).into()).with_topics(topics);
        cluster.ask_coordinator(Of::Group, group, |coordinator| {
            let response = coordinator.call(&request)?;
            check("cannot delete the offsets", response.error_code, None)?;
            let mut results = response
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it.error_code)));
            results.try_for_each(|(topic, code)| match ResponseError::try_from_code(code) {
                Some(ResponseError::GroupSubscribedToTopic) => Err(in_use(topic)),
                _ => check(&format!("cannot delete the offsets in {topic}"), code, None),
            })
        })?;
        let deleted =
            offsets.iter().map(|(it, offset)| json!({"topic": it.topic, "partition": it.index, "offset": offset}));
        let sentence = format!("deleted {} of group {group}", count(offsets.len(), "offset"));
        done(&self.common, json!({"name": group, "deleted": Vec::from_iter(deleted)}), sentence)
    }
}
