//! WriteTxnMarkers (API 27), with which `chronik transaction abort --hanging` ends a transaction that hangs.
//!
//! *Behaviour*: it only aborts, and only a transaction that is open. For one that has ended, it succeeds and writes
//! nothing. An importing topic is refused. Coordinators do not use this API.
//! *Versions*: 1.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use mesh::message::{ProduceError, WriteMarker};
use model::PartitionId;
use model::transaction::{Marker, Outcome};

use crate::RequestContext;
use crate::broker::Broker;
use crate::memory::join_bounded;
use crate::transactions::producer;
use crate::wire::error::{Code, KafkaCode, NONE};

pub(crate) async fn run(context: &RequestContext, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let mut response = refuse(&request, NONE);
    for (asked, result) in request.markers.iter().zip(&mut response.markers) {
        for WritableTxnMarkerTopicResult { name, partitions, .. } in &mut result.topics {
            let aborts = partitions.iter().map(|row| abort(&context.broker, asked, name, row.partition_index));
            let outcomes = join_bounded(context, aborts).await;
            partitions
                .iter_mut()
                .zip(outcomes)
                .for_each(|(row, outcome)| row.error_code = outcome.err().unwrap_or(NONE));
        }
    }
    response
}

pub(crate) fn refuse(request: &WriteTxnMarkersRequest, code: Code) -> WriteTxnMarkersResponse {
    let row =
        |index: &i32| WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code);
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            let rows = topic.partition_indexes.iter().map(row).collect();
            WritableTxnMarkerTopicResult::default().with_name(topic.name.clone()).with_partitions(rows)
        });
        WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics.collect())
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}

async fn abort(broker: &Broker, asked: &WritableTxnMarker, topic: &str, index: i32) -> Result<(), Code> {
    if asked.transaction_result {
        return Err(ResponseError::InvalidRequest.code());
    }
    let image = broker.image();
    let found = image.topic_by_name(topic).and_then(|topic| Some((topic.id, topic.partition(index)?.leader_epoch)));
    let (topic_id, leader_epoch) = found.ok_or(ResponseError::UnknownTopicOrPartition.code())?;
    let producer = producer(asked.producer_id, asked.producer_epoch);
    let marker = Marker { producer, coordinator_epoch: asked.coordinator_epoch, outcome: Outcome::Abort };
    let partition = PartitionId { topic_id, partition: index };
    let call = WriteMarker { partition, leader_epoch, marker, is_v2: false, prepare_offset: None };
    let written = broker.ask(broker.shard_of(partition), call).await;
    written.map_err(|_| ResponseError::NotLeaderOrFollower.code())?.map_err(|error| match error {
        // The tool would retry the code that producers get.
        ProduceError::Importing => ResponseError::PolicyViolation.code(),
        error => error.code(),
    })
}
