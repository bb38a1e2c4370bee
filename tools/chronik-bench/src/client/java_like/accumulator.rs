//! The batches of one producer: when they are ready, which go into a request, and what happens after a failure.
//!
//! Invariants: there is no I/O, and the caller passes the time. A partition whose batch has failed backs off: it
//!   sends nothing until all its requests are answered and the backoff is over. It then sends its batches in their
//!   original order, with their original sequences, so that an idempotent producer leaves no duplicate.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use model::ProducerId;
use records::batch::{BatchBuilder, Compression, NewRecord};

use super::RETRY_BACKOFF_NS;
use crate::client::source::{RECORD_OVERHEAD_BYTES, Record};

/// The size limit of a produce request: the default of `max.request.size` in Java's client.
const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct BatchSettings {
    pub batch_bytes_max: usize,
    pub linger_ns: u64,
    pub compression: Compression,
    /// The Unix time at which the monotonic clock (`now_ns`) was zero. Record timestamps are computed from it.
    pub clock_origin_unix_ms: i64,
}

/// Collects the records of one producer in batches, like Java's `RecordAccumulator`.
pub(super) struct Accumulator {
    settings: BatchSettings,
    /// The producer id and epoch that InitProducerId returned. `None` unless the producer is idempotent.
    producer_id_and_epoch: Option<(ProducerId, i16)>,
    queues_by_partition: BTreeMap<u32, PartitionQueue>,
    /// The partitions that have something to send, by the broker id of their leader.
    outboxes_by_leader: BTreeMap<i32, LeaderOutbox>,
    /// The partitions that send nothing because a batch has failed, each with the time at which its backoff ends.
    partition_backoff_until_ns: BTreeMap<u32, u64>,
}

/// The batches of one partition.
#[derive(Default)]
struct PartitionQueue {
    leader: i32,
    unsent: VecDeque<Batch>,
    batches_in_flight: u32,
    next_sequence: i32,
    /// How often the producer epoch was raised for this partition, to restart its sequences at 0.
    producer_epoch_bumps: i16,
    /// Whether the producer has stopped retrying a failed batch. The missing batch leaves a gap in the producer
    /// sequences, so the broker may refuse later batches of the same producer epoch.
    has_sequence_gap: bool,
}

/// The partitions of one leader that have unsent batches, except those that are backing off after a failure.
#[derive(Default)]
struct LeaderOutbox {
    partitions: VecDeque<u32>,
    /// The earliest time at which a batch of these partitions is ready to be sent.
    send_at_ns: u64,
}

pub(super) struct Batch {
    pub partition: u32,
    /// The sequence number that `--audit` checks (`Identity::sequence`), for the batch's first record. It is not
    /// Kafka's producer sequence, which restarts at 0 after the producer has given up a batch.
    pub first_audit_sequence: u64,
    pub records: Vec<BatchedRecord>,
    /// The estimated size of the batch before compression.
    pub uncompressed_bytes: usize,
    pub created_ns: u64,
    /// The batch in its wire format. Empty until the batch is first sent; after that the batch takes no more records.
    pub encoded: Bytes,
    /// Whether the broker may have appended this batch although its last attempt failed. If so, the producer epoch must
    /// not be raised, because the broker would append the batch a second time.
    pub may_be_in_log: bool,
    builder: BatchBuilder,
}

/// What the client remembers of a record, to count its latency and size when its batch is acknowledged.
pub(super) struct BatchedRecord {
    pub due_ns: u64,
    pub value_bytes: u32,
}

impl Accumulator {
    pub(super) fn new(settings: BatchSettings, producer_id_and_epoch: Option<(ProducerId, i16)>) -> Self {
        Self {
            settings,
            producer_id_and_epoch,
            queues_by_partition: BTreeMap::new(),
            outboxes_by_leader: BTreeMap::new(),
            partition_backoff_until_ns: BTreeMap::new(),
        }
    }

