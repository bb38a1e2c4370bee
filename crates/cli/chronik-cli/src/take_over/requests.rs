//! The requests for records and offsets. Each goes once to the leaders of its partitions.
//!
//! *Invariants*: whatever changes a copy names its topic by id. A partition that has failed is missing from the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use extensions::IMPORT_TAG;
use extensions::import::Span;
use kafka_client::cluster::{Answers, Each, Partition, by_topic};
use kafka_client::{Client, check};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DeleteRecordsRequest, FetchRequest, MetadataRequest, ProduceRequest};
use kafka_protocol::protocol::Message;
use operator::Failure;
use uuid::Uuid;

use crate::position::now_ms;
use crate::terminal::obey_quota;

/// Only a single larger batch exceeds this. A worker holds up to four times as much.
pub(super) const FETCH_BYTES_MAX: i32 = 4 << 20;
/// Enough for a look at the first batch.
pub(super) const FETCH_BYTES_MIN: i32 = 64 << 10;
/// The last version of Fetch that names topics. Kafka before 3.1 has no later one.
const FETCH_BY_NAME: i16 = 12;
/// The last version of Fetch that the leader must answer itself.
pub(super) const FETCH_FROM_LEADER: i16 = 10;

/// The ids of some topics in one cluster. A topic of Kafka 2.8 may have none.
pub(super) type TopicIds = BTreeMap<String, Uuid>;

/// Where to fetch. The leader epoch may be -1.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub offset: i64,
    pub leader_epoch: i32,
    /// Kafka sends a larger batch only to the first partition of a response.
    pub bytes_max: i32,
    pub insists_on_leader: bool,
}

pub(super) struct Fetched {
    /// `None`: the offset is out of range.
    pub data: Option<PartitionData>,
    /// Neither a quota nor any records have taken room in the response.
    pub had_room: bool,
    pub is_throttled: bool,
    pub during_ms: Range<i64>,
}

impl Fetched {
    pub(super) fn batches(&self) -> &[u8] {
        self.data.as_ref().and_then(|data| data.records.as_deref()).unwrap_or_default()
    }
}

/// Fetches with read_uncommitted, and does not wait for new records.
pub(super) fn fetch(
    places: &Each<Place>,
    ids: &TopicIds,
    bytes_max: i32,
) -> impl Fn(&mut Client, &[Partition]) -> Answers<Fetched> {
    move |leader, partitions| {
        let entry = |it: &Partition| {
            FetchPartition::default()
                .with_partition(it.index)
                .with_fetch_offset(places[it].offset)
                .with_current_leader_epoch(places[it].leader_epoch)
                .with_partition_max_bytes(places[it].bytes_max)
        };
        let topics = by_topic(partitions, entry, |name, partitions| {
            FetchTopic::default().with_topic_id(ids[name.as_str()]).with_topic(name).with_partitions(partitions)
        });
        let names = BTreeMap::from_iter(topics.iter().map(|topic| (topic.topic_id, topic.topic.clone())));
        let insists = partitions.iter().any(|it| places[it].insists_on_leader);
        let version_max = match insists {
            true => FETCH_FROM_LEADER,
            false if names.contains_key(&Uuid::nil()) => FETCH_BY_NAME,
            false => FetchRequest::VERSIONS.max,
        };
        let request = prompt_fetch(leader.timeout()).with_max_bytes(bytes_max).with_topics(topics);
        let sent_ms = now_ms();
        let response = leader.call_in(4..=version_max, &request)?;
        check("cannot fetch", response.error_code, None)?;
        let mut records = response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.records);
        let is_throttled = response.throttle_time_ms > 0;
        let (had_room, during_ms) = (!is_throttled && records.all(Bytes::is_empty), sent_ms..now_ms());
        obey_quota(response.throttle_time_ms);
        let fetched = |data| Fetched { data, had_room, is_throttled, during_ms: during_ms.clone() };
        // A throttled response leaves partitions out.
        let nothing = || Ok(fetched(Some(PartitionData::default().with_high_watermark(-1))));
        let mut answers = Each::from_iter(partitions.iter().map(|it| (it.clone(), nothing())));
        for topic in response.responses {
            let name = names.get(&topic.topic_id).filter(|_| topic.topic.is_empty()).unwrap_or(&topic.topic);
            answers.extend(topic.partitions.into_iter().map(|it| {
                match (Partition::new(name, it.partition_index), it.error_code) {
                    (partition, code) if is(code, ResponseError::OffsetOutOfRange) => (partition, Ok(fetched(None))),
                    (partition, code) => partition.answer(code, fetched(Some(it))),
                }
            }));
        }
        if insists {
            let unchanged = unchanged_topics(leader, &request.topics, ids)?;
            answers.retain(|partition, answer| answer.is_err() || unchanged.contains(&partition.topic));
        }
        Ok(answers)
    }
}

