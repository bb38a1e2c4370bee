//! The records of one producer: their topics, partitions, keys and values.
//!
//! Invariants: each producer numbers its records separately for each partition, so that the audit can check their
//!   order. Every topic gets the same share of the records.
//! Why the partition is chosen here and not by the client library: the partition is part of the `Identity` in the
//!   record's value.

use std::io::Write;
use std::ops::Range;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::Plan;
use crate::options::{JAVA_BATCH_BYTES, Partitioner};
use crate::payload::Identity;

/// The approximate number of bytes that Kafka's record format adds to a value.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 12;

/// Generates the records of one producer.
pub(super) struct RecordGenerator {
    /// The producer's number is written into each record's value (`Identity::lane`), so that `--audit` can check the
    /// order of each producer's records.
    pub producer_number: u32,
    topics: Vec<TopicCursor>,
    last_topic_index: usize,
    random: SmallRng,
}

/// A producer's state for one topic: which partition gets its next record, and that record's sequence number.
struct TopicCursor {
    /// The numbers of this topic's partitions. The benchmark numbers the partitions of all its topics consecutively, so
    /// only the first topic's range starts at 0.
    partitions: Range<u32>,
    /// For each partition, the sequence number of this producer's next record. `--audit` uses these numbers to find
    /// lost, repeated and reordered records.
    next_audit_sequences: Vec<u64>,
    /// The index, within the topic, of the partition that gets the next record without a key.
    keyless_partition_index: u32,
    /// The bytes of the records that were generated since `keyless_partition_index` last changed. The sticky
    /// partitioner moves on to another partition when these bytes fill a batch.
    sticky_partition_bytes: u64,
}

/// A generated record. Each thread reuses one `Record`, to avoid allocations.
#[derive(Default)]
pub(super) struct Record {
    pub partition: u32,
    pub audit_sequence: u64,
    pub due_ns: u64,
    /// The record's key, which is empty if the record has no key.
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

impl Record {
    pub(super) fn key(&self) -> Option<&[u8]> {
        (!self.key.is_empty()).then_some(&self.key)
    }
}

impl RecordGenerator {
    pub(super) fn new(plan: &Plan, producer: u32) -> Self {
        let options = &plan.options;
        let partitions_per_topic = plan.topics.partitions_per_topic();
        let topic_stride = greatest_common_divisor(options.producers(), options.topics);
        let cursor = |topic| TopicCursor {
            partitions: topic * partitions_per_topic..(topic + 1) * partitions_per_topic,
            next_audit_sequences: vec![0; partitions_per_topic as usize],
            keyless_partition_index: producer % partitions_per_topic,
            sticky_partition_bytes: 0,
        };
        let topics = (producer % topic_stride..options.topics).step_by(topic_stride as usize).map(cursor).collect();
        let random = SmallRng::seed_from_u64(options.seed.rotate_left(32) ^ u64::from(producer));
        Self { producer_number: producer, topics, last_topic_index: 0, random }
    }

    /// The partitions of each topic that this producer writes to.
    pub(super) fn partition_ranges(&self) -> impl Iterator<Item = Range<u32>> {
        self.topics.iter().map(|topic| topic.partitions.clone())
    }

