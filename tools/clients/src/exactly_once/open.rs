//! Looks for open transactions: on the coordinators, and in every partition, including those of internal topics.

use anyhow::{Context, Result, ensure};
use harness::wire::{Wire, error_name};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, ListOffsetsRequest, ListTransactionsRequest, MetadataRequest, TopicName,
};

use super::NAME;

const ENDED: [&str; 3] = ["Empty", "CompleteCommit", "CompleteAbort"];
const LATEST: i64 = -1;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// Fails if a transaction is open. Returns the number of partitions.
pub(crate) fn ensure_none(bootstrap: &str) -> Result<usize> {
    let metadata = Wire::greet(bootstrap, NAME)?.call(&MetadataRequest::default().with_topics(None), 12)?;
    let (mut ids, mut checked) = (0, 0);
    for broker in &metadata.brokers {
        let mut wire = Wire::greet(&format!("{}:{}", broker.host, broker.port), NAME)?;
        let listed = wire.call(&ListTransactionsRequest::default(), 0)?;
        ensure_no_error(listed.error_code)?;
        for id in &listed.transaction_states {
            ensure!(ENDED.contains(&id.transaction_state.as_str()), "{id:?}");
        }
        ids += listed.transaction_states.len();
        for topic in &metadata.topics {
            let name = topic.name.as_ref().context("a topic has no name")?;
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id == broker.node_id) {
                let index = partition.partition_index;
                ensure_stable(&mut wire, name, index).with_context(|| format!("{}-{index}", name.as_str()))?;
                checked += 1;
            }
        }
    }
    ensure!(ids > 0, "the coordinators know no transactional id");
    let partitions: usize = metadata.topics.iter().map(|topic| topic.partitions.len()).sum();
    ensure!(checked == partitions, "{checked} of {partitions} partitions have a leader");
    Ok(partitions)
}

fn ensure_stable(leader: &mut Wire, topic: &TopicName, index: i32) -> Result<()> {
    let asked = TopicRequest::default().with_name(topic.clone()).with_partition_indexes(vec![index]);
    let described = leader.call(&DescribeProducersRequest::default().with_topics(vec![asked]), 0)?;
    let partition = described.topics.first().and_then(|topic| topic.partitions.first()).context("not described")?;
    ensure_no_error(partition.error_code)?;
    for producer in &partition.active_producers {
        ensure!(producer.current_txn_start_offset == -1, "{producer:?}");
    }
    let stable = end_offset(leader, topic, index, READ_COMMITTED)?;
    let high_watermark = end_offset(leader, topic, index, READ_UNCOMMITTED)?;
    ensure!(stable == high_watermark, "the last stable offset is {stable}, the high watermark {high_watermark}");
    Ok(())
}

fn end_offset(leader: &mut Wire, topic: &TopicName, index: i32, isolation: i8) -> Result<i64> {
    let partition = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST);
    let asked = ListOffsetsTopic::default().with_name(topic.clone()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_isolation_level(isolation);
    let listed = leader.call(&request.with_topics(vec![asked]), 7)?;
    let partition = listed.topics.first().and_then(|topic| topic.partitions.first()).context("not listed")?;
    ensure_no_error(partition.error_code)?;
    Ok(partition.offset)
}

fn ensure_no_error(code: i16) -> Result<()> {
    ensure!(code == 0, error_name(code));
    Ok(())
}
