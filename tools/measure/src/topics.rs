//! Creates, watches and deletes topics.
//!
//! Why not Kafka's own tools: they take seconds to start their JVM, which would be measured too.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::broker::Broker;
use harness::cluster::Cluster;
use harness::wire::{Wire, error_name};
use harness::{PAUSE, poll, requests};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, DescribeLogDirsRequest, FetchRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest, MetadataRequest,
};

/// Longest wait for a cluster to reach an expected state.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

pub(crate) struct Topics(Wire);

impl Topics {
    pub(crate) fn at(broker: &Broker) -> Result<Self> {
        Wire::open(&broker.bootstrap(), "xtask").map(Self)
    }

    /// A connection to each broker.
    pub(crate) fn at_each(cluster: &Cluster) -> Result<Vec<Self>> {
        cluster.brokers.iter().map(Self::at).collect()
    }

    /// With several replicas, two must be in sync for writes.
    pub(crate) fn create(&mut self, name: &str, partitions: i32, replicas: u16) -> Result<()> {
        self.create_with(name, partitions, replicas, &[])
    }

    /// As [`Self::create`], with further topic configs.
    pub(crate) fn create_with(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: u16,
        configs: &[(&str, &str)],
    ) -> Result<()> {
        let configs = [&[("min.insync.replicas", if replicas > 1 { "2" } else { "1" })], configs].concat();
        let request = requests::create_topic(name, partitions, replicas.try_into()?, &configs);
        let code = self.0.ask(&request, 4)?.topics[0].error_code;
        ensure!(code == 0, "cannot create topic {name}: {}", error_name(code));
        Ok(())
    }

    /// Its space is freed at once, so that it does not burden the next turn.
    pub(crate) fn delete(&mut self, name: &str) -> Result<()> {
        // The answer does not matter: a broker without this setting keeps no deleted topics.
        const BROKERS: i8 = 4;
        let config = AlterableConfig::default().with_name("delete.topic.undo.ms".into()).with_value(Some("0".into()));
        let all = AlterConfigsResource::default().with_resource_type(BROKERS).with_configs(vec![config]);
        self.0.ask(&IncrementalAlterConfigsRequest::default().with_resources(vec![all]), 1)?;
        let code = self.0.ask(&requests::delete_topic(name), 3)?.responses[0].error_code;
        ensure!(code == 0, "cannot delete topic {name}: {}", error_name(code));
        Ok(())
    }

    /// The number of brokers that this broker lists in its Metadata response.
    pub(crate) fn broker_count(&mut self) -> Result<usize> {
        Ok(self.0.ask(&MetadataRequest::default().with_topics(Some(Vec::new())), 4)?.brokers.len())
    }

    /// The leader that this broker names for each partition of a topic; -1: none.
    pub(crate) fn leaders(&mut self, topic: &str) -> Result<Vec<i32>> {
        let found = self.0.ask(&requests::metadata(topic, false), 4)?.topics.remove(0).partitions;
        Ok(found.iter().map(|partition| partition.leader_id.0).collect())
    }

    /// Waits until this broker names a leader for all partitions of a topic.
    pub(crate) fn await_leaders(&mut self, topic: &str, partitions: i32, pause: Duration) -> Result<()> {
        poll(LIMIT, pause, &format!("every partition of {topic} has a leader"), || {
            let led: i32 = self.leaders(topic)?.into_iter().map(|leader| i32::from(leader >= 0)).sum();
            Ok((led >= partitions).then_some(()))
        })
    }

    /// Waits until this broker has a log for each partition of a topic, and knows all their replicas as in sync.
    pub(crate) fn await_replicas(&mut self, topic: &str, partitions: usize) -> Result<()> {
        // Kafka takes long to create thousands of logs, and frequent questions about them would slow it down.
        let extra = Duration::from_millis(100) * partitions.try_into()?;
        poll(LIMIT + extra, PAUSE + extra / 500, &format!("every replica of {topic} is in sync"), || {
            let dirs = self.0.ask(&DescribeLogDirsRequest::default().with_topics(None), 2)?.results;
            let stored = dirs.iter().flat_map(|dir| &dir.topics).filter(|found| found.name.as_str() == topic);
            let logs: usize = stored.map(|found| found.partitions.len()).sum();
            let known = self.0.ask(&requests::metadata(topic, false), 4)?.topics.remove(0).partitions;
            let in_sync = known.iter().filter(|found| found.isr_nodes.len() == found.replica_nodes.len()).count();
            Ok((logs == partitions && in_sync == partitions).then_some(()))
        })
    }
}

