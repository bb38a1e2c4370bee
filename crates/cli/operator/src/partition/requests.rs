//! The requests that begin and cancel moves.

use kafka_client::cluster::only;
use kafka_client::{Client, check, requests, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

use crate::Failure;
use crate::survey::Partition;

const PARTITIONS_PER_REQUEST: usize = 1000;

/// Gives each partition its replicas; `None` cancels its move. Returns a line for each partition that is refused.
pub(super) fn assign(client: &mut Client, changes: &[(&Partition, Option<&[i32]>)]) -> Result<Vec<String>, Failure> {
    let mut refusals = Vec::new();
    for some in changes.chunks(PARTITIONS_PER_REQUEST) {
        let topics = some.chunk_by(|one, next| one.0.topic == next.0.topic).map(|run| {
            let partitions = run.iter().map(|(it, replicas)| {
                let replicas = replicas.map(|ids| ids.iter().map(|id| (*id).into()).collect());
                ReassignablePartition::default().with_partition_index(it.partition).with_replicas(replicas)
            });
            ReassignableTopic::default().with_name(text(&run[0].0.topic).into()).with_partitions(partitions.collect())
        });
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics.collect());
        let topics = client.persist(|client| {
            let response = client.call(&request)?;
            check("cannot change the replicas", response.error_code, response.error_message.as_ref())?;
            Ok(response.responses)
        })?;
        for (topic, it) in topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let name = format!("{}-{}", topic.name.as_str(), it.partition_index);
            refusals.extend(check(&name, it.error_code, it.error_message.as_ref()).err().map(|why| why.to_string()));
        }
    }
    Ok(refusals)
}

/// Chooses the data directory on the `broker`. That fails for a passing reason while the broker lacks the replica, but
/// the broker remembers the choice.
pub(super) fn place(broker: &mut Client, of: &Partition, path: &str) -> Result<(), Failure> {
    let response = broker.call(&requests::move_to_log_dir(path, &of.topic, &[of.partition]))?;
    let code = only(only(response.results)?.partitions)?.error_code;
    let what = format!("cannot move {} to {path}", of.name());
    let why = match ResponseError::try_from_code(code) {
        Some(ResponseError::ReplicaNotAvailable) => {
            return Err(Failure::Transient(format!("{what}: the broker does not have the replica")));
        }
        Some(ResponseError::NotEnoughReplicas) => {
            "it is copied from its leader, so the partition needs more replicas than min.insync.replicas"
        }
        Some(ResponseError::KafkaStorageError) => "the directory is full, or it or the replica has failed",
        Some(ResponseError::UnsupportedVersion) => "the metadata level is too low; see `chronik broker finish-upgrade`",
        _ => return check(&what, code, None),
    };
    Err(format!("{what}: {why}").into())
}
