//! Loads and unloads the groups, and applies the partition's records.

use std::ops::Bound;

use bytes::Bytes;

use super::{Cleanup, Groups, Stage, outcome};
use crate::group::Group;
use crate::offsets::CommittedOffset;
use crate::record::{GroupValue, Key, Malformed, OffsetValue};
use crate::{Effects, Error, Now, Record};

impl Groups {
    /// Applies a record of the partition. To load the partition, the caller passes all records in log order;
    /// afterwards, it passes each record right after the append. Records with unknown key versions change nothing.
    pub fn replay(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), Malformed> {
        self.end_offset = offset + 1;
        match Key::read(key)? {
            None => {}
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
        }
        let Some(entry) = self.entries.get_mut(group_id) else { return };
        entry.end_offset = record_offset + 1;
        match committed {
            Some(committed) => {
                let committed = CommittedOffset::new(&committed, record_offset);
                entry.offsets.insert(self.topic_names.intern(topic), partition, committed);
            }
            None => {
                if let Some(topic) = self.topic_names.get(topic) {
                    entry.offsets.remove(topic.clone(), partition);
                }
            }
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
        match value {
            Some((value, bytes)) => self.rebalances.completed += u64::from(entry.group.replay(&value, bytes)),
            None => entry.group.replay_tombstone(),
        }
        if entry.is_vacant() {
            self.remove(group_id);
        }
    }

    /// Must be called when all records up to the log end have been replayed and the partition's high watermark is
    /// known.
    pub fn on_loaded(&mut self, now: Now, effects: &mut Effects) {
        self.stage = Stage::Loaded;
        self.cleanup = Cleanup::new(now, self.settings.offsets_retention_check_interval_ms);
        let group_ids: Vec<_> = self.entries.keys().cloned().collect();
        for group_id in group_ids {
            self.call(&group_id, now, effects, |group, cx| group.on_loaded(cx));
        }
    }

    /// The topics with committed offsets, and possibly some that had them recently. After a load, the caller must pass
    /// the topics that do not exist any more to [`Groups::on_topic_deleted`]: they may have been deleted while no
    /// broker had this partition loaded.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.topic_names.iter()
    }

    /// Returns the durable state as the records of a compacted log, for comparison with a replay of the log. Omits the
    /// group record of a rebalancing group, because its state in memory is newer than the log.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.list_records(None, Group::rebuilt_record).map(|(_, record)| record)
    }

    /// All records of the log that are still needed, each with its group's id, for the groups whose ids come after
    /// `group_id`. The caller can append copies of them, and then delete the older part of the log. It must not replay
    /// the copies: that would undo a rebalance in progress.
    pub fn records_after<'a>(&'a self, group_id: Option<&str>) -> impl Iterator<Item = (&'a str, Record)> {
        self.list_records(group_id, Group::last_record)
    }

    fn list_records<'a>(
        &'a self,
        group_id: Option<&str>,
        of_group: fn(&Group) -> Option<Record>,
    ) -> impl Iterator<Item = (&'a str, Record)> {
        let bound = group_id.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries.range::<str, _>((bound, Bound::Unbounded)).flat_map(move |(group_id, entry)| {
            let offsets = entry.offsets.iter().map(|(topic, partition, committed)| {
                let key = Key::Offset { group_id: entry.group.id(), topic, partition };
                Record { key: key.write(), value: Some(committed.value().write()) }
            });
            offsets.chain(of_group(&entry.group)).map(|record| (&**group_id, record))
        })
    }

    /// Must be called when the leadership ends: answers all waiting requests with NOT_COORDINATOR, and forgets all
    /// groups.
    pub fn unload(&mut self, effects: &mut Effects) {
        self.stage = Stage::Unloaded;
        for purpose in self.writes.drain() {
            outcome::refuse(purpose, Error::NotCoordinator, effects);
        }
        for entry in std::mem::take(&mut self.entries).into_values() {
            self.rebalances.failed += u64::from(entry.group.is_rebalancing());
            entry.group.unload(effects);
        }
        (self.deadlines, self.topic_names) = Default::default();
    }
}
