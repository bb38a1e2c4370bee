//! A paced, idempotent producer of updates and tombstones, and the model of what it wrote.
//!
//! Invariants: update n of a partition has offset n, and its value begins with n.
//! Why three kinds of keys: a few hot keys with large values fill segments that compact well. New keys leave their only
//! value in old segments, where a loss shows. Old keys that are deleted show a value that comes back.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use rdkafka::client::ClientContext;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};

use super::PARTITIONS;
use crate::support::eventually;
use crate::support::load::LIMIT;
use crate::support::pump::producer_config;

const HOT_KEYS: u32 = 20;
const HOT_VALUE_BYTES: usize = 3000;
const COLD_VALUE_BYTES: usize = 40;
/// Each partition gets a burst of records after each pause.
const BURST: usize = 10;
const PAUSE: Duration = Duration::from_millis(50);
/// Most unacknowledged records of a partition.
const AHEAD_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Update {
    pub key: u32,
    pub is_tombstone: bool,
}

impl Update {
    fn value(self, offset: usize) -> Option<Vec<u8>> {
        let mut value = offset.to_be_bytes().to_vec();
        value.resize(if self.key < HOT_KEYS { HOT_VALUE_BYTES } else { COLD_VALUE_BYTES }, b'.');
        (!self.is_tombstone).then_some(value)
    }

    /// Whether a record that was read at `offset` is this update.
    pub(super) fn is(self, offset: usize, key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        key == Some(&self.key.to_be_bytes()) && value == self.value(offset).as_deref()
    }
}

/// Applies updates with their offsets. Returns the offset of the value of each key that is not deleted.
pub(super) fn newest_values(updates: impl Iterator<Item = (usize, Update)>) -> BTreeMap<u32, usize> {
    let mut values = BTreeMap::new();
    for (offset, Update { key, is_tombstone }) in updates {
        let _older = if is_tombstone { values.remove(&key) } else { values.insert(key, offset) };
    }
    values
}

/// All updates that were sent to a topic.
#[derive(Default)]
pub(super) struct History([Mutex<Vec<Update>>; PARTITIONS]);

impl History {
    pub(super) fn of(&self, partition: usize) -> MutexGuard<'_, Vec<Update>> {
        self.0[partition].lock().expect("no holder panics")
    }
}

#[derive(Default)]
struct Progress {
    acknowledged: [AtomicUsize; PARTITIONS],
    fault: OnceLock<String>,
    stops: AtomicBool,
}

struct Context(Arc<Progress>);

impl ClientContext for Context {}

impl ProducerContext for Context {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, offset: usize) {
        match result {
            // The readers check the offsets: after a lost response, librdkafka does not know them.
            Ok(message) => _ = self.0.acknowledged[message.partition() as usize].fetch_add(1, Ordering::SeqCst),
            Err((error, _)) => _ = self.0.fault.set(format!("update {offset}: {error}")),
        }
    }
}

pub(super) struct Writer {
    history: Arc<History>,
    progress: Arc<Progress>,
    thread: Option<JoinHandle<ThreadedProducer<Context>>>,
}

impl Writer {
    pub(super) fn start(bootstrap: &str, topic: &'static str, seed: u64) -> Self {
        let (history, progress) = (Arc::<History>::default(), Arc::<Progress>::default());
        let config = producer_config(bootstrap, &[("linger.ms", "10")]);
        let producer = config.create_with_context(Context(Arc::clone(&progress))).expect("the settings are valid");
        let shared = (Arc::clone(&history), Arc::clone(&progress));
        let thread = std::thread::spawn(move || {
            write(&producer, topic, &shared.0, &shared.1, SmallRng::seed_from_u64(seed));
            producer
        });
        Self { history, progress, thread: Some(thread) }
    }

    pub(super) fn history(&self) -> Arc<History> {
        Arc::clone(&self.history)
    }

    pub(super) fn acknowledged(&self) -> [usize; PARTITIONS] {
        assert_eq!(self.progress.fault.get(), None);
        self.progress.acknowledged.each_ref().map(|count| count.load(Ordering::SeqCst))
    }

    pub(super) fn await_acknowledged(&self, counts: &[usize; PARTITIONS]) {
        eventually(LIMIT * 3, "records are acknowledged", || {
            self.acknowledged().iter().zip(counts).all(|(count, goal)| count >= goal).then_some(())
        });
    }

    /// Stops, and waits until the whole history is acknowledged.
    pub(super) fn finish(&mut self) {
        self.progress.stops.store(true, Ordering::SeqCst);
        let _producer = self.thread.take().expect("it finishes once").join().expect("every record is sent");
        self.await_acknowledged(&std::array::from_fn(|partition| self.history.of(partition).len()));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.progress.stops.store(true, Ordering::SeqCst);
    }
}

fn write(
    producer: &ThreadedProducer<Context>,
    topic: &str,
    history: &History,
    progress: &Progress,
    mut random: SmallRng,
) {
    let send = |partition: usize, update: Update| {
        let offset = history.of(partition).len();
        history.of(partition).push(update);
        let (key, value) = (update.key.to_be_bytes(), update.value(offset));
        let mut record: BaseRecord<'_, [u8], [u8], usize> =
            BaseRecord::with_opaque_to(topic, offset).partition(partition as i32).key(&key[..]);
        record.payload = value.as_deref();
        producer.send(record).map_err(|(error, _)| error).expect("there is room");
    };
    let mut newest_keys = [HOT_KEYS; PARTITIONS];
    while !progress.stops.load(Ordering::SeqCst) {
        for (partition, newest_key) in newest_keys.iter_mut().enumerate() {
            if history.of(partition).len() < progress.acknowledged[partition].load(Ordering::SeqCst) + AHEAD_MAX {
                (0..BURST).for_each(|_| send(partition, draw(newest_key, &mut random)));
            }
        }
        std::thread::sleep(PAUSE);
    }
    // Compaction never removes this record, so the group can reach the end.
    (0..PARTITIONS).for_each(|partition| send(partition, Update { key: 0, is_tombstone: false }));
}

fn draw(newest_key: &mut u32, random: &mut SmallRng) -> Update {
    match random.random_range(0..10) {
        0..6 => Update { key: random.random_range(0..HOT_KEYS), is_tombstone: random.random_ratio(1, 20) },
        6..8 => {
            *newest_key += 1;
            Update { key: *newest_key, is_tombstone: false }
        }
        _ => Update { key: random.random_range(HOT_KEYS..=*newest_key), is_tombstone: random.random() },
    }
}
