//! What a run needs from a consumer, whichever client it is.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::Result;

use super::{Plan, java_like, librdkafka};
use crate::options::ClientKind;
use crate::traffic::Traffic;

/// How long a poll waits for records, after which its thread checks whether the run is over.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a consumer waits for a silent broker. A consumer of a fixed range of offsets that receives no record for
/// this long gives up the rest of the range. The Java-like consumer also drops a connection whose request has been
/// unanswered for this long.
pub(crate) const BROKER_SILENCE_MAX: Duration = Duration::from_secs(30);

/// The offsets to read, by partition. A range that ends at `i64::MAX` has no end: the consumer keeps reading what the
/// producers append.
pub(crate) type OffsetRanges = BTreeMap<u32, Range<i64>>;

/// How a consumer gets its partitions.
pub(crate) enum Assignment {
    /// The consumer reads these ranges. It joins no group, and commits nothing.
    Fixed(OffsetRanges),
    /// The consumer joins this group, which assigns the partitions.
    ByGroup(Arc<Group>),
}

/// The state that the members of one consumer group share within this process.
pub(crate) struct Group {
    pub name: String,
    /// For each partition, the offset after the last record that any member has received.
    next_offsets: Vec<AtomicI64>,
}

pub(crate) struct ReceivedRecord<'a> {
    pub partition: u32,
    pub offset: i64,
    pub value: &'a [u8],
}

pub(crate) trait Consumer: Send {
    /// Waits briefly for records, and passes each to `on_record`. The `Err` is the error's name, such as
    /// `TopicAuthorizationFailed`, by which the report counts errors. The consumer can be polled again after an error.
    fn poll(&mut self, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> Result<(), String>;

    /// The number of partitions that are assigned to the consumer, without those whose range of offsets it has read
    /// completely.
    fn unfinished_partition_count(&self) -> usize;

    /// Leaves the consumer's group, if it has one, and returns the consumer's counts of requests and bytes.
    fn close(self: Box<Self>) -> Traffic;
}

/// Creates a consumer of the kind that `--client` selects. It fetches nothing before its first poll.
pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Box<dyn Consumer>> {
    Ok(match plan.options.client {
        ClientKind::JavaLike => Box::new(java_like::JavaLikeConsumer::connect(plan, assignment)?),
        ClientKind::Librdkafka | ClientKind::Raw => {
            Box::new(librdkafka::LibrdkafkaConsumer::connect(plan, assignment)?)
        }
    })
}

/// Assigns the partitions to the consumers round-robin, each with its range of offsets. Empty ranges are left out.
pub(crate) fn assign_round_robin(start_offsets: &[i64], end_offsets: &[i64], consumer_count: u32) -> Vec<Assignment> {
    let ranges = (0..).zip(start_offsets.iter().zip(end_offsets).map(|(start, end)| *start..*end));
    let of_consumer =
        |first| ranges.clone().skip(first).step_by(consumer_count as usize).filter(|(_, it)| !it.is_empty());
    (0..consumer_count as usize).map(|consumer| Assignment::Fixed(of_consumer(consumer).collect())).collect()
}

impl Group {
    pub(crate) fn new(name: String, start_offsets: &[i64]) -> Self {
        Self { name, next_offsets: start_offsets.iter().copied().map(AtomicI64::new).collect() }
    }

    pub(super) fn next_offset(&self, partition: u32) -> i64 {
        self.next_offsets[partition as usize].load(Ordering::Relaxed)
    }

    /// Notes that a member has received `record`. Returns false if the group has received it before, as happens after a
    /// rebalance.
    pub(crate) fn advance_if_new(&self, record: &ReceivedRecord<'_>) -> bool {
        self.next_offsets[record.partition as usize].fetch_max(record.offset + 1, Ordering::Relaxed) <= record.offset
    }
}
