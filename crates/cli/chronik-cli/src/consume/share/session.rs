//! A share session with one leader: acquires records, and acknowledges them.
//!
//! *Invariants*: a session has its own connection and fixed partitions. Dropping it closes the connection, which releases
//! the records that it still holds. It is of no use after a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_client::cluster::{Cluster, Partition, by_topic};
use kafka_client::{Client, Failure, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{GroupId, ShareFetchRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::member::Member;
use crate::Result;
use crate::consume::fetch::RESPONSE_BYTES_MAX;

/// The acknowledgement of an offset that has no record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
/// The mode in which a leader does not round the number of records up to whole batches.
const RECORD_LIMIT: i8 = 1;

pub(super) struct Session {
    leader: Client,
    group: GroupId,
    member_id: StrBytes,
    topic_ids: BTreeMap<String, Uuid>,
    partitions: Vec<Partition>,
    session_epoch: i32,
    /// For so long, a quota keeps the leader from reading the next request.
    throttle: Duration,
}

/// What a fetch has brought for one partition, and the acknowledgements so far.
pub(super) struct Delivery {
    pub partition: Partition,
    data: PartitionData,
    acknowledgements: Vec<AcknowledgementBatch>,
}

impl Session {
    pub(super) fn new(
        cluster: &mut Cluster,
        leader: i32,
        member: &Member,
        partitions: Vec<Partition>,
    ) -> Result<Session> {
        let broker = cluster.broker(leader)?;
        Ok(Session {
            leader: broker.to(broker.address()),
            group: member.group.clone(),
            member_id: member.id.clone(),
            topic_ids: cluster.topic_ids().clone(),
            partitions,
            session_epoch: 0,
            throttle: Duration::ZERO,
        })
    }

    pub(super) fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    pub(super) fn fetch(&mut self, records_max: i32, wait: Duration) -> Result<Vec<Delivery>> {
        self.leader.open()?;
        let added = by_topic(
            if self.session_epoch == 0 { &self.partitions } else { &[] },
            |it| FetchPartition::default().with_partition_index(it.index),
            |name, all| FetchTopic::default().with_topic_id(self.topic_ids[name.as_str()]).with_partitions(all),
        );
        let request = requests::share_fetch(&self.group, &self.member_id, self.session_epoch, records_max)
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_max_bytes(RESPONSE_BYTES_MAX)
            .with_share_acquire_mode(if self.leader.supports_version::<ShareFetchRequest>(2) {
                RECORD_LIMIT
            } else {
                0
            })
            .with_topics(added);
        let response = self.leader.call_held(self.throttle + wait, &request)?;
        self.on_response(response.throttle_time_ms);
        check_session("cannot fetch", response.error_code, response.error_message.as_ref())?;
        let mut deliveries = Vec::new();
        for topic in response.responses {
            let Some((name, _)) = self.topic_ids.iter().find(|(_, id)| **id == topic.topic_id) else { continue };
            deliveries.extend(topic.partitions.into_iter().map(|data| Delivery::new(name, data)));
        }
        Ok(deliveries)
    }

    pub(super) fn acknowledge(&mut self, deliveries: &[Delivery]) -> Result<()> {
        const WHAT: &str = "cannot accept records";
        let due = Vec::from_iter(deliveries.iter().filter(|it| !it.acknowledgements.is_empty()));
        if due.is_empty() {
            return Ok(());
        }
        let topics = due.chunk_by(|one, next| one.partition.topic == next.partition.topic).map(|run| {
            let partitions = run.iter().map(|it| {
                AcknowledgePartition::default()
                    .with_partition_index(it.partition.index)
                    .with_acknowledgement_batches(it.acknowledgements.clone())
            });
            AcknowledgeTopic::default()
                .with_topic_id(self.topic_ids[&run[0].partition.topic])
                .with_partitions(partitions.collect())
        });
        let request =
            requests::share_acknowledge(&self.group, &self.member_id, self.session_epoch).with_topics(topics.collect());
        let response = self.leader.call_held(self.throttle, &request)?;
        self.on_response(response.throttle_time_ms);
        check_session(WHAT, response.error_code, response.error_message.as_ref())?;
        let mut results = response.responses.iter().flat_map(|it| &it.partitions);
        results.try_for_each(|it| check_session(WHAT, it.error_code, it.error_message.as_ref()))
    }

    fn on_response(&mut self, throttle_time_ms: i32) {
        self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        self.throttle = Duration::from_millis(throttle_time_ms.max(0) as u64);
    }
}

/// As [`check`], but whatever a new session cures is transient.
fn check_session(what: &str, code: i16, message: Option<&StrBytes>) -> Result<()> {
    use ResponseError::{FencedStateEpoch, InvalidRecordState};
    check(what, code, message).map_err(|failure| match ResponseError::try_from_code(code) {
        Some(FencedStateEpoch | InvalidRecordState) => Failure::Transient(failure.to_string()),
        _ => failure,
    })
}

impl Delivery {
    fn new(topic: &str, mut data: PartitionData) -> Delivery {
        data.acquired_records.sort_by_key(|it| it.first_offset);
        Delivery { partition: Partition::new(topic, data.partition_index), data, acknowledgements: Vec::new() }
    }

    pub(super) fn check(&self) -> Result<()> {
        check_session(&format!("partition {}", self.partition), self.data.error_code, self.data.error_message.as_ref())
    }

    /// They may also contain records that other members hold.
    pub(super) fn batches(&self) -> Bytes {
        self.data.records.clone().unwrap_or_default()
    }

    pub(super) fn is_acquired(&self, offset: i64) -> bool {
        self.data.acquired_records.iter().any(|it| (it.first_offset..=it.last_offset).contains(&offset))
    }

    /// The offsets must rise.
    pub(super) fn accept(&mut self, offset: i64) {
        self.pass_to(offset);
        match self.acknowledgements.last_mut() {
            Some(last) if last.last_offset + 1 == offset && last.acknowledge_types == [ACCEPT] => {
                last.last_offset = offset
            }
            _ => self.acknowledgements.push(acknowledgement(offset, offset, ACCEPT)),
        }
    }

    /// The acquired offsets below `end_offset` that are not accepted have no records.
    pub(super) fn pass_to(&mut self, end_offset: i64) {
        let next = self.acknowledgements.last().map_or(0, |it| it.last_offset + 1);
        let gaps =
            self.data.acquired_records.iter().map(|it| (it.first_offset.max(next), it.last_offset.min(end_offset - 1)));
        self.acknowledgements
            .extend(gaps.filter(|(first, last)| first <= last).map(|(first, last)| acknowledgement(first, last, GAP)));
    }
}

fn acknowledgement(first_offset: i64, last_offset: i64, kind: i8) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(first_offset)
        .with_last_offset(last_offset)
        .with_acknowledge_types(vec![kind])
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

    use super::*;

    #[test]
    fn only_acquired_offsets_that_were_passed_are_acknowledged() {
        let acquired = [(2, 6), (9, 20)]
            .map(|(first, last)| AcquiredRecords::default().with_first_offset(first).with_last_offset(last));
        let mut delivery = Delivery::new("t", PartitionData::default().with_acquired_records(acquired.into()));
        [3, 4, 9].into_iter().for_each(|offset| delivery.accept(offset));
        delivery.pass_to(12);
        let expected = [(2, 2, GAP), (3, 4, ACCEPT), (5, 6, GAP), (9, 9, ACCEPT), (10, 11, GAP)];
        assert_eq!(delivery.acknowledgements, expected.map(|(first, last, kind)| acknowledgement(first, last, kind)));
    }
}
