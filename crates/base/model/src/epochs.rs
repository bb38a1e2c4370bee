//! Which leader epoch wrote which offsets (KIP-101): a list of (epoch, first offset).
//!
//! *Which core*: that of the log's shard.
//! *Invariants*: leader epochs and start offsets are strictly increasing and never negative, so a log with n records
//! has at most n + 1 entries.
//! *Why* an epoch may have no records: an epoch is made durable before it is used, so that no record exists without its
//! epoch.

mod checkpoint;

pub use checkpoint::CheckpointError;

use crate::LeaderEpoch;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochCache {
    entries: Vec<(LeaderEpoch, i64)>,
}

impl EpochCache {
    /// A cache with these entries; those that break the order are dropped.
    pub fn new(entries: impl IntoIterator<Item = (LeaderEpoch, i64)>) -> EpochCache {
        let mut cache = EpochCache::default();
        entries.into_iter().for_each(|(epoch, start_offset)| cache.assign(epoch, start_offset));
        cache
    }

    /// The entries, oldest first.
    pub fn entries(&self) -> &[(LeaderEpoch, i64)] {
        &self.entries
    }

    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// Begins `epoch` at `start_offset`. Ignores an epoch that is negative (none), or not newer than the latest.
    /// Removes entries that begin at or above `start_offset`: their epochs wrote nothing.
    #[inline]
    pub fn assign(&mut self, epoch: LeaderEpoch, start_offset: i64) {
        if epoch.0 < 0 || start_offset < 0 || self.latest().is_some_and(|latest| latest >= epoch) {
            return;
        }
        self.truncate_from_end(start_offset);
        self.entries.push((epoch, start_offset));
    }

    /// The leader epoch of the record at `offset`; at the end of the log, that of the next record.
    pub fn epoch_at(&self, offset: i64) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|index| self.entries[index].0)
    }

    /// Returns the largest known epoch that is not above `epoch`, and its end offset: the start of the next epoch, or
    /// `log_end_offset` (KIP-101, KIP-279). If all known epochs are newer, returns `epoch` itself and the start of the
    /// oldest known one: a reader that has read up to there has not diverged. Returns `None` if no epoch is known, or
    /// if `epoch` is negative (none).
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end_offset: i64) -> Option<(LeaderEpoch, i64)> {
        if epoch.0 < 0 || self.entries.is_empty() {
            return None;
        }
        let after = self.entries.partition_point(|(known, _)| *known <= epoch);
        let end = self.entries.get(after).map_or(log_end_offset, |(_, start)| *start);
        let found = after.checked_sub(1).map_or(epoch, |index| self.entries[index].0);
        Some((found, end))
    }

    /// Call this when the log was truncated to `end_offset`: removes the epochs that began there or later.
    pub fn truncate_from_end(&mut self, end_offset: i64) {
        let kept = self.entries.partition_point(|(_, start)| *start < end_offset);
        self.entries.truncate(kept);
    }

    /// Call this when the log was trimmed to `start_offset`: removes older epochs. The epoch that wrote this offset now
    /// begins there.
    pub fn truncate_from_start(&mut self, start_offset: i64) {
        let after = self.entries.partition_point(|(_, start)| *start <= start_offset);
        let Some(index) = after.checked_sub(1) else { return };
        self.entries.drain(..index);
        self.entries[0].1 = start_offset;
    }
}

#[cfg(test)]
mod tests;
