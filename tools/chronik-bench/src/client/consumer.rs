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
pub(super) const POLL_TIME: Duration = Duration::from_millis(100);
/// If no record of a fixed range arrives for this long, the rest counts as unreadable.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(30);

/// The offsets to read, by partition. A range that ends at `i64::MAX` follows the producers.
pub(crate) type Ranges = BTreeMap<u32, Range<i64>>;

pub(crate) enum Assignment {
    /// The consumer joins no group, and commits nothing.
    Fixed(Ranges),
    ByGroup(Arc<Group>),
}

/// What the members of a consumer group share.
pub(crate) struct Group {
    pub name: String,
    /// For each partition, the offset after the last record that any member has received.
    next_offsets: Vec<AtomicI64>,
}

pub(crate) struct Received<'a> {
    pub partition: u32,
    pub offset: i64,
    pub value: &'a [u8],
}

pub(crate) trait Consumer: Send {
    /// Waits briefly for records. An error is the name under which the report counts it; the consumer goes on.
    fn poll(&mut self, on_record: &mut dyn FnMut(Received<'_>)) -> Result<(), String>;

    /// The number of partitions that the consumer has, and has not read to the end of their range.
    fn partitions(&self) -> usize;

    /// Leaves the group.
    fn close(self: Box<Self>) -> Traffic;
}

/// The consumer fetches nothing before its first poll.
pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Box<dyn Consumer>> {
    Ok(match plan.options.client {
        ClientKind::JavaLike => Box::new(java_like::Reader::connect(plan, assignment)?),
        ClientKind::Librdkafka | ClientKind::Raw => Box::new(librdkafka::Reader::connect(plan, assignment)?),
    })
}

/// Deals the partitions out to so many consumers in turn. Empty ranges are left out.
pub(crate) fn deal(start_offsets: &[i64], end_offsets: &[i64], consumers: u32) -> Vec<Assignment> {
    let ranges = (0..).zip(start_offsets.iter().zip(end_offsets).map(|(start, end)| *start..*end));
    let of_consumer = |first| ranges.clone().skip(first).step_by(consumers as usize).filter(|(_, it)| !it.is_empty());
    (0..consumers as usize).map(|consumer| Assignment::Fixed(of_consumer(consumer).collect())).collect()
}

impl Group {
    pub(crate) fn new(name: String, start_offsets: &[i64]) -> Self {
        Self { name, next_offsets: start_offsets.iter().copied().map(AtomicI64::new).collect() }
    }

    pub(super) fn next_offset(&self, partition: u32) -> i64 {
        self.next_offsets[partition as usize].load(Ordering::Relaxed)
    }

    /// Notes a record, and returns whether it is new: a rebalance delivers records again.
    pub(crate) fn accept(&self, record: &Received<'_>) -> bool {
        self.next_offsets[record.partition as usize].fetch_max(record.offset + 1, Ordering::Relaxed) <= record.offset
    }
}
