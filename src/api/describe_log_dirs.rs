//! DescribeLogDirs (API 35).
//!
//! *Behaviour*: a data directory that has failed has an error and no partitions. The reported size of a partition counts
//! only its records.
//! *Versions*: 1 to 4. From 4 on the response has the file system's total and free space.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::image::Image;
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
    let is_wanted = |topic: &str, index| wanted.as_ref().is_none_or(|wanted| wanted.contains(&(topic, index)));
    let mut results = Vec::new();
    for path in broker.config.process.data_dirs() {
        let mut result =
            DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path.display().to_string()));
        let Some(dir) = broker.shard.dirs.working().find(|dir| dir.path() == path) else {
            results.push(result.with_error_code(ResponseError::KafkaStorageError.code()));
            continue;
        };
        let logs = sizes.iter().flatten().flatten().filter(|log| log.directory == dir.id());
        result.topics = topics(&image, logs, is_wanted);
        if context.header.version >= 4
            && let Some(space) = dir.space().await
        {
            (result.total_bytes, result.usable_bytes) = (signed(space.total_bytes), signed(space.free_bytes));
        }
        results.push(result);
    }
    DescribeLogDirsResponse::default().with_results(results)
}

fn topics<'a>(
    image: &Image,
    logs: impl Iterator<Item = &'a LogSize>,
    is_wanted: impl Fn(&str, i32) -> bool,
) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in logs {
        let index = log.partition.partition;
        let Some(topic) = image.topic(log.partition.topic_id).filter(|topic| is_wanted(&topic.name, index)) else {
            continue;
        };
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(index)
            .with_partition_size(signed(log.bytes))
            .with_offset_lag(log.offset_lag);
        topics.entry(&topic.name).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    });
    topics.collect()
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
