//! The only member of the group `keys` that reads a topic of `updates`.
//!
//! Invariants: every record that the member gets is the update with that offset; the member gets every value that is
//! still the newest at the end. It never commits a lower offset, so an offset that moves back is the broker's fault.
//! Why this is no `Group`: compaction leaves gaps in the offsets, and the member outlives its sessions and its clients.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::BorrowedMessage;
use rdkafka::{Message, Offset, TopicPartitionList};

use super::progress::Progress;
use crate::support::background::{Stop, Worker};
use crate::support::eventually;
use crate::support::load::{LIMIT, config};
use crate::support::updates::{History, PARTITIONS, newest_values};

const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// A consumer that gets no record for this long is replaced: librdkafka 2.12 stands still if its OffsetFetch gets
/// NOT_COORDINATOR.
const IDLE_MAX: Duration = Duration::from_secs(20);

/// The offsets of the records that the member got.
type Seen = [BTreeSet<usize>; PARTITIONS];

pub(crate) struct SoleMember {
    shared: Arc<Shared>,
    worker: Worker<Seen>,
}

struct Shared {
    config: ClientConfig,
    topic: &'static str,
    history: Arc<History>,
    progress: Progress,
}

impl SoleMember {
    pub(crate) fn join(bootstrap: &str, topic: &'static str, history: Arc<History>) -> Self {
        let mut config = config(bootstrap);
        config.set("group.id", "keys").set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
        config.set("session.timeout.ms", "10000").set("heartbeat.interval.ms", "300").set("check.crcs", "true");
        config.set("reconnect.backoff.ms", "50").set("reconnect.backoff.max.ms", "300");
        let shared = Arc::new(Shared { config, topic, history, progress: Progress::new(PARTITIONS) });
        let of_thread = Arc::clone(&shared);
        let worker = Worker::spawn(move |stop| {
            let mut seen = Seen::default();
            while !stop.is_requested() {
                of_thread.consume(&mut seen, stop);
            }
            seen
        });
        Self { shared, worker }
    }

    pub(crate) fn await_commits(&self, offsets: &[i64]) {
        let Progress { committed, violation, .. } = &self.shared.progress;
        committed.await_all(offsets, LIMIT * 3, violation).expect("the group commits");
    }

    /// Asserts that no committed offset is lost, has moved back, or was never sent.
    pub(crate) fn check_committed(&mut self) {
        self.shared.progress.check(self.shared.topic, |wanted| {
            eventually(LIMIT * 3, "committed offsets are known", || {
                let consumer: BaseConsumer = self.shared.config.create().expect("the settings are valid");
                let found = consumer.committed_offsets(wanted.clone(), Duration::from_secs(5)).ok()?;
                let is_complete = found.elements().iter().all(|found| found.error().is_ok());
                is_complete.then_some(found)
            })
        });
    }

    /// Leaves the group. Asserts that the member got every newest value at or above `starts`.
    pub(crate) fn finish(&mut self, starts: &[usize; PARTITIONS]) {
        let seen = self.worker.finish().expect("the member does not panic");
        for (partition, start) in starts.iter().enumerate() {
            let values = newest_values(self.shared.history.of(partition).iter().copied().enumerate().skip(*start));
            let missed = values.into_values().find(|offset| !seen[partition].contains(offset));
            assert_eq!(missed, None, "the group has missed a value of {}-{partition}", self.shared.topic);
        }
    }
}

impl Shared {
    /// Runs one consumer, until the member leaves or the consumer stands still.
    fn consume(&self, seen: &mut Seen, stop: &Stop) {
        let consumer: BaseConsumer = self.config.create().expect("the settings are valid");
        consumer.subscribe(&[self.topic]).expect("a subscription");
        let (mut last_record, mut last_commit) = (Instant::now(), Instant::now());
        while !stop.is_requested() && last_record.elapsed() < IDLE_MAX {
            // Errors are expected while brokers are down. A lasting one keeps the group from reaching the end.
            if let Some(Ok(message)) = consumer.poll(COMMIT_INTERVAL) {
                self.on_record(&message, seen);
                last_record = Instant::now();
            }
            if last_commit.elapsed() >= COMMIT_INTERVAL {
                self.commit(&consumer);
                last_commit = Instant::now();
            }
        }
    }

    fn on_record(&self, message: &BorrowedMessage<'_>, seen: &mut Seen) {
        let (partition, offset) = (message.partition() as usize, message.offset() as usize);
        let update = self.history.of(partition).get(offset).copied();
        if !update.is_some_and(|update| update.is(offset, message.key(), message.payload())) {
            self.progress.violation.note(format!("{}-{partition}: offset {offset} is not {update:?}", self.topic));
        }
        seen[partition].insert(offset);
        self.progress.processed.raise(partition, message.offset() + 1);
    }

    fn commit(&self, consumer: &BaseConsumer) {
        let (mut offsets, mut is_new) = (TopicPartitionList::new(), false);
        for (partition, position) in self.progress.processed.all().into_iter().enumerate() {
            offsets.add_partition_offset(self.topic, partition as i32, Offset::Offset(position)).expect("an offset");
            is_new |= position != self.progress.committed.get(partition).max(0);
        }
        if is_new {
            // The next commit makes up for one that fails.
            let _outcome = self.progress.commit(consumer, &offsets);
        }
    }
}
