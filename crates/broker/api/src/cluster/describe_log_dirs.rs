//! DescribeLogDirs (API 35).
//!
//! *Behaviour*: a data directory that has failed has an error and no partitions. The reported size of a partition counts
//! only its records. Until a replica that changes its directory is in sync again, it is listed in the old one, and as a
//! future replica in the new one.
//! *Versions*: 1 to 4. From 2 on fields of our own name damaged offsets (`extensions::damage`) and directories at their limits.
//! Another lists what is set aside (`set_aside`), and another what a partition has in the store (`extensions::remote`).
//! From 4 on the response has the file system's total and free space, and says whether deleted topics are purged early.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use extensions::damage::DamagedOffsets;
use extensions::import::Span;
use extensions::remote::Remote;
use extensions::{AT_LIMIT_TAG, DELETED_TAG};
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use mesh::message::{Core, DescribeDamage, DescribeLogs, DirectoryMove, ListMoves, LogSize};
use metadata::image::Image;
use model::{PartitionId, ShardId};
use runtime::Pauses;
use uuid::Uuid;

use crate::RequestContext;
use crate::tags;

pub(crate) async fn run(context: &RequestContext, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let broker = &context.broker;
    let sizes = join_all((0..broker.shards).map(|shard| broker.ask(ShardId(shard), DescribeLogs))).await;
    let moves = broker.mesh.call(Core::Metadata, ListMoves).await.unwrap_or_default();
    let mut logs = Vec::from_iter(sizes.into_iter().flatten().flatten());
    add_closed(&mut logs, &moves);
    let image = broker.image();
    // `None` means all partitions.
    let wanted: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics.iter().flat_map(|one| one.partitions.iter().map(|partition| (one.topic.as_str(), *partition))).collect()
    });
    let is_wanted = |topic: &str, index| wanted.as_ref().is_none_or(|wanted| wanted.contains(&(topic, index)));
    let mut results = Vec::new();
    for path in broker.config.process.data_dirs() {
        let mut result =
            DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path.display().to_string()));
        let Some(dir) = broker.shard.dirs.working().find(|dir| dir.path() == path) else {
            results.push(result.with_error_code(ResponseError::KafkaStorageError.code()));
            continue;
        };
        let logs = logs.iter().filter_map(|log| {
            let (id, mut listed) = listed(log, moves.get(&log.partition), dir.id())?;
            if tags::LIST_FLUSHED.is_in(&request.unknown_tagged_fields) {
                listed.unknown_tagged_fields = Span(log.flushed.clone()).to_fields();
            }
            listed.unknown_tagged_fields.extend(remote(&image, id).filter(|_| context.header.version >= 2));
            Some((id, listed))
        });
        result.topics = group_by_topic(&image, logs, is_wanted, broker.rt.pauses()).await;
        if context.header.version >= 2 && dir.is_at_limit() {
            result.unknown_tagged_fields.insert(AT_LIMIT_TAG, Bytes::new());
        }
        if context.header.version >= 4 && dir.needs_space() {
            result.unknown_tagged_fields.insert(DELETED_TAG, Bytes::new());
        }
        if context.header.version >= 4
            && let Some(space) = dir.space().await
        {
            result.total_bytes = signed(space.total_bytes);
            result.usable_bytes = signed(space.free_bytes);
        }
        results.push(result);
    }
    let mut fields = damage(context).await;
    fields.extend(tags::answer(context, &request.unknown_tagged_fields).await.unwrap_or_default());
    DescribeLogDirsResponse::default().with_unknown_tagged_fields(fields).with_results(results)
}

async fn damage(context: &RequestContext) -> BTreeMap<i32, Bytes> {
    let shards = if context.header.version >= 2 { context.broker.shards } else { 0 };
    let of_shards = join_all((0..shards).map(|shard| context.broker.ask(ShardId(shard), DescribeDamage))).await;
    DamagedOffsets::to_fields(&of_shards.into_iter().flatten().flatten().collect::<Vec<_>>())
}

fn remote(image: &Image, partition: PartitionId) -> Option<(i32, Bytes)> {
    let tier = image.tier(partition)?;
    let exclusive_offsets = tier.local_start_offset.abs_diff(tier.start_offset);
    Remote { bytes: tier.stored.as_ref()?.bytes, exclusive_offsets }.to_field()
}

/// Adds the moving replicas that have closed their old logs and not yet opened the new ones. A tool that waits for a move
/// would otherwise find the replica in no directory, and stop waiting.
fn add_closed(logs: &mut Vec<LogSize>, moves: &BTreeMap<PartitionId, DirectoryMove>) {
    let mut closed = BTreeMap::from_iter(moves.iter().filter(|(_, it)| it.has_begun).map(|(id, it)| (*id, it.to)));
    logs.iter().for_each(|log| _ = closed.remove(&log.partition));
    let empty = |(partition, directory)| LogSize { partition, directory, bytes: 0, offset_lag: 0, flushed: 0..0 };
    logs.extend(closed.into_iter().map(empty));
}

/// How a log is listed in a directory, if it is.
fn listed(log: &LogSize, moving: Option<&DirectoryMove>, dir: Uuid) -> Option<(PartitionId, DescribeLogDirsPartition)> {
    let (from, to) = moving.map_or((log.directory, log.directory), |it| (it.from, it.to));
    let partition = DescribeLogDirsPartition::default()
        .with_partition_index(log.partition.partition)
        .with_partition_size(if log.directory == dir { signed(log.bytes) } else { 0 })
        .with_offset_lag(log.offset_lag)
        .with_is_future_key(dir != from);
    [from, to].contains(&dir).then_some((log.partition, partition))
}

async fn group_by_topic(
    image: &Image,
    logs: impl Iterator<Item = (PartitionId, DescribeLogDirsPartition)>,
    is_wanted: impl Fn(&str, i32) -> bool,
    mut pauses: Pauses<'_>,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (id, partition) in logs {
        pauses.count().await;
        if let Some(topic) = image.listed_topic(id.topic_id).filter(|topic| is_wanted(&topic.name, id.partition)) {
            topics.entry(&topic.name).or_default().push(partition);
        }
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    });
    pauses.collect(topics).await
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
