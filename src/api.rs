//! Kafka's APIs, one file each: decode the request, ask the shards or the metadata core, encode the response.
//!
//! *Which core*: the shard that owns the connection.
//! *Invariants*: the broker advertises exactly the APIs that it implements: both come from [`TABLE`]. Kafka's wire
//! structs are not used below this module. A request's lengths are checked against its size before it is decoded.
//! *Not here*: sockets, order of responses (`connection`), partitions (`shard`).

pub(crate) mod alter_configs;
pub(crate) mod api_versions;
mod authorized_operations;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_topics;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(crate) mod describe_topic_partitions;
pub(crate) mod elect_leaders;
pub(crate) mod error;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
mod frame;
mod groups;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod join_group;
mod leader_hint;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub mod shape;
pub(crate) mod sync_group;

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request as KafkaRequest, StrBytes};
use model::{Monotonic, TopicId};
use runtime::local::Permit;
use uuid::Uuid;

use crate::api::error::Codes;
use crate::api::frame::{Frame, FrameWriter};
use crate::broker::Broker;
use ::metadata::image::{Image, Topic};

/// An API that this broker serves, and its first and last version.
#[derive(Clone, Copy, Debug)]
pub struct Api {
    pub key: ApiKey,
    pub min: i16,
    pub max: i16,
}

/// All APIs that are served and advertised.
pub const TABLE: &[Api] = &[
    Api { key: ApiKey::Produce, min: 3, max: 13 },
    Api { key: ApiKey::Fetch, min: 4, max: 18 },
    Api { key: ApiKey::ListOffsets, min: 1, max: 11 },
    Api { key: ApiKey::Metadata, min: 0, max: 13 },
    Api { key: ApiKey::OffsetCommit, min: 2, max: 9 },
    Api { key: ApiKey::OffsetFetch, min: 1, max: 9 },
    Api { key: ApiKey::FindCoordinator, min: 0, max: 6 },
    Api { key: ApiKey::JoinGroup, min: 0, max: 9 },
    Api { key: ApiKey::Heartbeat, min: 0, max: 4 },
    Api { key: ApiKey::LeaveGroup, min: 0, max: 5 },
    Api { key: ApiKey::SyncGroup, min: 0, max: 5 },
    Api { key: ApiKey::DescribeGroups, min: 0, max: 6 },
    Api { key: ApiKey::ListGroups, min: 0, max: 5 },
    Api { key: ApiKey::ApiVersions, min: 0, max: 4 },
    Api { key: ApiKey::CreateTopics, min: 2, max: 7 },
    Api { key: ApiKey::DeleteTopics, min: 1, max: 6 },
    Api { key: ApiKey::DeleteRecords, min: 0, max: 2 },
    Api { key: ApiKey::InitProducerId, min: 0, max: 5 },
    Api { key: ApiKey::OffsetForLeaderEpoch, min: 2, max: 4 },
    Api { key: ApiKey::DescribeConfigs, min: 1, max: 4 },
    Api { key: ApiKey::AlterConfigs, min: 0, max: 2 },
    Api { key: ApiKey::DescribeLogDirs, min: 1, max: 4 },
    Api { key: ApiKey::CreatePartitions, min: 0, max: 3 },
    Api { key: ApiKey::DeleteGroups, min: 0, max: 2 },
    Api { key: ApiKey::ElectLeaders, min: 0, max: 2 },
    Api { key: ApiKey::IncrementalAlterConfigs, min: 0, max: 1 },
    Api { key: ApiKey::ListPartitionReassignments, min: 0, max: 0 },
    Api { key: ApiKey::OffsetDelete, min: 0, max: 0 },
    Api { key: ApiKey::DescribeQuorum, min: 0, max: 2 },
    Api { key: ApiKey::DescribeCluster, min: 0, max: 2 },
    Api { key: ApiKey::ListConfigResources, min: 0, max: 1 },
    Api { key: ApiKey::DescribeTopicPartitions, min: 0, max: 0 },
];

pub fn served(key: i16) -> Option<&'static Api> {
    TABLE.iter().find(|api| api.key as i16 == key)
}

