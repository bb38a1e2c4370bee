//! What scripts need for a tiered topic. Unless a call names a partition, it is about partition 0.

use std::ops::Range;

use kafka_client::requests;
use kafka_protocol::messages::fetch_response::PartitionData;
use metadata::image::Tier;
use model::BrokerId;
use records::batch::batches;

use super::client::{Outcome, outcome};
use super::{ALL, Cluster, TOPIC};
use crate::check::tier::Objects;
use crate::check::transactions::filter::Filter;
use crate::client::reconfigure::{self, TOPIC_RESOURCE};
use crate::client::rpc::READ_COMMITTED;
use crate::process::WITH_STORE;
use crate::record::Record;
use crate::uploads::Uploads;
use crate::world::MS;

impl Cluster {
    /// Brokers with one shard, tiny limits and a store, and a topic on `replicas`. Unless `configs` say otherwise,
    /// the topic is tiered, and only its active segments stay on the disks.
    pub(crate) fn tiered(brokers: usize, partitions: i32, replicas: &[i32], configs: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::ready_with(1, &vec![1; brokers], |broker| {
            broker.has_tiny_log_limits = true;
            broker.settings.extend([
                WITH_STORE,
                ("remote.log.manager.task.interval.ms", "100"),
                ("log.cleaner.backoff.ms", "100"),
                ("transaction.state.log.num.partitions", "1"),
                ("delete.topic.undo.ms", "0"),
            ]);
        });
        cluster.until("all brokers have declared their store", |it| {
            it.brokers().into_iter().all(|broker| it.image().declared_settings(BrokerId(broker)).is_some())
        });
        let usual =
            [("remote.storage.enable", "true"), ("internal.segment.bytes", "4000"), ("local.retention.bytes", "1")];
        let usual = usual.into_iter().filter(|(name, _)| configs.iter().all(|(given, _)| given != name));
        cluster.create_topic(partitions, replicas, &Vec::from_iter(usual.chain(configs.iter().copied())));
        cluster
    }

    pub(crate) fn configure(&mut self, configs: &[(&str, &str)]) {
        self.alter((TOPIC_RESOURCE, TOPIC), configs);
    }

    /// Until this call, objects stay for a day.
    pub(crate) fn shorten_deletion_delay(&mut self) {
        self.alter(reconfigure::ALL_BROKERS, &[("remote.log.delete.delay.ms", "1000")]);
    }

    pub(crate) fn alter(&mut self, resource: (i8, &str), configs: &[(&str, &str)]) {
        let answer = self.ask(self.controller(), requests::set_configs(resource, configs), 1).responses.remove(0);
        assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    }

    /// Writes records that are named by their offsets. Three of them fill a segment.
    #[track_caller]
    pub(crate) fn fill(&mut self, broker: i32, offsets: Range<i64>) {
        for offset in offsets {
            assert_eq!(self.produce(broker, 0, format!("{offset:<1000}").as_bytes(), ALL), Ok(offset));
        }
    }

    pub(crate) fn tier(&self) -> Tier {
        self.image().tier(self.id(0)).map(|tier| Tier::clone(tier)).unwrap_or_default()
    }

    /// Waits until the leader's disk has no record below `offset`. The tier must then be whole.
    #[track_caller]
    pub(crate) fn until_evicted(&mut self, offset: i64) {
        self.until("the local start has risen", |it| it.tier().local_start_offset >= offset);
        self.until("the segments are gone", |it| {
            it.pass(100 * MS);
            it.leader(0).is_some_and(|leader| it.log(leader, 0).start_offset >= offset)
        });
        Uploads::read(&self.world.store, &self.image(), self.id(0)).expect("the tier is whole");
    }

    /// The keys in the topics' folders.
    pub(crate) fn objects(&self) -> Vec<String> {
        self.world.store.objects().into_keys().filter(|key| !key.starts_with("brokers/")).collect()
    }

    /// Waits until the tiers refer to every object of their topics.
    #[track_caller]
    pub(crate) fn until_swept(&mut self) {
        let mut objects = Objects::default();
        self.until("the unused objects are gone", |it| {
            it.pass(100 * MS);
            objects.note(&it.world.store, &it.image()).expect("no object changes");
            objects.check_swept(&it.world.store, &it.image()).is_ok()
        });
    }

    /// Sends ListOffsets with a timestamp, or with one of Kafka's negative values.
    pub(crate) fn list_offset(&mut self, broker: i32, timestamp: i64) -> Outcome {
        let request = requests::list_offsets(TOPIC, 0, timestamp);
        let part = self.ask(broker, request, 9).topics.remove(0).partitions.remove(0);
        outcome(part.error_code, part.offset)
    }

    /// Sends one read_committed fetch, which may wait for ten seconds, with an offset for each of the first partitions.
    pub(crate) fn fetch(&mut self, broker: i32, offsets: &[i64]) -> Vec<PartitionData> {
        let offsets = (0..).zip(offsets.iter().copied());
        let request = requests::fetch_partitions(TOPIC, offsets, 1 << 20).with_isolation_level(READ_COMMITTED);
        self.ask(broker, request.with_min_bytes(1).with_max_wait_ms(10_000), 11).responses.remove(0).partitions
    }

    /// The offsets that a read_committed consumer gets from `due` on. Each record must be named by its offset, and each
    /// fetch must bring the consumer forward.
    #[track_caller]
    pub(crate) fn consume(&mut self, broker: i32, mut due: i64) -> Vec<i64> {
        let mut offsets = Vec::new();
        loop {
            let (part, from) = (self.fetch(broker, &[due]).remove(0), due);
            let (mut filter, fetched) =
                (Filter::new(part.aborted_transactions.as_deref()), part.records.unwrap_or_default());
            for (header, batch) in batches(&fetched).map(|batch| batch.expect("it is whole")) {
                let records = Record::all_of(&header, fetched.slice_ref(batch)).expect("it is valid");
                let is_admitted = filter.admits(&header, &records);
                for (offset, record) in records.iter().filter(|(offset, _)| is_admitted && *offset >= from) {
                    assert_eq!(record.name(), Some(&*offset.to_string()));
                    offsets.push(*offset);
                }
                due = header.end_offset();
            }
            assert!(due > from, "the fetch at {from} returns nothing, with error {}", part.error_code);
            if due >= part.last_stable_offset {
                return offsets;
            }
        }
    }

    /// Asserts that the partition has exactly these records.
    #[track_caller]
    pub(crate) fn assert_has(&mut self, broker: i32, offsets: Range<i64>) {
        assert_eq!(self.list_offset(broker, -2), Ok(offsets.start));
        assert_eq!(self.consume(broker, offsets.start), Vec::from_iter(offsets));
    }
}
