//! ListOffsets (API 2).
//!
//! *Behaviour*: returns the earliest offset (-2), the latest offset (-1: the high watermark), the offset of the record
//! with the largest timestamp (-3, KIP-734), or the offset of the first record at or after a given time. For tiered
//! storage, -4 returns the first local offset, -5 the last uploaded one, and -6 the first that is still to be uploaded.
//! Under `read_committed`, the last stable offset takes the place of the high watermark in all queries.
//! *Versions*: 1 to 11. Each special value needs a minimum version. A partition that is named twice gets
//! INVALID_REQUEST.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use mesh::message::{ListOffsets, ListOffsetsOutcome, ListOffsetsPart, OffsetQuery};
use model::PartitionId;
use runtime::Pauses;

use crate::records::fetch::{epoch, isolation};
use crate::wire::error::Code;
use crate::{Header, RequestContext};

enum Slot {
    Refused(Code),
    Asked,
}

pub(crate) async fn run(context: &RequestContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let broker = &context.broker;
    let header = context.header;
    let mut slots = Vec::new();
    let mut parts = Vec::new();
    let image = broker.image();
    let isolation = isolation(request.isolation_level);
    let pauses = &mut broker.rt.pauses();
    let twice = duplicate_partitions(&request, pauses).await;
    for topic in &request.topics {
        let found = image.topic_by_name(topic.name.as_str());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let known = found.filter(|found| found.partition(index).is_some());
            let slot = match (known, query(partition.timestamp, header.version)) {
                _ if twice.contains(&(topic.name.as_str(), index)) => {
                    Slot::Refused(ResponseError::InvalidRequest.code())
                }
                (_, Err(error)) => Slot::Refused(error.code()),
                (None, _) => Slot::Refused(ResponseError::UnknownTopicOrPartition.code()),
                (Some(found), Ok(query)) => {
                    let partition_id = PartitionId { topic_id: found.id, partition: index };
                    let current_leader_epoch = epoch(partition.current_leader_epoch);
                    let part = ListOffsetsPart { partition: partition_id, query, isolation, current_leader_epoch };
                    parts.push((partition_id, part));
                    Slot::Asked
                }
            };
            slots.push(slot);
            pauses.count().await;
        }
    }
    drop((image, twice));
    let asked = parts.len();
    let outcomes = match broker.ask_each(parts, ListOffsets).await {
        Ok(outcomes) => outcomes.into_iter().map(Some).collect(),
        Err(_) => vec![None; asked],
    };
    respond(header, request, slots, outcomes, pauses).await
}

/// Converts a request's timestamp to a query. Fails if this version does not support the value.
fn query(timestamp: i64, version: i16) -> Result<OffsetQuery, ResponseError> {
    let (since, query) = match timestamp {
        0.. => (1, OffsetQuery::AtOrAfter(timestamp)),
        -1 => (1, OffsetQuery::Latest),
        -2 => (1, OffsetQuery::Earliest),
        -3 => (7, OffsetQuery::MaxTimestamp),
        -4 => (8, OffsetQuery::EarliestLocal),
        -5 => (9, OffsetQuery::LatestTiered),
        -6 => (11, OffsetQuery::EarliestPendingUpload),
        _ => return Err(ResponseError::UnsupportedVersion),
    };
    if version < since { Err(ResponseError::UnsupportedVersion) } else { Ok(query) }
}

/// The partitions, by topic and index, that a request names more than once.
async fn duplicate_partitions<'a>(
    request: &'a ListOffsetsRequest,
    pauses: &mut Pauses<'_>,
) -> BTreeSet<(&'a str, i32)> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.as_str(), partition.partition_index);
            if !seen.insert(key) {
                twice.insert(key);
            }
            pauses.count().await;
        }
    }
    twice
}

async fn respond(
    header: Header,
    request: ListOffsetsRequest,
    slots: Vec<Slot>,
    outcomes: Vec<Option<ListOffsetsOutcome>>,
    pauses: &mut Pauses<'_>,
) -> ListOffsetsResponse {
    let mut slots = slots.into_iter();
    let mut outcomes = outcomes.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let response = ListOffsetsPartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_offset(-1)
                .with_timestamp(-1)
                .with_leader_epoch(-1);
            match slots.next() {
                Some(Slot::Refused(code)) => response.with_error_code(code),
                Some(Slot::Asked) => fill(header, response, outcomes.next().flatten()),
                None => response,
            }
        });
        topics.push(
            ListOffsetsTopicResponse::default().with_partitions(pauses.collect(partitions).await).with_name(topic.name),
        );
    }
    ListOffsetsResponse::default().with_topics(topics)
}

fn fill(
    header: Header,
    response: ListOffsetsPartitionResponse,
    outcome: Option<ListOffsetsOutcome>,
) -> ListOffsetsPartitionResponse {
    match outcome {
        None => response.with_error_code(ResponseError::NotLeaderOrFollower.code()),
        Some(Err(error)) => response.with_error_code(header.code(&error)),
        Some(Ok(None)) => response,
        Some(Ok(Some(found))) => response
            .with_offset(found.offset)
            .with_timestamp(found.timestamp)
            // Versions before 4 do not have this field (KIP-320).
            .with_leader_epoch(found.leader_epoch.filter(|_| header.version >= 4).map_or(-1, |epoch| epoch.0)),
    }
}
