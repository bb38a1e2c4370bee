//! Loads and unloads the groups, and applies the partition's records.
//!
//! *Invariants*: a record depends on no earlier one, because compaction leaves only the newest record of each key: a
//! group's record may come before or after its offsets, and a tombstone may have nothing to delete.

use bytes::Bytes;

use super::unreplicated::Change;
use super::{Cleanup, Groups, Stage, outcome};
use crate::memory::offset_bytes;
use crate::offsets::CommittedOffset;
use crate::record::{GroupValue, Key, Malformed, OffsetValue, consumer, share};
use crate::{Effects, Error, Now, Record};

impl Groups {
    /// Applies a record of the partition. To load the partition, the caller passes all records in log order;
    /// afterwards, it passes each record right after the append. Records with unknown key versions change nothing.
    pub fn replay(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), Malformed> {
        self.end_offset = offset + 1;
        match Key::read(key)? {
            None => {
                if let Some((group_id, change)) = consumer::Change::read(key, value)? {
                    self.replay_consumer(offset, group_id, change);
                } else if let Some((group_id, change)) = share::Change::read(key, value)? {
                    self.replay_share(offset, group_id, change);
                }
            }
            Some(Key::Offset { group_id, topic, partition }) => {
                let committed = value.map(OffsetValue::read).transpose()?;
                self.replay_offset(offset, group_id, topic, partition, committed);
            }
            Some(Key::Group { group_id }) => {
                let bytes = value.map(Bytes::copy_from_slice);
                let value = bytes.as_deref().map(GroupValue::read).transpose()?.zip(bytes.as_ref());
                self.replay_group(offset, group_id, value);
            }
        }
        Ok(())
    }

    /// `committed` is `None` for the tombstone of an offset.
    fn replay_offset(
        &mut self,
        record_offset: i64,
        group_id: &str,
        topic: &str,
        partition: i32,
        committed: Option<OffsetValue<'_>>,
    ) {
        if committed.is_some() {
            self.create(group_id);
        } else if !self.pending.is_empty() {
            self.change_pending(|pending| pending.delete(&(group_id.into(), topic.into(), partition)));
        }
        let Some(entry) = self.entries.get_mut(group_id) else { return };
        entry.end_offset = record_offset + 1;
        let topic = self.topic_names.intern(topic);
        let offset =
            committed.map(|committed| CommittedOffset::new(&committed, record_offset, || self.topics.owner_of(&topic)));
        let charge = |offset: &Option<CommittedOffset>| offset.as_ref().map_or(0, |it| offset_bytes(it.metadata()));
        self.memory.groups += charge(&offset);
        let before = entry.offsets.set(topic.clone(), partition, offset);
        self.memory.groups -= charge(&before);
        if self.stage == Stage::Loaded {
            let group_id = entry.group.id().clone();
            self.unreplicated.push(Change { record_offset, group_id, topic, partition, before });
        }
        if entry.is_vacant() {
            self.remove(group_id);
        }
    }

    /// `value` is `None` for the tombstone of a group. The group's offsets have separate tombstones.
    fn replay_group(&mut self, record_offset: i64, group_id: &str, value: Option<(GroupValue<'_>, &Bytes)>) {
        if value.is_some() {
            self.create(group_id);
        }
        let Some(entry) = self.entries.get_mut(group_id) else { return };
        entry.end_offset = record_offset + 1;
        let before = entry.group.memory();
        match value {
            Some((value, bytes)) => self.rebalances.completed += u64::from(entry.group.classic.replay(&value, bytes)),
            None => {
                // A KIP-848 group takes over.
                self.rebalances.failed += u64::from(entry.group.classic.is_rebalancing());
                entry.group.classic.replay_tombstone();
            }
        }
        self.memory = self.memory + entry.group.memory() - before;
        if entry.is_vacant() {
            self.remove(group_id);
        }
    }

    fn replay_consumer(&mut self, record_offset: i64, group_id: &str, change: consumer::Change<'_>) {
        self.create(group_id);
        let Some(entry) = self.entries.get_mut(group_id) else { return };
        entry.end_offset = record_offset + 1;
        let before = entry.group.memory();
        self.rebalances.completed += u64::from(entry.group.replay_consumer(record_offset, change));
        self.memory = self.memory + entry.group.memory() - before;
        if entry.is_vacant() {
            self.remove(group_id);
        }
    }

    /// Must be called when all records up to the log end have been replayed and the partition's high watermark is
    /// known.
    pub fn on_loaded(&mut self, now: Now, effects: &mut Effects) {
        self.stage = Stage::Loaded;
        self.cleanup = Cleanup::new(now, self.settings.offsets_retention_check_interval_ms);
        // Topics may have changed while no broker had this partition loaded.
        if !self.entries.is_empty() {
            self.cleanup.look_for_strays();
        }
        self.shares.on_loaded(now);
        let group_ids: Vec<_> = self.entries.keys().cloned().collect();
        for group_id in group_ids {
            self.call(&group_id, now, effects, |group, cx| group.on_loaded(cx));
        }
    }

    /// Returns the durable state as the records of a compacted log, for comparison with a replay of the log. Omits the
    /// group record of a rebalancing group, because its state in memory is newer than the log.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let others = self.entries.values().flat_map(|entry| {
            let offsets = entry.offsets.iter().map(|(topic, partition, committed)| {
                committed.record(Key::Offset { group_id: entry.group.id(), topic, partition })
            });
            offsets.chain(entry.group.rebuilt_records())
        });
        others.chain(self.shares.after(None).flat_map(|group| group.changes().map(|change| change.write(group.id()))))
    }

    /// Must be called when the leadership ends: answers all waiting requests with NOT_COORDINATOR, and forgets all
    /// groups.
    pub fn unload(&mut self, effects: &mut Effects) {
        self.stage = Stage::Unloaded;
        for purpose in self.writes.drain() {
            outcome::refuse(purpose, Error::NotCoordinator, effects);
        }
        for entry in std::mem::take(&mut self.entries).into_values() {
            self.rebalances.failed += entry.group.rebalances_under_way();
            entry.group.classic.unload(effects);
        }
        (self.shares, self.deadlines, self.pending, self.topic_names, self.unreplicated, self.memory) =
            Default::default();
    }
}