/// An encoded response, ready to be sent.
#[derive(Default)]
pub struct Answer {
    /// The frame, length included; empty if the client wants no response (acks=0).
    pub frame: Frame,
    /// The part of the shard's memory budget that the frame holds until it is written.
    pub held: Option<Permit>,
    /// Whether to close the connection after this response, which makes the client look for another broker.
    pub ends: Ends,
    /// Whether the response is for a consumer that is behind. Sending it then gives way to producers.
    pub is_backlog: bool,
}

/// See [`Answer::ends`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ends {
    #[default]
    No,
    Yes,
    IfOpenedBefore(Monotonic),
}

impl Ends {
    /// Must a connection that was opened at `opened` be closed after the response?
    pub(crate) fn applies(self, opened: Monotonic) -> bool {
        match self {
            Ends::No => false,
            Ends::Yes => true,
            Ends::IfOpenedBefore(time) => opened < time,
        }
    }
}

/// The result of dispatching a request.
pub enum Pending {
    Ready(Answer),
    /// A produce request that is waiting for acknowledgements. Its batches have been handed to their shards, but may
    /// still be queued and have no offsets yet.
    Produce(produce::Pending),
    /// Any other request that must wait. It starts once all earlier responses on its connection are written, so that
    /// these requests run one at a time, as in Kafka.
    Later(Pin<Box<dyn Future<Output = Result<Answer, Close>>>>),
}

impl Future for Pending {
    type Output = Result<Answer, Close>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Pending::Ready(answer) => Poll::Ready(Ok(std::mem::take(answer))),
            Pending::Produce(produce) => produce.poll_answer(context),
            Pending::Later(answer) => answer.as_mut().poll(context),
        }
    }
}

/// Why the connection must be closed instead of answering a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Close {
    /// The bytes are not a valid request for the API and version given in the header.
    #[error("malformed {api:?} v{version} request: {reason}")]
    Malformed { api: ApiKey, version: i16, reason: String },
    /// The request is too short for a header.
    #[error("a request of {0} bytes has no header")]
    NoHeader(usize),
    /// This API or version is not served. Kafka closes the connection, too.
    #[error("API key {key} version {version} is not served")]
    NotServed { key: i16, version: i16 },
    /// A batch with acks=0 was refused. There is no response, so closing is the only way to report it.
    #[error("an acks=0 batch was refused")]
    RefusedWithoutAcks,
    /// A bug: our own codec cannot write a response.
    #[error("the response could not be encoded: {0}")]
    Encode(String),
    #[error("the broker is stopping")]
    Stopping,
    /// This broker's metadata is probably outdated, so the client must ask another broker.
    #[error("no controller is known here")]
    Stale,
}

