//! The batches of one producer: when they are ready, which go into a request, and what happens after a failure.
//!
//! Invariants: pure, the caller passes the time. A partition whose batch has failed is parked: it sends nothing until
//!   all its requests are answered and the backoff is over. It then sends its batches in their first order, with their
//!   first sequences, so that an idempotent producer leaves no duplicate.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use model::ProducerId;
use records::batch::{BatchBuilder, Compression, NewRecord};

use super::BACKOFF_NS;
use crate::client::source::{RECORD_OVERHEAD_BYTES, Record};

/// Java's `max.request.size`.
const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub batch_bytes: usize,
    pub linger_ns: u64,
    pub compression: Compression,
    /// The Unix time of the clock's origin.
    pub origin_unix_ms: i64,
}

pub(super) struct Accumulator {
    settings: Settings,
    /// The id and the first epoch of an idempotent producer.
    identity: Option<(ProducerId, i16)>,
    queues: BTreeMap<u32, Queue>,
    outboxes: BTreeMap<i32, Outbox>,
    /// Parked partitions, with the end of their backoff.
    parked: BTreeMap<u32, u64>,
}

/// The batches of one partition.
#[derive(Default)]
struct Queue {
    leader: i32,
    unsent: VecDeque<Batch>,
    in_flight: u32,
    next_sequence: i32,
    epochs_bumped: i16,
    /// A batch was given up, so the broker may refuse the following sequences of this epoch.
    has_gap: bool,
}

/// The partitions of one leader that have unsent batches and are not parked.
#[derive(Default)]
struct Outbox {
    partitions: VecDeque<u32>,
    /// When the first of them is ready.
    ready_ns: u64,
}

pub(super) struct Batch {
    pub partition: u32,
    /// In the identity of its first record. The broker's sequences differ from these after a gap.
    pub first_number: u64,
    /// The due time and the bytes of each value.
    pub records: Vec<(u64, u32)>,
    /// Before compression.
    pub bytes: usize,
    pub created_ns: u64,
    /// Empty until the batch is sent. It takes no more records then.
    pub encoded: Bytes,
    /// Its last attempt left open whether the broker has it. In a new epoch, the broker would take it a second time.
    pub is_in_doubt: bool,
    builder: BatchBuilder,
}

impl Accumulator {
    pub(super) fn new(settings: Settings, identity: Option<(ProducerId, i16)>) -> Self {
        Self { settings, identity, queues: BTreeMap::new(), outboxes: BTreeMap::new(), parked: BTreeMap::new() }
    }

    /// Returns the bytes that the record adds to its batch.
    pub(super) fn append(&mut self, record: &Record, leader: i32, now_ns: u64) -> usize {
        let bytes = record.value.len() + record.key().map_or(0, <[u8]>::len) + RECORD_OVERHEAD_BYTES;
        let queue = self.queues.entry(record.partition).or_default();
        let was_empty = queue.unsent.is_empty();
        if was_empty && queue.in_flight == 0 {
            queue.leader = leader;
        }
        let has_room = |batch: &Batch| batch.encoded.is_empty() && batch.bytes + bytes <= self.settings.batch_bytes;
        if !queue.unsent.back().is_some_and(has_room) {
            queue.unsent.push_back(Batch::new(record, &self.settings, now_ns));
        }
        let batch = queue.unsent.back_mut().expect("one has room, or was just added");
        let timestamp_delta = ((now_ns - batch.created_ns) / 1_000_000) as i64;
        batch.builder.push(NewRecord { timestamp_delta, key: record.key(), ..NewRecord::value(&record.value) });
        batch.records.push((record.due_ns, record.value.len() as u32));
        batch.bytes += bytes;
        if !self.parked.contains_key(&record.partition) {
            let outbox = self.outboxes.entry(queue.leader).or_default();
            outbox.hasten(queue.ready_ns(&self.settings));
            outbox.partitions.extend(was_empty.then_some(record.partition));
        }
        bytes
    }

    /// The leaders that have unsent batches, and when their next request is ready.
    pub(super) fn waiting_leaders(&self) -> impl Iterator<Item = (i32, u64)> {
        let waiting = self.outboxes.iter().filter(|(_, outbox)| !outbox.partitions.is_empty());
        waiting.map(|(leader, outbox)| (*leader, outbox.ready_ns))
    }

