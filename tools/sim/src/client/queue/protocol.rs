//! The requests of a share group with one topic, for the members of a run and for scripts.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use kafka_client::requests;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;
use model::TopicId;

use crate::wire::Wire;

/// The epoch with which a member leaves, or closes its session.
pub(crate) const LAST_EPOCH: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ack {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// By partition, and then by offset.
pub(crate) type Acks = BTreeMap<i32, BTreeMap<i64, Ack>>;

/// What a request does besides acknowledging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Then {
    /// Unless `is_exact`, the broker may exceed `records` to finish a batch.
    Fetch {
        records: i32,
        is_exact: bool,
        bytes: i32,
        wait_ms: i32,
    },
    Nothing,
    Close,
}

/// A share session on a connection of its own.
pub(crate) struct Session {
    pub wire: Wire,
    pub group: StrBytes,
    pub member: StrBytes,
    pub topic_id: TopicId,
    pub partitions: Vec<i32>,
    /// The `min_bytes` of each ShareFetch request.
    pub bytes_min: i32,
    /// The share session epoch of the next request.
    pub session_epoch: i32,
}

impl Session {
    /// Sends ShareFetch or ShareAcknowledge. An error of the whole request is a `ResponseError`.
    pub(crate) async fn call(&mut self, acks: &Acks, then: Then) -> Result<Vec<PartitionData>> {
        let session_epoch = if then == Then::Close { LAST_EPOCH } else { self.session_epoch };
        self.session_epoch += 1;
        let Then::Fetch { records, is_exact, bytes, wait_ms } = then else {
            return self.acknowledge(acks, session_epoch).await;
        };
        // The session remembers the others.
        let named = self.partitions.iter().filter(|it| session_epoch == 0 || acks.contains_key(it)).map(|partition| {
            let batches = acks.get(partition).map(batches_of).unwrap_or_default();
            FetchPartition::default().with_partition_index(*partition).with_acknowledgement_batches(batches)
        });
        let topic = FetchTopic::default().with_topic_id(self.topic_id.0).with_partitions(named.collect());
        let request = requests::share_fetch(&self.group, &self.member, session_epoch, records)
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(self.bytes_min)
            .with_max_bytes(bytes)
            .with_share_acquire_mode(is_exact.into())
            .with_topics(Vec::from_iter((!topic.partitions.is_empty()).then_some(topic)));
        let answer = self.wire.ask(&request, if is_exact { 2 } else { 1 }).await?;
        succeeded(answer.error_code)?;
        Ok(answer.responses.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    async fn acknowledge(&mut self, acks: &Acks, session_epoch: i32) -> Result<Vec<PartitionData>> {
        let partitions = acks.iter().map(|(partition, acks)| {
            let batches = batches_of(acks).into_iter().map(|it| {
                share_acknowledge_request::AcknowledgementBatch::default()
                    .with_first_offset(it.first_offset)
                    .with_last_offset(it.last_offset)
                    .with_acknowledge_types(it.acknowledge_types)
            });
            AcknowledgePartition::default()
                .with_partition_index(*partition)
                .with_acknowledgement_batches(batches.collect())
        });
        let topic = AcknowledgeTopic::default().with_topic_id(self.topic_id.0).with_partitions(partitions.collect());
        let request = requests::share_acknowledge(&self.group, &self.member, session_epoch)
            .with_is_renew_ack(acks.values().flat_map(BTreeMap::values).any(|ack| *ack == Ack::Renew))
            .with_topics(vec![topic]);
        let answer = self.wire.ask(&request, 2).await?;
        succeeded(answer.error_code)?;
        let parts = answer.responses.into_iter().flat_map(|topic| topic.partitions).map(|it| {
            PartitionData::default().with_partition_index(it.partition_index).with_acknowledge_error_code(it.error_code)
        });
        Ok(parts.collect())
    }
}

/// One batch for each run of offsets. It has a single type if that suffices.
fn batches_of(acks: &BTreeMap<i64, Ack>) -> Vec<AcknowledgementBatch> {
    let acks = Vec::from_iter(acks.iter().map(|(offset, ack)| (*offset, *ack as i8)));
    let batches = acks.chunk_by(|one, next| one.0 + 1 == next.0).map(|run| {
        let typed = if run.iter().all(|it| it.1 == run[0].1) { &run[..1] } else { run };
        AcknowledgementBatch::default()
            .with_first_offset(run[0].0)
            .with_last_offset(run[run.len() - 1].0)
            .with_acknowledge_types(typed.iter().map(|it| it.1).collect())
    });
    batches.collect()
}

/// The offsets that a fetch has locked, each with its delivery count.
pub(crate) fn acquired(part: &PartitionData) -> impl Iterator<Item = (i64, i16)> {
    part.acquired_records
        .iter()
        .flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)))
}

pub(super) fn succeeded(error_code: i16) -> Result<()> {
    error_code.err().map_or(Ok(()), |error| Err(error.into()))
}

pub(crate) fn heartbeat(group: &str, member: &str, member_epoch: i32, topic: &str) -> ShareGroupHeartbeatRequest {
    requests::join_share_group(group, member, &[topic]).with_member_epoch(member_epoch)
}

/// The group's start offset and lag in a partition.
pub(crate) async fn progress(wire: &mut Wire, group: &str, topic: &str, partition: i32) -> Result<(i64, i64)> {
    let answer = wire.ask(&requests::describe_share_offset(group, topic, partition), 1).await?;
    let group = answer.groups.first().context("no group")?;
    succeeded(group.error_code)?;
    let known = group.topics.iter().filter(|topic| !topic.topic_id.is_nil());
    let part = known.flat_map(|topic| &topic.partitions).next().context("no partition")?;
    succeeded(part.error_code).map(|()| (part.start_offset, part.lag))
}

/// Gives the first partitions these start offsets. A refusal is a `ResponseError`.
pub(crate) async fn reset(wire: &mut Wire, group: &str, topic: &str, offsets: &[i64]) -> Result<()> {
    let request = requests::alter_share_offsets(group, topic, (0..).zip(offsets.iter().copied()));
    let answer = wire.ask(&request, 0).await?;
    succeeded(answer.error_code)?;
    answer.responses.iter().flat_map(|topic| &topic.partitions).try_for_each(|part| succeeded(part.error_code))
}