    /// Appends the record to its partition's open batch, or to a new batch. Returns the bytes that the record adds.
    pub(super) fn append(&mut self, record: &Record, leader: i32, now_ns: u64) -> usize {
        let bytes = record.value.len() + record.key().map_or(0, <[u8]>::len) + RECORD_OVERHEAD_BYTES;
        let queue = self.queues_by_partition.entry(record.partition).or_default();
        let was_empty = queue.unsent.is_empty();
        if was_empty && queue.batches_in_flight == 0 {
            queue.leader = leader;
        }
        let has_room = |batch: &Batch| {
            batch.encoded.is_empty() && batch.uncompressed_bytes + bytes <= self.settings.batch_bytes_max
        };
        if !queue.unsent.back().is_some_and(has_room) {
            queue.unsent.push_back(Batch::new(record, &self.settings, now_ns));
        }
        let batch = queue.unsent.back_mut().expect("one has room, or was just added");
        let timestamp_delta = ((now_ns - batch.created_ns) / 1_000_000) as i64;
        batch.builder.push(NewRecord { timestamp_delta, key: record.key(), ..NewRecord::value(&record.value) });
        batch.records.push(BatchedRecord { due_ns: record.due_ns, value_bytes: record.value.len() as u32 });
        batch.uncompressed_bytes += bytes;
        if !self.partition_backoff_until_ns.contains_key(&record.partition) {
            let outbox = self.outboxes_by_leader.entry(queue.leader).or_default();
            outbox.send_no_later_than(queue.first_batch_ready_ns(&self.settings));
            outbox.partitions.extend(was_empty.then_some(record.partition));
        }
        bytes
    }

    /// Returns the broker id of each leader for which batches are waiting, with the time (in ns) at which the next
    /// request to that leader should be sent.
    pub(super) fn send_times_by_leader(&self) -> impl Iterator<Item = (i32, u64)> {
        let waiting = self.outboxes_by_leader.iter().filter(|(_, outbox)| !outbox.partitions.is_empty());
        waiting.map(|(leader, outbox)| (*leader, outbox.send_at_ns))
    }

    /// Removes and returns the batches for one request to `leader`: the oldest batch of each of the leader's
    /// partitions, even if that batch is neither full nor has lingered long enough, up to the request's size limit. The
    /// batches are sorted by partition.
    pub(super) fn drain_for_request(&mut self, leader: i32) -> Vec<Batch> {
        let outbox = self.outboxes_by_leader.entry(leader).or_default();
        let mut batches = Vec::new();
        let mut bytes = 0;
        for _ in 0..outbox.partitions.len() {
            let queue =
                self.queues_by_partition.get_mut(&outbox.partitions[0]).expect("a partition in an outbox has a queue");
            if bytes > 0 && bytes + queue.unsent[0].uncompressed_bytes > REQUEST_BYTES_MAX {
                break;
            }
            let batch = queue.take_first_batch(self.producer_id_and_epoch);
            outbox.partitions.pop_front();
            outbox.partitions.extend((!queue.unsent.is_empty()).then_some(batch.partition));
            bytes += batch.encoded.len();
            batches.push(batch);
        }
        let queues = outbox.partitions.iter().map(|partition| &self.queues_by_partition[partition]);
        outbox.send_at_ns = queues.map(|queue| queue.first_batch_ready_ns(&self.settings)).min().unwrap_or(0);
        batches.sort_unstable_by_key(|batch| batch.partition);
        batches
    }

    pub(super) fn on_acknowledged(&mut self, batch: &Batch) {
        self.queues_by_partition.entry(batch.partition).or_default().batches_in_flight -= 1;
    }

    pub(super) fn retry(&mut self, batch: Batch, now_ns: u64) {
        let unsent = &mut self.back_off_after_failure(batch.partition, now_ns + RETRY_BACKOFF_NS).unsent;
        unsent.insert(unsent.partition_point(|other| other.first_audit_sequence < batch.first_audit_sequence), batch);
    }

    pub(super) fn give_up(&mut self, batch: &Batch, now_ns: u64) {
        self.back_off_after_failure(batch.partition, now_ns).has_sequence_gap = true;
    }

