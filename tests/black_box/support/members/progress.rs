//! How far a group has processed and committed one topic.
//!
//! Invariants: a committed offset is never lost, never moves back, and is not higher than what was processed.

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};

use crate::support::background::{Offsets, Violation};

pub(super) struct Progress {
    /// The offset after the highest one that was processed.
    pub processed: Offsets,
    /// The highest offset that a broker has acknowledged or returned as committed, or -1 if there is none.
    pub committed: Offsets,
    pub violation: Violation,
}

impl Progress {
    pub(super) fn new(partitions: usize) -> Self {
        let (processed, committed) = (Offsets::new(&vec![0; partitions]), Offsets::new(&vec![-1; partitions]));
        Self { processed, committed, violation: Violation::default() }
    }

    /// Commits synchronously: the client retries an unanswered commit, and the retry could otherwise arrive after a
    /// later commit.
    pub(super) fn commit(
        &self,
        consumer: &BaseConsumer<impl ConsumerContext>,
        offsets: &TopicPartitionList,
    ) -> KafkaResult<()> {
        consumer.commit(offsets, CommitMode::Sync)?;
        for at in offsets.elements() {
            self.committed.raise(at.partition() as usize, number(at.offset()));
        }
        Ok(())
    }

    /// Asserts the invariants for the committed offsets that `fetch` gets for a list of partitions, and returns them.
    pub(super) fn check(&self, topic: &str, fetch: impl FnOnce(TopicPartitionList) -> TopicPartitionList) -> Vec<i64> {
        self.violation.assert_none();
        let before = self.committed.all();
        let mut wanted = TopicPartitionList::new();
        wanted.add_partition_range(topic, 0, before.len() as i32 - 1);
        let found: Vec<i64> = fetch(wanted).elements().iter().map(|found| number(found.offset())).collect();
        self.violation.assert_none();
        for (partition, least) in before.into_iter().enumerate() {
            let (offset, processed) = (found[partition], self.processed.get(partition));
            assert!(offset >= least, "{topic}-{partition}: {offset} is committed after {least} was");
            assert!(offset <= processed, "{topic}-{partition}: {offset} is committed, {processed} are processed");
            self.committed.raise(partition, offset);
        }
        found
    }
}

fn number(offset: Offset) -> i64 {
    if let Offset::Offset(offset) = offset { offset } else { -1 }
}