/// Reads a topic's offsets from its leaders, each summed over the partitions.
pub(crate) struct Offsets {
    brokers: Vec<Wire>,
    topic: String,
    partitions: i32,
}

impl Offsets {
    pub(crate) fn of(topic: &str, partitions: i32, cluster: &Cluster) -> Result<Self> {
        let brokers = Topics::at_each(cluster)?.into_iter().map(|Topics(wire)| wire).collect();
        Ok(Self { brokers, topic: topic.to_owned(), partitions })
    }

    /// How many records retention has deleted.
    pub(crate) fn log_start(&mut self) -> Result<i64> {
        self.sum(-2)
    }

    /// How many records all in-sync replicas have stored.
    pub(crate) fn high_watermark(&mut self) -> Result<i64> {
        self.sum(-1)
    }

    /// Asks every broker for every partition, and waits until each has a leader that answers.
    fn sum(&mut self, timestamp: i64) -> Result<i64> {
        let partition = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(requests::topic_name(&self.topic))
            .with_partitions((0..self.partitions).map(partition).collect());
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        poll(LIMIT, PAUSE, &format!("every partition of {} has a leader that answers", self.topic), || {
            // Loaded brokers answer late. Asking all before waiting keeps the answers close in time.
            self.brokers.iter_mut().try_for_each(|broker| broker.send(&request, 2).map(drop))?;
            let mut offsets = Vec::new();
            for broker in &mut self.brokers {
                let topics = broker.receive_last::<ListOffsetsRequest>()?.topics;
                let led = topics.into_iter().flat_map(|topic| topic.partitions).filter(|found| found.error_code == 0);
                offsets.extend(led.map(|found| found.offset));
            }
            Ok((offsets.len() == usize::try_from(self.partitions)?).then(|| offsets.iter().sum()))
        })
    }
}

/// The mean number of records in the batches that a topic's first `partitions` have stored. The sample is one fetch of
/// up to 1 MiB from each partition, beginning at `from_offset`.
///
/// This serves the rows whose producers do not count their own batches, as chronik-bench does.
pub(crate) fn records_per_batch(cluster: &Cluster, topic: &str, partitions: i32, from_offset: i64) -> Result<f64> {
    let partition = |index| {
        FetchPartition::default().with_partition(index).with_fetch_offset(from_offset).with_partition_max_bytes(1 << 20)
    };
    let wanted = FetchTopic::default()
        .with_topic(requests::topic_name(topic))
        .with_partitions((0..partitions).map(partition).collect());
    let request = FetchRequest::default().with_topics(vec![wanted]);
    let mut counts = Vec::new();
    // A broker returns no records for the partitions that it does not lead.
    for Topics(mut broker) in Topics::at_each(cluster)? {
        let answers = broker.ask(&request, 4)?.responses.into_iter().flat_map(|topic| topic.partitions);
        counts.extend(answers.filter_map(|answer| answer.records).flat_map(|batches| record_counts(&batches)));
    }
    ensure!(!counts.is_empty(), "{topic} has no batches from offset {from_offset}");
    Ok(counts.iter().copied().map(f64::from).sum::<f64>() / counts.len() as f64)
}

/// The number of records in each batch whose header is in `batches`. Transaction markers are left out.
fn record_counts(mut batches: &[u8]) -> Vec<u32> {
    // The positions of fields in the header of a record batch.
    const LENGTH: usize = 8;
    const ATTRIBUTES_LOW_BYTE: usize = 22;
    const RECORD_COUNT: usize = 57;
    const IS_CONTROL_BATCH: u8 = 0x20;
    let mut counts = Vec::new();
    while let Some(header) = batches.get(..RECORD_COUNT + 4) {
        let number_at = |at: usize| u32::from_be_bytes(std::array::from_fn(|byte| header[at + byte]));
        if header[ATTRIBUTES_LOW_BYTE] & IS_CONTROL_BATCH == 0 {
            counts.push(number_at(RECORD_COUNT));
        }
        // The length counts the bytes that follow its own field. A response may end in the middle of a batch.
        batches = batches.get(LENGTH + 4 + number_at(LENGTH) as usize..).unwrap_or_default();
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_of_batches_are_counted_without_markers() {
        let batch = |attributes: u8, records: u8| {
            let mut batch = [0; 70];
            batch[11] = 58;
            batch[22] = attributes;
            batch[60] = records;
            batch
        };
        let batches = [batch(0x10, 5), batch(0x30, 1), batch(0, 7)].concat();
        assert_eq!(record_counts(&batches), [5, 7]);
        assert_eq!(record_counts(&batches[..150]), [5]);
    }
}
