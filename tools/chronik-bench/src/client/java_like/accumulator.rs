//! The batches of one producer: when they are ready, which go into a request, and what happens after a failure.
//!
//! Invariants: there is no I/O, and the caller passes the time. A partition whose batch has failed is "parked": it
//!   sends nothing until all its requests are answered and the backoff is over. It then sends its batches in their
//!   original order, with their original sequences, so that an idempotent producer leaves no duplicate.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use model::ProducerId;
use records::batch::{BatchBuilder, Compression, NewRecord};

use super::BACKOFF_NS;
use crate::client::source::{RECORD_OVERHEAD_BYTES, Record};

/// Java's `max.request.size`.
const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct BatchSettings {
    pub batch_bytes: usize,
    pub linger_ns: u64,
    pub compression: Compression,
    /// The Unix time at which the monotonic clock (`now_ns`) was zero. Record timestamps are computed from it.
    pub origin_unix_ms: i64,
}

/// Collects the records of one producer in batches, like Java's `RecordAccumulator`.
pub(super) struct Accumulator {
    settings: BatchSettings,
    /// The id and the first epoch of an idempotent producer.
    identity: Option<(ProducerId, i16)>,
    queues: BTreeMap<u32, PartitionQueue>,
    /// The partitions that have something to send, by the broker id of their leader.
    outboxes: BTreeMap<i32, LeaderOutbox>,
    /// The partitions that send nothing because a batch has failed, each with the time at which its backoff ends.
    parked: BTreeMap<u32, u64>,
}

/// The batches of one partition.
#[derive(Default)]
struct PartitionQueue {
    leader: i32,
    unsent: VecDeque<Batch>,
    in_flight: u32,
    next_sequence: i32,
    /// How often the producer epoch was raised for this partition, to restart its sequences at 0.
    epochs_bumped: i16,
    /// Whether a batch was given up. That leaves a gap in the sequences, so the broker may refuse later batches of the
    /// same producer epoch.
    has_sequence_gap: bool,
}

/// The partitions of one leader that have unsent batches and are not parked after a failure.
#[derive(Default)]
struct LeaderOutbox {
    partitions: VecDeque<u32>,
    /// The earliest time at which a batch of these partitions is ready to be sent.
    ready_ns: u64,
}

pub(super) struct Batch {
    pub partition: u32,
    /// The number that the audit gives the batch's first record (`Identity::sequence`). It differs from the batch's
    /// Kafka sequence once a batch was given up.
    pub first_audit_sequence: u64,
    /// For each record: the time at which it was due, and the size of its value.
    pub records: Vec<(u64, u32)>,
    /// The estimated size of the batch before compression.
    pub bytes: usize,
    pub created_ns: u64,
    /// The batch in its wire format. Empty until the batch is first sent; after that the batch takes no more records.
    pub encoded: Bytes,
    /// Whether the broker may have appended this batch although its last attempt failed. If so, the producer epoch must
    /// not be raised, because the broker would append the batch a second time.
    pub may_be_appended: bool,
    builder: BatchBuilder,
}

impl Accumulator {
    pub(super) fn new(settings: BatchSettings, identity: Option<(ProducerId, i16)>) -> Self {
        Self { settings, identity, queues: BTreeMap::new(), outboxes: BTreeMap::new(), parked: BTreeMap::new() }
    }

    /// Appends the record to its partition's open batch, or to a new batch. Returns the bytes that the record adds.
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
            outbox.make_ready_by(queue.ready_ns(&self.settings));
            outbox.partitions.extend(was_empty.then_some(record.partition));
        }
        bytes
    }

    /// The leaders that have unsent batches, and when their next request is ready.
    pub(super) fn waiting_leaders(&self) -> impl Iterator<Item = (i32, u64)> {
        let waiting = self.outboxes.iter().filter(|(_, outbox)| !outbox.partitions.is_empty());
        waiting.map(|(leader, outbox)| (*leader, outbox.ready_ns))
    }

    /// Takes the batches for one request to `leader`: the oldest batch of each of its partitions, ready or not, up to
    /// the request's size limit. They are sorted by partition.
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
        unsent.insert(unsent.partition_point(|other| other.first_audit_sequence < batch.first_audit_sequence), batch);
    }

    pub(super) fn give_up(&mut self, batch: &Batch, now_ns: u64) {
        self.park(batch.partition, now_ns).has_sequence_gap = true;
    }

    /// Notes that a batch of this partition has failed, and holds back the partition's other batches until `until_ns`
    /// at least.
    fn park(&mut self, partition: u32, until_ns: u64) -> &mut PartitionQueue {
        let queue = self.queues.entry(partition).or_default();
        queue.in_flight -= 1;
        self.outboxes.entry(queue.leader).or_default().partitions.retain(|other| *other != partition);
        self.parked.entry(partition).or_insert(until_ns);
        queue
    }

    /// Whether an earlier batch of this partition has failed, which would explain that the broker refuses a later
    /// sequence.
    pub(super) fn has_failed(&self, partition: u32) -> bool {
        self.parked.contains_key(&partition) || self.queues[&partition].has_sequence_gap
    }

    /// Lets each parked partition send again, to its current leader, once its backoff is over and all its requests are
    /// answered.
    pub(super) fn resume(&mut self, now_ns: u64, mut leader_of: impl FnMut(u32) -> i32) {
        self.parked.retain(|partition, until_ns| {
            let queue = self.queues.entry(*partition).or_default();
            if queue.in_flight > 0 || now_ns < *until_ns {
                return true;
            }
            queue.leader = leader_of(*partition);
            if queue.has_sequence_gap && !queue.unsent.iter().any(|batch| batch.may_be_appended) {
                queue.has_sequence_gap = false;
                queue.epochs_bumped = queue.epochs_bumped.saturating_add(1);
                queue.next_sequence = 0;
                queue.unsent.iter_mut().for_each(|batch| batch.encoded.clear());
            }
            if !queue.unsent.is_empty() {
                let outbox = self.outboxes.entry(queue.leader).or_default();
                outbox.make_ready_by(now_ns);
                outbox.partitions.push_back(*partition);
            }
            false
        });
    }
}

impl LeaderOutbox {
    fn make_ready_by(&mut self, ready_ns: u64) {
        self.ready_ns = if self.partitions.is_empty() { ready_ns } else { self.ready_ns.min(ready_ns) };
    }
}

impl PartitionQueue {
    fn ready_ns(&self, settings: &BatchSettings) -> u64 {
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
    fn new(first: &Record, settings: &BatchSettings, now_ns: u64) -> Self {
        let timestamp = settings.origin_unix_ms + (now_ns / 1_000_000) as i64;
        Self {
            partition: first.partition,
            first_audit_sequence: first.sequence,
            records: Vec::new(),
            bytes: 0,
            created_ns: now_ns,
            encoded: Bytes::new(),
            may_be_appended: false,
            builder: BatchBuilder::new(timestamp).compression(settings.compression),
        }
    }
}

#[cfg(test)]
mod tests;
