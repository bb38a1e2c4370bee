//! `chronik group delete-offsets`: makes a group forget topics that it no longer reads.

use kafka_client::cluster::{Cluster, Of, Partition, by_topic, keys};
use kafka_client::{check, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetDeleteRequest;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use operator::{Common, Consent, Failure, Outcome};
use serde_json::json;
use units::count;

use super::description::membership;
use super::kind::Kind;
use super::{check_stopped, share};
use crate::Result;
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
        let found =
            membership(cluster, group)?.ok_or(format!("there is no group {group}; see `chronik group list`"))?;
        if let Some(held) = found.members.iter().flat_map(|it| &it.partitions).find(|it| self.topic.contains(&it.topic))
        {
            return Err(in_use(group, &held.topic));
        }
        if found.kind() == Kind::Share {
            if !self.partition.is_empty() {
                return Err("a share group forgets only whole topics: leave out --partition".to_owned().into());
            }
            check_stopped(cluster, group)?;
        }
        let mut offsets = found.kind().read(cluster, group, Isolation::Uncommitted)?;
        offsets.retain(|it, _| {
            self.topic.contains(&it.topic) && (self.partition.is_empty() || self.partition.contains(&it.index))
        });
        if let Some(topic) = self.topic.iter().find(|topic| offsets.keys().all(|it| it.topic != **topic)) {
            return Err(format!(
                "group {group} has no offsets in the chosen partitions of {topic}; nothing was deleted"
            )
            .into());
        }
        let rows = offsets.iter().map(|(it, offset)| [it.topic.clone(), it.index.to_string(), offset.to_string()]);
        let preview = table(["TOPIC", "PARTITION", "OFFSET"], rows);
        self.consent.ask(&cluster.any, &preview, &format!("delete these offsets of group {group} for good"))?;
        match found.kind() {
            Kind::Consumer => delete_commits(cluster, group, &keys(&offsets))?,
            Kind::Share => share::delete(cluster, group, &self.topic)?,
        }
        let deleted =
            offsets.iter().map(|(it, offset)| json!({"topic": it.topic, "partition": it.index, "offset": offset}));
        let sentence = format!("deleted {} of group {group}", count(offsets.len(), "offset"));
        done(&self.common, json!({"name": group, "deleted": Vec::from_iter(deleted)}), sentence)
    }
}

fn delete_commits(cluster: &mut Cluster, group: &str, partitions: &[Partition]) -> Result<()> {
    let topics = by_topic(
        partitions,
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
            Some(ResponseError::GroupSubscribedToTopic) => Err(in_use(group, topic)),
            _ => check(&format!("cannot delete the offsets in {topic}"), code, None),
        })
    })
}

fn in_use(group: &str, topic: &str) -> Failure {
    format!("group {group} still reads {topic}: stop those consumers first").into()
}
