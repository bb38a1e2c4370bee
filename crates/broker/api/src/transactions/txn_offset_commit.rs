//! TxnOffsetCommit (API 28).
//!
//! *Behaviour*: as OffsetCommit, but the offsets count only when their transaction commits. The group's coordinator first
//! has the transaction's coordinator confirm its partition, and checks the member afterwards.
//! *Versions*: 0 to 5. From 5 on, the request itself adds the group to the transaction (KIP-890).

use futures_channel::oneshot;
use groups::{CommitOffsets, Error, OffsetToCommit, TopicOffsets};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use mesh::message::{CommitInTransaction, CoordinateGroup, GroupRequest, InTransaction, ProduceError};
use metadata::image::Image;
use model::transaction::EnlistError;

use crate::RequestContext;
use crate::groups::{code, partition_of};
use crate::kind::{self, Kind};
use crate::transactions::producer;
use crate::wire::error::Code;

const ADDS_GROUP_SINCE: i16 = 5;
/// First version whose clients repeat a request that has met a loading coordinator.
const AWAITS_LOAD_SINCE: i16 = 2;

pub(crate) async fn run(context: &RequestContext, mut request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let (image, mut topics) = (context.broker.image(), Vec::new());
    for topic in &mut request.topics {
        let known = image.topic_by_name(&topic.name);
        let unknown =
            topic.partitions.extract_if(.., |it| known.and_then(|known| known.partition(it.partition_index)).is_none());
        let unknown =
            TxnOffsetCommitRequestTopic::default().with_partitions(unknown.collect()).with_name(topic.name.clone());
        topics.push(refuse(&unknown, ResponseError::UnknownTopicOrPartition.code()));
    }
    let asked: Vec<_> = request.topics.iter().map(|topic| refuse(topic, 0).partitions).collect();
    let count = asked.iter().map(Vec::len).sum();
    let codes = if count == 0 { Ok(Vec::new()) } else { commit(context, &image, request).await };
    let mut codes = codes.unwrap_or_else(|code| vec![code; count]).into_iter();
    for (topic, rows) in topics.iter_mut().zip(asked) {
        topic.partitions.extend(rows.into_iter().zip(&mut codes).map(|(row, code)| row.with_error_code(code)));
    }
    TxnOffsetCommitResponse::default().with_topics(topics)
}

pub(crate) fn refuse(topic: &TxnOffsetCommitRequestTopic, code: Code) -> TxnOffsetCommitResponseTopic {
    let row = |index| TxnOffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code);
    let rows = topic.partitions.iter().map(|it| row(it.partition_index));
    TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(rows.collect())
}

/// Returns the code of each partition in the request's order, or one for all.
async fn commit(context: &RequestContext, image: &Image, request: TxnOffsetCommitRequest) -> Result<Vec<Code>, Code> {
    let broker = &context.broker;
    let header = context.header;
    let partition = partition_of(image, &request.group_id).ok_or(Error::NotCoordinator.code())?;
    let producer = producer(request.producer_id, request.producer_epoch);
    let transaction =
        InTransaction { id: request.transactional_id.as_str().into(), is_v2: header.version >= ADDS_GROUP_SINCE };
    if !transaction.has_valid_id() {
        return Err(ResponseError::InvalidRequest.code());
    }
    let (on_applied, applied) = oneshot::channel();
    let ask: GroupRequest = Box::new(move |groups, image, now, ticket, effects| {
        let commit = CommitOffsets {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id_or_member_epoch,
            retention_ms: None,
            understands_group_id_not_found: false,
            topics: request.topics.iter().map(|topic| topic_offsets(image, topic)).collect(),
        };
        groups.commit_in_transaction(now, ticket, (&commit, producer), effects);
        _ = on_applied.send(());
    });
    let call = CommitInTransaction { commit: CoordinateGroup { partition, ask }, transaction, producer };
    let known = |code: Code| match code == Error::CoordinatorLoadInProgress.code() && header.version < AWAITS_LOAD_SINCE
    {
        true => Error::CoordinatorNotAvailable.code(),
        false => code,
    };
    let reply = broker.ask(broker.shard_of(partition), call);
    // Let the connection's next request start only once the group coordinator has applied this commit. The commit may
    // first have to wait for the transaction coordinator, and the next request could overtake it meanwhile.
    if applied.await.is_ok() {
        context.let_next_request_start();
    }
    match reply.await {
        Ok(Ok(reply)) => {
            let topics = kind::CommitOffsets::outcome(reply).map_err(|error| known(error.code()))?;
            Ok(topics.iter().flat_map(|topic| &topic.partitions).map(|it| known(code(&it.result))).collect())
        }
        Ok(Err(ProduceError::NotEnlisted(EnlistError::Unavailable | EnlistError::Ending))) => {
            Err(Error::CoordinatorNotAvailable.code())
        }
        Ok(Err(ProduceError::NotLeader)) | Err(_) => Err(Error::NotCoordinator.code()),
        Ok(Err(error)) => Err(header.code(&error)),
    }
}

fn topic_offsets<'a>(image: &Image, topic: &'a TxnOffsetCommitRequestTopic) -> TopicOffsets<'a> {
    let partitions = topic.partitions.iter().map(|partition| OffsetToCommit {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
    });
    let topic_id = image.topic_by_name(&topic.name).map(|known| known.public_id().into());
    TopicOffsets { topic: &topic.name, topic_id, partitions: partitions.collect() }
}