    /// Takes the first batch of each of the leader's partitions, ready or not, sorted by partition.
    pub(super) fn drain(&mut self, leader: i32) -> Vec<Batch> {
        let outbox = self.outboxes.entry(leader).or_default();
        let mut batches = Vec::new();
        let mut bytes = 0;
        for _ in 0..outbox.partitions.len() {
            let queue = self.queues.get_mut(&outbox.partitions[0]).expect("a partition in an outbox has a queue");
            if bytes > 0 && bytes + queue.unsent[0].bytes > REQUEST_BYTES_MAX {
                break;
            }
            let batch = queue.take_first(self.identity);
            outbox.partitions.pop_front();
            outbox.partitions.extend((!queue.unsent.is_empty()).then_some(batch.partition));
            bytes += batch.encoded.len();
            batches.push(batch);
        }
        let ready_times = outbox.partitions.iter().map(|partition| self.queues[partition].ready_ns(&self.settings));
        outbox.ready_ns = ready_times.min().unwrap_or(0);
        batches.sort_unstable_by_key(|batch| batch.partition);
        batches
    }

    pub(super) fn on_acknowledged(&mut self, batch: &Batch) {
        self.queues.entry(batch.partition).or_default().in_flight -= 1;
    }

    pub(super) fn retry(&mut self, batch: Batch, now_ns: u64) {
        let unsent = &mut self.park(batch.partition, now_ns + BACKOFF_NS).unsent;
        unsent.insert(unsent.partition_point(|other| other.first_number < batch.first_number), batch);
    }

    pub(super) fn give_up(&mut self, batch: &Batch, now_ns: u64) {
        self.park(batch.partition, now_ns).has_gap = true;
    }

    /// Parks the partition of a batch that is no longer in flight.
    fn park(&mut self, partition: u32, until_ns: u64) -> &mut Queue {
        let queue = self.queues.entry(partition).or_default();
        queue.in_flight -= 1;
        self.outboxes.entry(queue.leader).or_default().partitions.retain(|other| *other != partition);
        self.parked.entry(partition).or_insert(until_ns);
        queue
    }

    /// Whether the failure of an earlier batch explains that the broker refuses a sequence.
    pub(super) fn has_failed(&self, partition: u32) -> bool {
        self.parked.contains_key(&partition) || self.queues[&partition].has_gap
    }

    /// Lets the parked partitions whose wait is over send again, to their present leaders.
    pub(super) fn resume(&mut self, now_ns: u64, mut leader_of: impl FnMut(u32) -> i32) {
        self.parked.retain(|partition, until_ns| {
            let queue = self.queues.entry(*partition).or_default();
            if queue.in_flight > 0 || now_ns < *until_ns {
                return true;
            }
            queue.leader = leader_of(*partition);
            if queue.has_gap && !queue.unsent.iter().any(|batch| batch.is_in_doubt) {
                queue.has_gap = false;
                queue.epochs_bumped = queue.epochs_bumped.saturating_add(1);
                queue.next_sequence = 0;
                queue.unsent.iter_mut().for_each(|batch| batch.encoded.clear());
            }
            if !queue.unsent.is_empty() {
                let outbox = self.outboxes.entry(queue.leader).or_default();
                outbox.hasten(now_ns);
                outbox.partitions.push_back(*partition);
            }
            false
        });
    }
}

impl Outbox {
    fn hasten(&mut self, ready_ns: u64) {
        self.ready_ns = if self.partitions.is_empty() { ready_ns } else { self.ready_ns.min(ready_ns) };
    }
}

impl Queue {
    fn ready_ns(&self, settings: &Settings) -> u64 {
        let first = &self.unsent[0];
        let is_full = self.unsent.len() > 1 || first.bytes >= settings.batch_bytes;
        first.created_ns + if is_full { 0 } else { settings.linger_ns }
    }

    fn take_first(&mut self, identity: Option<(ProducerId, i16)>) -> Batch {
        let mut batch = self.unsent.pop_front().expect("a partition in an outbox has a batch");
        if batch.encoded.is_empty() {
            if let Some((id, epoch)) = identity {
                batch.builder =
                    batch.builder.producer(id, epoch.saturating_add(self.epochs_bumped), self.next_sequence);
                self.next_sequence = self.next_sequence.wrapping_add(batch.records.len() as i32) & i32::MAX;
            }
            batch.encoded = batch.builder.build().into();
        }
        self.in_flight += 1;
        batch
    }
}

impl Batch {
    fn new(first: &Record, settings: &Settings, now_ns: u64) -> Self {
        let timestamp = settings.origin_unix_ms + (now_ns / 1_000_000) as i64;
        Self {
            partition: first.partition,
            first_number: first.sequence,
            records: Vec::new(),
            bytes: 0,
            created_ns: now_ns,
            encoded: Bytes::new(),
            is_in_doubt: false,
            builder: BatchBuilder::new(timestamp).compression(settings.compression),
        }
    }
}

#[cfg(test)]
mod tests;