/// The fields of a request's header that its response needs.
#[derive(Clone, Copy, Debug)]
pub struct Head {
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

/// Starts handling a request. `frame` excludes the length prefix, and `address` is the client's address. The batches of
/// a produce request are handed to their shards before this returns, which preserves their order. This function waits
/// only for the metadata of unknown topics and for the recompression of batches.
pub(crate) async fn dispatch(broker: &Rc<Broker>, address: IpAddr, frame: Bytes) -> Result<Pending, Close> {
    let (head, client_id, body) = match read_head(broker, frame)? {
        Ok(read) => read,
        Err(unknown_version) => return Ok(Pending::Ready(unknown_version)),
    };
    broker.metrics.requests(head.key as i16);
    shape::check(head.key, head.version, &body).map_err(|reason| malformed(head, reason.to_string()))?;
    let later = |future: Pin<Box<dyn Future<Output = Result<Answer, Close>>>>| Ok(Pending::Later(future));
    let broker = broker.clone();
    // Encodes an API's response, now or when it is ready.
    macro_rules! answer {
        ($response:expr) => {
            head.answer(&broker, &$response).map(Pending::Ready)
        };
    }
    macro_rules! answer_later {
        ($response:expr) => {
            later(Box::pin(async move { head.answer(&broker, &$response.await) }))
        };
    }
    match head.key {
        ApiKey::Produce => produce::start(&broker, head, decode(head, body)?).await,
        ApiKey::Fetch => later(Box::pin(async move { fetch::run(&broker, head, decode(head, body)?).await })),
        ApiKey::ListOffsets => later(list_offsets::handle(broker, head, body)),
        ApiKey::Metadata => later(Box::pin(async move {
            let response = metadata::run(&broker, head, decode(head, body)?).await;
            if metadata::is_stale(&broker) { Err(Close::Stale) } else { head.answer(&broker, &response) }
        })),
        ApiKey::ApiVersions => answer!(api_versions::run(&decode(head, body)?)),
        ApiKey::CreateTopics => answer_later!(create_topics::run(&broker, head, decode(head, body)?)),
        ApiKey::DeleteTopics => answer_later!(delete_topics::run(&broker, head, decode(head, body)?)),
        ApiKey::DeleteRecords => answer_later!(delete_records::run(&broker, decode(head, body)?)),
        ApiKey::InitProducerId => answer_later!(init_producer_id::run(&broker, decode(head, body)?)),
        ApiKey::OffsetForLeaderEpoch => answer_later!(offset_for_leader_epoch::run(&broker, decode(head, body)?)),
        ApiKey::DescribeConfigs => answer!(describe_configs::run(&broker, decode(head, body)?)),
        ApiKey::CreatePartitions => answer_later!(create_partitions::run(&broker, decode(head, body)?)),
        ApiKey::ElectLeaders => answer_later!(elect_leaders::run(&broker, head, decode(head, body)?)),
        ApiKey::IncrementalAlterConfigs => answer_later!(incremental_alter_configs::run(&broker, decode(head, body)?)),
        ApiKey::DescribeQuorum => answer_later!(describe_quorum::run(&broker, head, decode(head, body)?)),
        ApiKey::DescribeCluster => answer!(describe_cluster::run(&broker, head, &decode(head, body)?)),
        ApiKey::DescribeTopicPartitions => answer!(describe_topic_partitions::run(&broker, &decode(head, body)?)),
        ApiKey::AlterConfigs => answer_later!(alter_configs::run(&broker, decode(head, body)?)),
        ApiKey::DescribeLogDirs => answer_later!(describe_log_dirs::run(&broker, head, decode(head, body)?)),
        ApiKey::ListPartitionReassignments => answer!(list_partition_reassignments::run(&decode(head, body)?)),
        ApiKey::ListConfigResources => answer!(list_config_resources::run(&broker, head, &decode(head, body)?)),
        ApiKey::FindCoordinator => answer_later!(find_coordinator::run(&broker, head, decode(head, body)?)),
        ApiKey::JoinGroup => {
            let joiner = join_group::Joiner { client_id, address };
            answer_later!(join_group::run(&broker, head, joiner, decode(head, body)?))
        }
        ApiKey::SyncGroup => answer_later!(sync_group::run(&broker, head, decode(head, body)?)),
        ApiKey::Heartbeat => answer_later!(heartbeat::run(&broker, decode(head, body)?)),
        ApiKey::LeaveGroup => answer_later!(leave_group::run(&broker, head, decode(head, body)?)),
        ApiKey::OffsetCommit => answer_later!(offset_commit::run(&broker, head, decode(head, body)?)),
        ApiKey::OffsetFetch => answer_later!(offset_fetch::run(&broker, head, decode(head, body)?)),
        ApiKey::OffsetDelete => answer_later!(offset_delete::run(&broker, decode(head, body)?)),
        ApiKey::DeleteGroups => answer_later!(delete_groups::run(&broker, decode(head, body)?)),
        ApiKey::DescribeGroups => answer_later!(describe_groups::run(&broker, head, decode(head, body)?)),
        ApiKey::ListGroups => answer_later!(list_groups::run(&broker, head, decode(head, body)?)),
        key => Err(Close::NotServed { key: key as i16, version: head.version }),
    }
}

/// A request's header, client id and body.
type ReadHead = (Head, Option<StrBytes>, Bytes);

/// Reads the header. The inner error is a complete response to an ApiVersions request of an unknown version.
fn read_head(broker: &Broker, frame: Bytes) -> Result<Result<ReadHead, Answer>, Close> {
    let fixed: [u8; 8] = frame.get(..8).and_then(|b| b.try_into().ok()).ok_or(Close::NoHeader(frame.len()))?;
    let number = i16::from_be_bytes([fixed[0], fixed[1]]);
    let version = i16::from_be_bytes([fixed[2], fixed[3]]);
    let correlation_id = i32::from_be_bytes([fixed[4], fixed[5], fixed[6], fixed[7]]);
    let api = served(number).ok_or(Close::NotServed { key: number, version })?;
    let head = Head { key: api.key, version, correlation_id };
    if version < api.min || version > api.max {
        return match api.key {
            ApiKey::ApiVersions => {
                let head = Head { version: 0, ..head };
                Ok(Err(head.answer(broker, &api_versions::unsupported_version())?))
            }
            // Kafka advertises Produce 0-2 for librdkafka, but refuses them. So do we: see `api_versions`.
            _ => Err(Close::NotServed { key: number, version }),
        };
    }
    let mut body = frame;
    let header_version = api.key.request_header_version(version);
    shape::check_header(header_version, &body).map_err(|reason| malformed(head, reason.to_string()))?;
    let header =
        RequestHeader::decode(&mut body, header_version).map_err(|error| malformed(head, error.to_string()))?;
    Ok(Ok((head, header.client_id, body)))
}

fn malformed(head: Head, reason: String) -> Close {
    Close::Malformed { api: head.key, version: head.version, reason }
}

/// Decodes a request whose shape has been checked.
fn decode<R: KafkaRequest>(head: Head, mut body: Bytes) -> Result<R, Close> {
    R::decode(&mut body, codec_version(head)).map_err(|error| malformed(head, error.to_string()))
}

/// The version with which the codec decodes a request. ListOffsets 11 (KIP-1023) is encoded like version 10: it only
/// adds a special value of a field.
fn codec_version(head: Head) -> i16 {
    if head.key == ApiKey::ListOffsets { head.version.min(10) } else { head.version }
}

impl Head {
    /// Finds the topic of a Produce or Fetch request. Requests name it by id from version 13 on (KIP-516), and by name
    /// before that.
    fn topic<'a>(&self, image: &'a Image, name: &str, id: Uuid) -> Option<&'a Arc<Topic>> {
        match self.version {
            ..13 => image.topic_by_name(name),
            13.. => image.topic(TopicId(id)),
        }
    }

    /// Encodes a response with its header and length, and counts the errors in it.
    pub fn answer<R: Encodable + HeaderVersion + Codes>(&self, broker: &Broker, response: &R) -> Result<Answer, Close> {
        self.answer_with(broker, response, &[])
    }
    /// Like [`Head::answer`], but does not copy the `large_fields`. They must be in the order in which they are
    /// encoded.
    fn answer_with<R: Encodable + HeaderVersion + Codes>(
        &self,
        broker: &Broker,
        response: &R,
        large_fields: &[Bytes],
    ) -> Result<Answer, Close> {
        response.codes().for_each(|code| broker.metrics.error(code));
        let version = codec_version(*self);
        let size = response.compute_size(version).map_err(|error| Close::Encode(error.to_string()))?;
        let mut out = FrameWriter::new(size + 16, large_fields);
        out.put_i32(0);
        let header = ResponseHeader::default().with_correlation_id(self.correlation_id);
        // KIP-511: an ApiVersions response has header version 0 in every version, so that any client can read it.
        header.encode(&mut out, R::header_version(version)).map_err(|error| Close::Encode(error.to_string()))?;
        response.encode(&mut out, version).map_err(|error| Close::Encode(error.to_string()))?;
        let length = i32::try_from(out.len() - 4).map_err(|_| Close::Encode(format!("{} bytes", out.len())))?;
        Ok(Answer { frame: out.finish(length), ..Answer::default() })
    }
}

#[cfg(test)]
mod tests;
