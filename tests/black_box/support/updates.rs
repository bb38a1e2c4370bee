//! A pump that sends updates and tombstones at a steady pace, and the model of what it wrote.
//!
//! Invariants: update n of a partition has offset n, and its value begins with n.
//! Why three kinds of keys: a few hot keys with large values fill segments that compact well. New keys leave their only
//! value in old segments, where a loss shows. Old keys that are deleted show a value that comes back.

pub(crate) mod audit;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::load::LIMIT;
use super::pump::{Pump, Sender};

pub(crate) const PARTITIONS: usize = 2;
const HOT_KEYS: u32 = 20;
const HOT_VALUE_BYTES: usize = 3000;
const COLD_VALUE_BYTES: usize = 40;
/// Each partition gets a burst of records after each pause.
const BURST: usize = 10;
const PAUSE: Duration = Duration::from_millis(50);
/// Most unacknowledged records of a partition.
const AHEAD_MAX: i64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Update {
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
pub(crate) struct History([Mutex<Vec<Update>>; PARTITIONS]);

impl History {
    pub(crate) fn of(&self, partition: usize) -> MutexGuard<'_, Vec<Update>> {
        self.0[partition].lock().expect("no holder panics")
    }
}

/// Starts producing to an existing, empty topic.
pub(crate) fn start(bootstrap: &str, topic: &str, seed: u64) -> (Pump, Arc<History>) {
    let history = Arc::<History>::default();
    let of_thread = Arc::clone(&history);
    let pump = Pump::spawn(bootstrap, topic, &[0; PARTITIONS], &[("linger.ms", "10")], LIMIT * 3, move |sender| {
        write(sender, &of_thread, SmallRng::seed_from_u64(seed));
    });
    (pump, history)
}

fn write(sender: &Sender<'_>, history: &History, mut random: SmallRng) {
    let send = |partition: usize, update: Update| {
        let offset = history.of(partition).len();
        history.of(partition).push(update);
        let (key, value) = (update.key.to_be_bytes(), update.value(offset));
        sender.send(partition, Some(&key), value.as_deref()).expect("there is room");
    };
    let mut newest_keys = [HOT_KEYS; PARTITIONS];
    while !sender.stop.is_requested() {
        for (partition, newest_key) in newest_keys.iter_mut().enumerate() {
            if sender.unacknowledged(partition) < AHEAD_MAX {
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
