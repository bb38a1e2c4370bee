//! A consumer group with one member for each topic.
//!
//! Invariants: every record that a member gets is the update with that offset; the member gets every value that is
//! still the newest at the end. It never commits a lower offset, so an offset that moves back is the broker's fault.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::BorrowedMessage;
use rdkafka::{Message, Offset, TopicPartitionList};

use super::PARTITIONS;
use super::writer::{History, newest_values};
use crate::support::eventually;
use crate::support::load::{LIMIT, config};

const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// A consumer that gets no record for this long is replaced: librdkafka 2.12 stands still if its OffsetFetch gets
/// NOT_COORDINATOR.
const IDLE_MAX: Duration = Duration::from_secs(20);

pub(super) struct Member {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    config: ClientConfig,
    topic: &'static str,
    history: Arc<History>,
    ledger: Mutex<Ledger>,
    leaves: AtomicBool,
}

#[derive(Default)]
struct Ledger {
    /// The offsets of the records that the member got.
    seen: [BTreeSet<usize>; PARTITIONS],
    /// The highest offsets that a broker has acknowledged or returned.
    committed: [usize; PARTITIONS],
    fault: Option<String>,
}

impl Ledger {
    fn positions(&self) -> [usize; PARTITIONS] {
        self.seen.each_ref().map(|seen| seen.last().map_or(0, |last| last + 1))
    }

    fn on_committed(&mut self, offsets: [usize; PARTITIONS]) {
        self.committed = std::array::from_fn(|partition| self.committed[partition].max(offsets[partition]));
    }
}

impl Member {
    pub(super) fn join(bootstrap: &str, topic: &'static str, history: Arc<History>) -> Self {
        let mut config = config(bootstrap);
        config.set("group.id", "keys").set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
        config.set("session.timeout.ms", "10000").set("heartbeat.interval.ms", "300").set("check.crcs", "true");
        config.set("reconnect.backoff.ms", "50").set("reconnect.backoff.max.ms", "300");
        let shared = Arc::new(Shared { config, topic, history, ledger: Mutex::default(), leaves: false.into() });
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            while !of_thread.leaves.load(Ordering::SeqCst) {
                of_thread.consume();
            }
        });
        Self { shared, thread: Some(thread) }
    }

    pub(super) fn await_commits(&self, offsets: &[usize; PARTITIONS]) {
        eventually(LIMIT * 3, "the group commits", || {
            let ledger = self.shared.ledger();
            assert_eq!(ledger.fault, None);
            ledger.committed.iter().zip(offsets).all(|(committed, goal)| committed >= goal).then_some(())
        });
    }

    /// Asserts that no committed offset is lost, has moved back, or was never sent.
    pub(super) fn check_committed(&mut self) {
        let Shared { config, topic, .. } = &*self.shared;
        let before = self.shared.ledger().committed;
        let mut wanted = TopicPartitionList::new();
        wanted.add_partition_range(topic, 0, PARTITIONS as i32 - 1);
        let found = eventually(LIMIT * 3, "committed offsets are known", || {
            let consumer: BaseConsumer = config.create().expect("the settings are valid");
            let found = consumer.committed_offsets(wanted.clone(), Duration::from_secs(5)).ok()?;
            let is_complete = found.elements().iter().all(|found| found.error().is_ok());
            is_complete.then_some(found)
        });
        let found = std::array::from_fn(|partition| match found.elements()[partition].offset() {
            Offset::Offset(offset) => offset as usize,
            _ => 0,
        });
        let mut ledger = self.shared.ledger();
        ledger.on_committed(found);
        let (positions, fault) = (ledger.positions(), ledger.fault.clone());
        drop(ledger);
        assert_eq!(fault, None);
        let is_right = |partition: usize| (before[partition]..=positions[partition]).contains(&found[partition]);
        assert!(
            (0..PARTITIONS).all(is_right),
            "{topic}: {found:?} after {before:?}, and the member is at {positions:?}"
        );
    }

    /// Leaves the group. Asserts that the member got every newest value at or above `starts`.
    pub(super) fn finish(&mut self, starts: &[usize; PARTITIONS]) {
        self.shared.leaves.store(true, Ordering::SeqCst);
        self.thread.take().expect("it finishes once").join().expect("the member does not panic");
        for (partition, start) in starts.iter().enumerate() {
            let values = newest_values(self.shared.history.of(partition).iter().copied().enumerate().skip(*start));
            let missed = values.into_values().find(|offset| !self.shared.ledger().seen[partition].contains(offset));
            assert_eq!(missed, None, "the group has missed a value of {}-{partition}", self.shared.topic);
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.shared.leaves.store(true, Ordering::SeqCst);
    }
}

impl Shared {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Runs one consumer, until the member leaves or the consumer stands still.
    fn consume(&self) {
        let consumer: BaseConsumer = self.config.create().expect("the settings are valid");
        consumer.subscribe(&[self.topic]).expect("a subscription");
        let (mut last_record, mut last_commit) = (Instant::now(), Instant::now());
        while !self.leaves.load(Ordering::SeqCst) && last_record.elapsed() < IDLE_MAX {
            // Errors are expected while brokers are down. A lasting one keeps the group from reaching the end.
            if let Some(Ok(message)) = consumer.poll(COMMIT_INTERVAL) {
                self.on_record(&message);
                last_record = Instant::now();
            }
            if last_commit.elapsed() >= COMMIT_INTERVAL {
                self.commit(&consumer);
                last_commit = Instant::now();
            }
        }
    }

    fn on_record(&self, message: &BorrowedMessage<'_>) {
        let (partition, offset) = (message.partition() as usize, message.offset() as usize);
        let update = self.history.of(partition).get(offset).copied();
        let mut ledger = self.ledger();
        if !update.is_some_and(|update| update.is(offset, message.key(), message.payload())) {
            ledger.fault.get_or_insert(format!("{}-{partition}: offset {offset} is not {update:?}", self.topic));
        }
        ledger.seen[partition].insert(offset);
    }

    fn commit(&self, consumer: &BaseConsumer) {
        let positions = self.ledger().positions();
        let mut offsets = TopicPartitionList::new();
        for (partition, position) in (0..).zip(positions) {
            offsets.add_partition_offset(self.topic, partition, Offset::Offset(position as i64)).expect("an offset");
        }
        let is_new = positions != self.ledger().committed;
        // Synchronously, so that a retry cannot arrive after a later commit.
        if is_new && consumer.commit(&offsets, CommitMode::Sync).is_ok() {
            self.ledger().on_committed(positions);
        }
    }
}
