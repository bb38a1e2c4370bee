//! Passes what a leader remembers of deleted batches on to a follower, which cannot learn it from the log.
//!
//! A batch may be deleted while its producer still waits for the answer. A later leader that never had it could neither
//! confirm the retry nor store it behind the producer's newer batches.
//!
//! *Invariants*: the follower gets only batches below its own log end, and all of those that the leader remembers of a
//! producer. So it knows the same as if it had copied them.
//! *Not here*: markers and open transactions, which the follower takes from the log alone.
//!
//! The leader does this for up to 1,000 producers of a partition that have written in the last 15 minutes. For other
//! producers, a retry is stored twice, and so are the retries that follow it. The same can happen if a new replica
//! crashes before it saves this information, and later becomes the leader.

use std::cmp::Reverse;
use std::ops::Range;

use super::{Known, Producer, ProducerTable, SnapshotError};

/// A producer that has been idle for this long retries nothing: clients give up after 2 or 5 minutes by default.
const RETRIES_MS_MAX: i64 = 15 * 60_000;
/// Only so many producers are passed on, those that wrote last: at most 150 KiB.
const PRODUCERS_MAX: usize = 1_000;

impl ProducerTable {
    /// A snapshot of the producers with remembered batches below `log`, as of the end of `log`; `None`: there are none.
    pub fn with_deleted_batches(&self, log: Range<i64>) -> Option<Vec<u8>> {
        let known = self.known.borrow();
        let mut chosen = Vec::from_iter(known.producers.iter().filter(|(_, producer)| {
            producer.idle_ms(known.clock) < RETRIES_MS_MAX
                && producer.batches.first().is_some_and(|batch| batch.last_offset < log.start)
        }));
        if chosen.len() > PRODUCERS_MAX {
            chosen.select_nth_unstable_by_key(PRODUCERS_MAX, |(_, producer)| Reverse(producer.seen_end()));
        }
        let mut passed = Known::default();
        for (id, producer) in chosen.into_iter().take(PRODUCERS_MAX) {
            let (batches, is_partial) = (producer.batches.clone(), producer.is_partial);
            let mut producer = Producer { batches, is_partial, ..Producer::new(producer.epoch) };
            producer.truncate_to(log.end);
            passed.producers.get_or_insert_with(*id, || producer);
        }
        passed.gaps_end = known.gaps_end.min(log.end);
        (!passed.producers.is_empty()).then(|| passed.encode())
    }

    /// Adds a leader's [`ProducerTable::with_deleted_batches`] to a table as of `end_offset`. Returns whether any
    /// batch was new to it.
    pub(crate) fn inherit(&mut self, snapshot: &[u8], end_offset: i64) -> Result<bool, SnapshotError> {
        let Known { producers, gaps_end, .. } = Known::decode(snapshot)?;
        if producers.values().any(|producer| producer.batches.is_empty() || producer.seen_end() > end_offset) {
            return Err(SnapshotError::Content);
        }
        let extent = |producer: &Producer| (producer.epoch, producer.seen_end(), producer.batches.len());
        let mut producers = Vec::from_iter(producers.iter().map(|(id, producer)| (*id, producer.clone())));
        producers.retain(|(id, theirs)| match self.known.borrow().producers.get(id) {
            Some(ours) if ours.batches.is_empty() => ours.epoch <= theirs.epoch,
            ours => ours.is_none_or(|ours| extent(ours) < extent(theirs)),
        });
        let has_news = !producers.is_empty();
        for (id, Producer { epoch, batches, is_partial, .. }) in producers {
            self.write(id, epoch, |known| {
                if let Some(ours) = known.producers.get_mut(&id) {
                    (ours.epoch, ours.batches, ours.is_partial) = (epoch, batches, is_partial);
                }
                known.gaps_end = known.gaps_end.max(gaps_end.min(end_offset));
            });
        }
        Ok(has_news)
    }
}
