//! The requests with which `chronik take-over` imports records, and batches as its source has them.

use std::ops::Range;

use bytes::Bytes;
use extensions::IMPORT_TAG;
use extensions::import::{SOURCE, Span};
use harness::requests::{self, TIMEOUT_MS};
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use model::transaction::{Marker, Outcome, Producer};
use model::{LeaderEpoch, ProducerId};
use records::batch::{self, BatchBuilder, NewRecord};
use uuid::Uuid;

use super::eventually;
use super::load::LIMIT;
use super::wire::{DELETE, TOPIC, Wire};

pub(crate) const IMPORTING: (&str, &str) = (SOURCE, "cluster/topic");
/// The timestamp of imported records, unless a test chooses one. Retention would delete them at once.
pub(crate) const LONG_AGO_MS: i64 = 1_500_000_000_000;
const SOURCE_EPOCH: LeaderEpoch = LeaderEpoch(77);

/// A topic that was created for an import.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub name: &'static str,
    pub id: Uuid,
}

impl Target {
    /// Each part is a partition, its span, and its batches.
    pub(crate) fn import(self, parts: impl IntoIterator<Item = (i32, Range<i64>, Vec<u8>)>) -> ProduceRequest {
        let parts = parts.into_iter().map(|(index, span, batches)| {
            let data = PartitionProduceData::default().with_index(index).with_records(Some(batches.into()));
            data.with_unknown_tagged_fields(Span(span).to_fields())
        });
        let topic = TopicProduceData::default().with_topic_id(self.id).with_partition_data(parts.collect());
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS);
        request.with_topic_data(vec![topic]).with_unknown_tagged_field(IMPORT_TAG, Bytes::new())
    }
}

impl Wire {
    /// Returns when every partition takes imports. The broker must lead them all, or there must be no other.
    pub(crate) fn create_target(&mut self, name: &'static str, partitions: i32, configs: &[(&str, &str)]) -> Target {
        let request = requests::create_topic(name, partitions, 1, &[configs, &[IMPORTING]].concat());
        let created = self.ask(&request, 7).topics.remove(0);
        assert_eq!(created.error_code, 0, "{created:?}");
        let target = Target { name, id: created.topic_id };
        let probe = target.import((0..partitions).map(|index| (index, 0..0, Vec::new())));
        eventually(LIMIT, "the partitions are led", || {
            self.import_all(&probe).iter().all(|it| it.0 == 0).then_some(())
        });
        target
    }

    /// The error code and the log end of each partition.
    pub(crate) fn import_all(&mut self, request: &ProduceRequest) -> Vec<(i16, i64)> {
        let topic = self.ask(request, 13).responses.remove(0);
        topic.partition_responses.iter().map(|it| (it.error_code, it.base_offset)).collect()
    }

    /// Imports into partition 0.
    pub(crate) fn import(&mut self, target: Target, span: Range<i64>, batches: &[Vec<u8>]) -> (i16, i64) {
        self.import_all(&target.import([(0, span, batches.concat())]))[0]
    }

    /// Follows the source's log start in partition 0. Returns the error code and the log start.
    pub(crate) fn trim(&mut self, target: Target, offset: i64) -> (i16, i64) {
        let mut request = requests::delete_records(target.name, [(0, offset)]);
        request.topics[0].unknown_tagged_fields.insert(IMPORT_TAG, Bytes::copy_from_slice(target.id.as_bytes()));
        let result = self.ask(&request, 2).topics.remove(0).partitions.remove(0);
        (result.error_code, result.low_watermark)
    }

    /// Returns the error code.
    pub(crate) fn promote(&mut self, target: Target) -> i16 {
        self.alter_config((TOPIC, target.name), DELETE, SOURCE, "").0
    }
}

/// A batch without records yet.
pub(crate) fn batch_at(offset: i64, timestamp_ms: i64) -> BatchBuilder {
    BatchBuilder::new(timestamp_ms).at(offset, SOURCE_EPOCH)
}

/// A batch of one record.
pub(crate) fn record_at(offset: i64) -> Vec<u8> {
    batch_at(offset, LONG_AGO_MS).with(NewRecord::value(b"value")).build()
}

pub(crate) fn imported_producer(id: i64) -> Producer {
    Producer { id: ProducerId(id | ProducerId::IMPORTED), epoch: 3 }
}

/// A transactional batch of one record.
pub(crate) fn transactional_at(offset: i64, producer: Producer) -> Vec<u8> {
    let batch = batch_at(offset, LONG_AGO_MS).in_transaction(producer).producer(producer.id, producer.epoch, 9);
    batch.with(NewRecord::value(b"value")).build()
}

pub(crate) fn marker_at(offset: i64, producer: Producer, outcome: Outcome) -> Vec<u8> {
    let mut marker = batch::marker(&Marker { producer, coordinator_epoch: 5, outcome }, LONG_AGO_MS);
    batch::assign(&mut marker, offset, SOURCE_EPOCH);
    marker
}