    /// Notes that a batch in flight has failed, and holds back the partition's other batches until `until_ns`. A
    /// partition that is already backing off keeps its end time.
    fn back_off_after_failure(&mut self, partition: u32, until_ns: u64) -> &mut PartitionQueue {
        let queue = self.queues_by_partition.entry(partition).or_default();
        queue.batches_in_flight -= 1;
        self.outboxes_by_leader.entry(queue.leader).or_default().partitions.retain(|other| *other != partition);
        self.partition_backoff_until_ns.entry(partition).or_insert(until_ns);
        queue
    }

    /// Whether an earlier batch of this partition has failed. If so, an out-of-sequence error for a later batch is only
    /// a consequence of that failure, and the later batch can be retried.
    pub(super) fn has_failed_batch(&self, partition: u32) -> bool {
        self.partition_backoff_until_ns.contains_key(&partition)
            || self.queues_by_partition[&partition].has_sequence_gap
    }

    /// Lets each partition that had a failed batch send again, to its current leader, once its backoff is over and all
    /// its requests are answered.
    pub(super) fn resume_after_backoff(&mut self, now_ns: u64, mut leader_of: impl FnMut(u32) -> i32) {
        self.partition_backoff_until_ns.retain(|partition, until_ns| {
            let queue = self.queues_by_partition.entry(*partition).or_default();
            if queue.batches_in_flight > 0 || now_ns < *until_ns {
                return true;
            }
            queue.leader = leader_of(*partition);
            if queue.has_sequence_gap && !queue.unsent.iter().any(|batch| batch.may_be_in_log) {
                queue.has_sequence_gap = false;
                queue.producer_epoch_bumps = queue.producer_epoch_bumps.saturating_add(1);
                queue.next_sequence = 0;
                queue.unsent.iter_mut().for_each(|batch| batch.encoded.clear());
            }
            if !queue.unsent.is_empty() {
                let outbox = self.outboxes_by_leader.entry(queue.leader).or_default();
                outbox.send_no_later_than(now_ns);
                outbox.partitions.push_back(*partition);
            }
            false
        });
    }
}

impl LeaderOutbox {
    fn send_no_later_than(&mut self, send_at_ns: u64) {
        self.send_at_ns = if self.partitions.is_empty() { send_at_ns } else { self.send_at_ns.min(send_at_ns) };
    }
}

impl PartitionQueue {
    fn first_batch_ready_ns(&self, settings: &BatchSettings) -> u64 {
        let first = &self.unsent[0];
        let is_full = self.unsent.len() > 1 || first.uncompressed_bytes >= settings.batch_bytes_max;
        first.created_ns + if is_full { 0 } else { settings.linger_ns }
    }

    fn take_first_batch(&mut self, producer_id_and_epoch: Option<(ProducerId, i16)>) -> Batch {
        let mut batch = self.unsent.pop_front().expect("a partition in an outbox has a batch");
        if batch.encoded.is_empty() {
            if let Some((id, epoch)) = producer_id_and_epoch {
                batch.builder =
                    batch.builder.producer(id, epoch.saturating_add(self.producer_epoch_bumps), self.next_sequence);
                self.next_sequence = self.next_sequence.wrapping_add(batch.records.len() as i32) & i32::MAX;
            }
            batch.encoded = batch.builder.build().into();
        }
        self.batches_in_flight += 1;
        batch
    }
}

impl Batch {
    fn new(first: &Record, settings: &BatchSettings, now_ns: u64) -> Self {
        let timestamp = settings.clock_origin_unix_ms + (now_ns / 1_000_000) as i64;
        Self {
            partition: first.partition,
            first_audit_sequence: first.audit_sequence,
            records: Vec::new(),
            uncompressed_bytes: 0,
            created_ns: now_ns,
            encoded: Bytes::new(),
            may_be_in_log: false,
            builder: BatchBuilder::new(timestamp).compression(settings.compression),
        }
    }
}

#[cfg(test)]
mod tests;