/// The answer comes at once, because the request asks for no minimum of bytes. But Kafka 3.6 and 3.7 take the longest
/// wait for the deadline of a read from their remote store (KAFKA-15776).
fn prompt_fetch(timeout: Duration) -> FetchRequest {
    FetchRequest::default().with_min_bytes(0).with_max_wait_ms((timeout / 3).as_millis() as i32)
}

/// The topics that still have their ids after a fetch by name. The records of any other may be those of a new topic.
fn unchanged_topics(leader: &mut Client, topics: &[FetchTopic], ids: &TopicIds) -> Result<BTreeSet<String>, Failure> {
    let named = topics.iter().map(|it| MetadataRequestTopic::default().with_name(Some(it.topic.clone())));
    let request = MetadataRequest::default().with_topics(Some(named.collect())).with_allow_auto_topic_creation(false);
    let found = leader.call(&request)?.topics.into_iter().filter_map(|it| Some((it.name?.to_string(), it.topic_id)));
    Ok(found.filter(|(name, id)| ids.get(name) == Some(id)).map(|(name, _)| name).collect())
}

/// `false`: the copy does not end where the import begins, or the request has had no room for it.
pub(super) fn import(
    imports: &Each<(Span, Bytes)>,
    ids: &TopicIds,
    timeout_ms: i32,
) -> impl Fn(&mut Client, &[Partition]) -> Answers<bool> {
    move |leader, partitions| {
        let entry = |it: &Partition| {
            let (span, batches) = &imports[it];
            let entry = PartitionProduceData::default().with_index(it.index).with_records(Some(batches.clone()));
            entry.with_unknown_tagged_fields(span.to_fields())
        };
        let topics = by_topic(partitions, entry, |name, partitions| {
            TopicProduceData::default().with_topic_id(ids[name.as_str()]).with_partition_data(partitions)
        });
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(timeout_ms).with_topic_data(topics);
        let response = leader.call_in(13..=13, &request.with_unknown_tagged_field(IMPORT_TAG, Bytes::new()))?;
        obey_quota(response.throttle_time_ms);
        // The response has the order of the request.
        let results = partitions.iter().zip(response.responses.into_iter().flat_map(|it| it.partition_responses));
        let answers = results.map(|(partition, it)| {
            let answer = match ResponseError::try_from_code(it.error_code) {
                Some(ResponseError::OffsetOutOfRange | ResponseError::ThrottlingQuotaExceeded) => Ok(false),
                Some(ResponseError::KafkaStorageError) => Err(Failure::Transient(format!(
                    "cannot import into {partition}: a disk has failed, is full, or is at log.dir.usage.max.percent"
                ))),
                _ => check(&format!("cannot import into {partition}"), it.error_code, it.error_message.as_ref())
                    .map(|()| true),
            };
            (partition.clone(), answer)
        });
        Ok(answers.collect())
    }
}

/// Answers with the new log start.
pub(super) fn trim(
    offsets: &Each<i64>,
    ids: &TopicIds,
    timeout_ms: i32,
) -> impl Fn(&mut Client, &[Partition]) -> Answers<i64> {
    move |leader, partitions| {
        let entry =
            |it: &Partition| DeleteRecordsPartition::default().with_partition_index(it.index).with_offset(offsets[it]);
        let topics = by_topic(partitions, entry, |name, partitions| {
            let id = Bytes::copy_from_slice(ids[name.as_str()].as_bytes());
            let topic = DeleteRecordsTopic::default().with_name(name).with_partitions(partitions);
            topic.with_unknown_tagged_field(IMPORT_TAG, id)
        });
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms);
        let topics = leader.call_in(2..=2, &request)?.topics;
        let answers = topics.iter().flat_map(|topic| {
            let partition = |index| Partition::new(&topic.name, index);
            topic.partitions.iter().map(move |it| partition(it.partition_index).answer(it.error_code, it.low_watermark))
        });
        Ok(answers.collect())
    }
}

fn is(code: i16, error: ResponseError) -> bool {
    code == error.code()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_gives_a_remote_store_time_but_waits_for_no_records() {
        let request = prompt_fetch(Duration::from_secs(30));
        assert_eq!((request.min_bytes, request.max_wait_ms), (0, 10_000));
    }
}
