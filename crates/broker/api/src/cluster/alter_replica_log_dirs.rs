//! AlterReplicaLogDirs (API 34).
//!
//! *Behaviour*: chooses the data directory of a replica on this broker. One that is yet to come gets
//! REPLICA_NOT_AVAILABLE, as in Kafka, and goes to the directory when it comes. One that is here is copied from its leader
//! again, so its partition needs more replicas than `min.insync.replicas`, unless the replica is still being added. The
//! response has no messages, so the broker logs the first refusal of a request.
//! *Versions*: 1 and 2. In 2, a field of our own restores or discards a directory that is set aside (`set_aside`).

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use mesh::message::{Core, MoveError, MoveReplicas};
use model::PartitionId;

use crate::RequestContext;
use crate::tags;

pub(crate) async fn run(context: &RequestContext, request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let image = context.broker.image();
    let mut moves = Vec::new();
    for dir in &request.dirs {
        let path: Arc<Path> = Path::new(dir.path.as_str()).into();
        for topic in &dir.topics {
            let topic_id = image.topic_by_name(&topic.name).map(|known| known.id);
            let id = |partition: &i32| Some(PartitionId { topic_id: topic_id?, partition: *partition });
            moves.extend(topic.partitions.iter().map(|partition| (id(partition), path.clone())));
        }
    }
    // No reply comes if the broker stops first.
    let outcomes = context.broker.mesh.call(Core::Metadata, MoveReplicas(moves)).await.unwrap_or_default();
    let (mut outcomes, mut is_logged, mut results) = (outcomes.into_iter(), false, Vec::new());
    for topic in request.dirs.iter().flat_map(|dir| &dir.topics) {
        let partitions = topic.partitions.iter().map(|index| {
            let error = outcomes.next().unwrap_or(Err(MoveError::NoReplica)).err();
            if let Some(error) = error.filter(|error| !matches!(error, MoveError::NoReplica | MoveError::NoDirectory))
                && let Some(known) = image.topic_by_name(&topic.name)
                && !std::mem::replace(&mut is_logged, true)
            {
                tracing::info!("{}-{index} cannot change its data directory: {error}", known.name);
            }
            let exists = image.topic_by_name(&topic.name).is_some_and(|it| it.partitions.get(index).is_some());
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(*index)
                .with_error_code(error.map_or(0, |error| code_of(error, exists).code()))
        });
        let result = AlterReplicaLogDirTopicResult::default().with_topic_name(topic.name.clone());
        results.push(result.with_partitions(partitions.collect()));
    }
    let fields = tags::answer(context, &request.unknown_tagged_fields).await.unwrap_or_default();
    AlterReplicaLogDirsResponse::default().with_results(results).with_unknown_tagged_fields(fields)
}

fn code_of(error: MoveError, partition_exists: bool) -> ResponseError {
    match error {
        // Tools repeat the request while a replica is not available, and would wait for a mistyped topic.
        MoveError::NoReplica if !partition_exists => ResponseError::UnknownTopicOrPartition,
        MoveError::NoDirectory => ResponseError::LogDirNotFound,
        MoveError::NoReplica => ResponseError::ReplicaNotAvailable,
        MoveError::Storage => ResponseError::KafkaStorageError,
        MoveError::TooFewReplicas => ResponseError::NotEnoughReplicas,
    }
}
