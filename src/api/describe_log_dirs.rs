//! DescribeLogDirs (API 35).
//!
//! *Behaviour*: there is one data directory. The reported size of a partition counts only its records.
//! *Versions*: 1 to 4. From 4 on the response has the file system's total and free space.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use model::ShardId;

use crate::api::RequestContext;
use crate::message::{DescribeLogs, LogSize};

pub(super) async fn run(context: &RequestContext, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let broker = &context.broker;
    let sizes = join_all((0..broker.shards).map(|shard| broker.ask(ShardId(shard), DescribeLogs))).await;
    let image = broker.image();
    // `None` means all partitions.
    let wanted: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics.iter().flat_map(|one| one.partitions.iter().map(|partition| (one.topic.as_str(), *partition))).collect()
    });
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for LogSize { partition: id, bytes, offset_lag } in sizes.iter().flatten().flatten().copied() {
        let Some(topic) = image.topic(id.topic_id) else { continue };
        if wanted.as_ref().is_some_and(|wanted| !wanted.contains(&(&*topic.name, id.partition))) {
            continue;
        }
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(id.partition)
            .with_partition_size(i64::try_from(bytes).unwrap_or(i64::MAX))
            .with_offset_lag(offset_lag);
        topics.entry(&topic.name).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    });
    let path = broker.config.process.data_dir.display().to_string();
    let mut dir =
        DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path)).with_topics(topics.collect());
    if context.header.version >= 4
        && let Some(space) = broker.shard.dir.space().await
    {
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        (dir.total_bytes, dir.usable_bytes) = (bytes(space.total_bytes), bytes(space.free_bytes));
    }
    DescribeLogDirsResponse::default().with_results(vec![dir])
}
