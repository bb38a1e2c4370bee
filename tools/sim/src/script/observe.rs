//! What a script sees without a request: the brokers' images and metrics, and their disks.

use std::sync::Arc;

use metadata::image::{Image, Partition};
use metrics::Metrics;
use model::PartitionId;

use super::{Cluster, TOPIC};
use crate::check::replicas::check_equal;
use crate::replicas::{self, Committed, Journals, ReplicaLog};

fn isr_of(partition: &Partition) -> Vec<i32> {
    let mut isr = Vec::from_iter(partition.isr.iter().map(|member| member.0));
    isr.sort_unstable();
    isr
}

impl Cluster {
    /// The metrics of a broker's current or most recent process.
    pub(crate) fn metrics(&self, broker: i32) -> Option<Arc<Metrics>> {
        self.node(broker).running.metrics()
    }

    #[track_caller]
    pub(crate) fn until_ready(&mut self, brokers: &[i32]) {
        self.until(&format!("{brokers:?} are ready"), |it| {
            brokers.iter().all(|broker| it.is_up(*broker) && it.node(*broker).running.is_ready())
        });
    }

    /// The metadata that a broker uses; `None` while it is down, or has none yet.
    pub(crate) fn image_of(&self, broker: i32) -> Option<Arc<Image>> {
        self.node(broker).running.image().filter(|_| self.is_up(broker))
    }

    /// The newest metadata that any broker uses.
    pub(crate) fn image(&self) -> Arc<Image> {
        let images = self.brokers().into_iter().filter_map(|broker| self.image_of(broker));
        images.max_by_key(|image| (image.version(), image.controller().is_some())).expect("a broker has metadata")
    }

    pub(crate) fn controller(&self) -> i32 {
        self.image().controller().expect("there is a controller").0
    }

    /// The first `N` brokers, if the controller comes first. For scripts whose faults must spare it, or hit it.
    pub(crate) fn controller_and_others<const N: usize>(&self) -> [i32; N] {
        let (mut brokers, controller) = (self.brokers(), self.controller());
        brokers.sort_by_key(|broker| *broker != controller);
        std::array::from_fn(|index| brokers[index])
    }

    pub(super) fn id(&self, partition: i32) -> PartitionId {
        PartitionId { topic_id: self.image().topic_by_name(TOPIC).expect("the topic exists").id, partition }
    }

    pub(crate) fn partition(&self, partition: i32) -> Partition {
        self.image().partition(self.id(partition)).expect("the partition exists").clone()
    }

    /// `None` also while no broker that runs knows the topic.
    pub(crate) fn leader(&self, partition: i32) -> Option<i32> {
        let images = self.brokers().into_iter().filter_map(|broker| self.image_of(broker));
        Some(images.max_by_key(|image| image.version())?.topic_by_name(TOPIC)?.partition(partition)?.leader?.0)
    }

    /// In ascending order.
    pub(crate) fn isr(&self, partition: i32) -> Vec<i32> {
        isr_of(&self.partition(partition))
    }

    /// For each partition, the in-sync replicas after each change of them, according to the controller's disk.
    pub(crate) fn isr_changes(&self) -> Vec<Vec<Vec<i32>>> {
        let stored = replicas::committed(self.disk(self.controller())).expect("the metadata log opens");
        let Committed { mut image, entries, tail } = stored.expect("the controller has one");
        let mut changes: Vec<Vec<Vec<i32>>> = Vec::new();
        for (index, entry) in entries.into_iter().chain(tail) {
            image = entry.applied_to(&image, index).expect("it fits");
            let Some(topic) = image.topic_by_name(TOPIC) else { continue };
            changes.resize(topic.partition_count() as usize, Vec::new());
            changes.iter_mut().zip(topic.partitions.values()).for_each(|(all, partition)| all.push(isr_of(partition)));
        }
        for all in &mut changes {
            all.dedup();
            all.remove(0);
        }
        changes
    }

    /// A replica's log start, high watermark and log end; `None` if it is not open. A broker lists a replica that it has
    /// opened or closed up to two seconds later.
    pub(crate) fn offsets(&self, broker: i32, partition: i32) -> Option<[i64; 3]> {
        let counters = &self.partition_metrics(broker, partition)?.counters;
        Some([counters.log_start_offset.get(), counters.high_watermark.get(), counters.log_end_offset.get()])
    }

    pub(crate) fn partition_metrics(&self, broker: i32, partition: i32) -> Option<Arc<metrics::PartitionMetrics>> {
        let (metrics, seen) = (self.metrics(broker)?, &mut self.node(broker).listed.borrow_mut());
        seen.resize(metrics.shards.len(), Vec::new());
        for (listed, shard) in seen.iter_mut().zip(&metrics.shards) {
            shard.partitions.take().into_iter().for_each(|changed| *listed = changed);
        }
        seen.iter().flatten().find(|it| &*it.topic == TOPIC && it.partition == partition).cloned()
    }

    /// What a power cut would leave of a replica.
    pub(crate) fn log(&self, broker: i32, partition: i32) -> ReplicaLog {
        let (journals, name) =
            (Journals::durable(self.disk(broker)).expect("they open"), format!("{TOPIC}-{partition}"));
        ReplicaLog::durable(&self.world, self.machine(broker), &name, self.id(partition), &journals).expect("it opens")
    }

    /// The offsets of the records that a broker's truncations have set aside.
    pub(crate) fn offsets_aside(&self, broker: i32, partition: i32) -> Vec<i64> {
        let name = format!("{TOPIC}-{partition}");
        let logs = ReplicaLog::all_durable(&self.world, self.machine(broker), &name, self.id(partition));
        logs.into_iter().filter(|log| log.is_tail).flat_map(|log| log.records.into_keys()).collect()
    }

    /// Waits until all replicas of a partition are complete and in sync, and know it. Their disks must then have the
    /// same bytes.
    #[track_caller]
    pub(crate) fn until_equal(&mut self, partition: i32) {
        let mut all = Vec::from_iter(self.partition(partition).replicas.iter().map(|replica| replica.0));
        all.sort_unstable();
        self.until(&format!("the replicas of {partition} are equal"), |it| {
            let first = it.offsets(all[0], partition).filter(|[_, high_watermark, end]| high_watermark == end);
            let is_like_first = |broker: &i32| it.offsets(*broker, partition) == first;
            first.is_some() && all.iter().all(is_like_first) && it.isr(partition) == all
        });
        let [start, _, end] = self.offsets(all[0], partition).expect("it is open");
        let logs = Vec::from_iter(all.iter().map(|broker| self.log(*broker, partition)));
        check_equal(&logs, start, false).expect("the logs are the same, byte by byte");
        assert_eq!(logs[0].end_offset.max(start), end, "the disks have all records");
    }
}
