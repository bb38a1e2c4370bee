//! The requests of a share session on one topic, without the retries of a real client.

use std::ops::Range;

use harness::requests::{self, text};
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use uuid::Uuid;

/// Kafka wants a UUID in base 64.
const MEMBER: &str = "bWVtYmVyLW9mLWEtdGVzdA";

pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const RENEW: i8 = 4;

/// Numbers the requests that it makes.
#[derive(Clone)]
pub(crate) struct ShareSession {
    group: GroupId,
    topic: Uuid,
    pub next_epoch: i32,
}

impl ShareSession {
    pub(crate) fn new(group: &str, topic: Uuid) -> Self {
        Self { group: GroupId(text(group)), topic, next_epoch: 0 }
    }

    /// Waits for records, unless it asks for none.
    pub(crate) fn fetch(&mut self, added: Range<i32>, records_max: i32) -> ShareFetchRequest {
        let partitions = added.map(|index| FetchPartition::default().with_partition_index(index));
        self.next_epoch += 1;
        requests::share_fetch(&self.group, MEMBER, self.next_epoch - 1, records_max)
            .with_max_wait_ms(if records_max > 0 { 20_000 } else { 0 })
            .with_topics(vec![FetchTopic::default().with_topic_id(self.topic).with_partitions(partitions.collect())])
    }

    /// `verdicts` has offsets with their types.
    pub(crate) fn acknowledge(&mut self, partition: i32, verdicts: &[(i64, i8)]) -> ShareAcknowledgeRequest {
        let batches = verdicts.iter().map(|&(offset, verdict)| {
            let batch = AcknowledgementBatch::default().with_first_offset(offset).with_last_offset(offset);
            batch.with_acknowledge_types(vec![verdict])
        });
        let partition = AcknowledgePartition::default().with_partition_index(partition);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        self.next_epoch += 1;
        requests::share_acknowledge(&self.group, MEMBER, self.next_epoch - 1)
            .with_topics(vec![AcknowledgeTopic::default().with_topic_id(self.topic).with_partitions(partitions)])
    }
}

/// The partition, offset and delivery count of each record in a response without errors.
pub(crate) fn delivered(response: &ShareFetchResponse) -> Vec<(i32, i64, i16)> {
    assert_eq!(response.error_code, 0, "{response:?}");
    let mut all = Vec::new();
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 0), "{partition:?}");
        for range in &partition.acquired_records {
            let offsets = range.first_offset..=range.last_offset;
            all.extend(offsets.map(|offset| (partition.partition_index, offset, range.delivery_count)));
        }
    }
    all
}