    /// Overwrites `record` with the producer's next record.
    pub(super) fn generate_into(&mut self, plan: &Plan, due_ns: u64, record: &mut Record) {
        let options = &plan.options;
        self.last_topic_index = (self.last_topic_index + 1) % self.topics.len();
        let topic = &mut self.topics[self.last_topic_index];
        let count = topic.next_audit_sequences.len() as u32;
        if let Some(key_count) = options.keys {
            record.key.clear();
            write!(record.key, "{}", draw_zipf_key(key_count, options.key_skew, &mut self.random))
                .expect("memory takes every write");
        }
        let index =
            record.key().map_or(topic.keyless_partition_index, |key| kafka_client::partition_of_key(key, count));
        record.partition = topic.partitions.start + index;
        record.audit_sequence = topic.next_audit_sequences[index as usize];
        record.due_ns = due_ns;
        topic.next_audit_sequences[index as usize] += 1;
        let Record { partition, audit_sequence: sequence, .. } = *record;
        let identity = Identity { run: plan.run, partition, lane: self.producer_number, sequence, due_ns };
        plan.payloads.fill(&identity, &mut record.value);

        let bytes = (record.value.len() + RECORD_OVERHEAD_BYTES) as u64;
        topic.sticky_partition_bytes += bytes;
        let has_room = topic.sticky_partition_bytes + bytes <= options.batch_bytes.unwrap_or(JAVA_BATCH_BYTES);
        if options.partitioner == Partitioner::RoundRobin || !has_room {
            let step = match options.partitioner {
                Partitioner::RoundRobin => 1,
                // With a fixed step, all producers would reach each partition together, as real ones do not.
                Partitioner::Sticky => self.random.random_range(1..count.max(2)),
            };
            topic.keyless_partition_index = (topic.keyless_partition_index + step) % count;
            topic.sticky_partition_bytes = 0;
        }
    }
}

fn greatest_common_divisor(one: u32, other: u32) -> u32 {
    if other == 0 { one } else { greatest_common_divisor(other, one % other) }
}

/// Draws a number `k` from 1 to `keys` with a probability proportional to `k^-skew` (Zipf's law). It uses
/// rejection-inversion sampling, which needs no table of the keys.
fn draw_zipf_key(key_count: u64, skew: f64, random: &mut SmallRng) -> u64 {
    if skew == 0.0 {
        return random.random_range(1..=key_count);
    }
    let power = 1.0 - skew;
    let is_harmonic = power.abs() < 1e-6;
    // `area` is the integral of the weight `x^-skew`, and `inverse` is its inverse function.
    let area = |x: f64| if is_harmonic { x.ln() } else { x.powf(power) / power };
    let inverse = |area: f64| if is_harmonic { area.exp() } else { (area * power).powf(1.0 / power) };
    loop {
        let drawn = random.random_range(area(1.5) - 1.0..area(key_count as f64 + 0.5));
        let key = inverse(drawn).round().clamp(1.0, key_count as f64);
        if drawn >= area(key + 0.5) - key.powf(-skew) {
            return key as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::tests::parse;
    use crate::topic::Topics;

    /// Returns, for each producer, the partitions of its first `records` records. Each topic has three partitions.
    fn partitions(arguments: &str, records: usize) -> Vec<Vec<u32>> {
        let options = parse(arguments).unwrap();
        let leaders = vec![1; 3 * options.topics as usize];
        let plan = Plan::new(&options, Topics { names: options.topic_names(), leaders, ..Topics::default() });
        let of_producer = |producer| {
            let mut source = RecordGenerator::new(&plan, producer);
            let mut record = Record::default();
            let next = |_| {
                source.generate_into(&plan, 0, &mut record);
                record.partition
            };
            (0..records).map(next).collect()
        };
        (0..options.producers()).map(of_producer).collect()
    }

    #[test]
    fn partitions_follow_the_key_or_the_partitioner() {
        assert_eq!(partitions("", 5), [[0, 1, 2, 0, 1]]);
        assert_eq!(partitions("--keys 1", 5), [[kafka_client::partition_of_key(b"1", 3); 5]]);
    }

    #[test]
    fn sticky_producers_fill_a_batch_and_then_choose_their_partitions_independently() {
        let all = partitions("--partitioner sticky --batch-bytes 600 --producers 2", 200);
        assert!(all.iter().flat_map(|records| records.chunk_by(PartialEq::eq)).all(|batch| batch.len() == 2));
        let distances = all[0].iter().zip(&all[1]).map(|(one, other)| (3 + one - other) % 3);
        assert_eq!(std::collections::BTreeSet::from_iter(distances).len(), 3);
    }

    #[test]
    fn producers_divide_the_topics_only_if_that_is_even() {
        assert_eq!(partitions("--topics 2 --producers 2", 2), [[0, 1], [4, 5]]);
        assert_eq!(partitions("--topics 2 --producers 3", 2), [[3, 0], [4, 1], [5, 2]]);
    }

    #[test]
    fn keys_are_as_frequent_as_their_skew_says() {
        let mut random = SmallRng::seed_from_u64(1);
        for skew in [0.0, 0.5, 1.0, 2.0] {
            let mut counts = [0.0; 4];
            (0..50_000).for_each(|_| counts[draw_zipf_key(4, skew, &mut random) as usize - 1] += 1.0);
            for (key, count) in (1..).zip(counts) {
                assert!((count * f64::from(key).powf(skew) / counts[0] - 1.0).abs() < 0.06, "{skew}: {counts:?}");
            }
        }
    }
}
