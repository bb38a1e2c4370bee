//! Offsets that are committed within transactions (KIP-447).
//!
//! *Invariants*: such an offset counts only from its transaction's marker on. The order of the records decides between two
//! offsets, not that of the markers, because compaction goes by the records.

use model::ProducerId;
use model::transaction::{Marker, Outcome, Producer};

use super::Groups;
use crate::memory::offset_bytes;
use crate::offsets::CommittedOffset;
use crate::pending::Pending;
use crate::record::{Key, Malformed, OffsetValue};
use crate::{CommitOffsets, Effects, Error, Now, Ticket, limits};

impl Groups {
    /// As [`Groups::commit_offsets`]. The caller has made sure that this partition belongs to the open transaction.
    pub fn commit_in_transaction(
        &mut self,
        now: Now,
        ticket: Ticket,
        (request, producer): (&CommitOffsets<'_>, Producer),
        effects: &mut Effects,
    ) {
        let CommitOffsets { group_id, generation, .. } = *request;
        let check = self.check_loaded().and_then(|()| match self.entries.get(group_id) {
            _ if !(1..=limits::TEXT_BYTES).contains(&group_id.len()) => Err(Error::InvalidGroupId),
            Some(entry) => entry.group.check_transactional_commit(request),
            None if self.shares.has(group_id) => Err(Error::GroupIdNotFound),
            None if generation < 0 => Ok(()),
            None => Err(Error::IllegalGeneration),
        });
        self.commit(now, ticket, (request, Some(producer)), check, effects);
    }

    /// As [`Groups::replay`], for a record of a transactional batch.
    pub fn replay_pending(
        &mut self,
        offset: i64,
        producer: ProducerId,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Malformed> {
        let (Some(Key::Offset { group_id, topic, partition }), Some(value)) = (Key::read(key)?, value) else {
            return self.replay(offset, key, value);
        };
        self.end_offset = offset + 1;
        let (value, topic) = (OffsetValue::read(value)?, self.topic_names.intern(topic));
        let committed = CommittedOffset::new(&value, offset, || self.topics.owner_of(&topic));
        if !self.entries.contains_key(group_id) {
            self.create(group_id);
            // The tombstones of an earlier group with this id may not be replicated yet.
            self.entries.get_mut(group_id).into_iter().for_each(|entry| entry.end_offset = offset);
        }
        let place = (group_id.into(), topic, partition);
        self.change_pending(|pending| pending.insert(producer, place, committed));
        Ok(())
    }

    /// Applies a marker. A read need not wait for it to be replicated: the transaction's outcome is durable already.
    pub fn replay_marker(&mut self, offset: i64, marker: &Marker) {
        self.end_offset = offset + 1;
        let ended = self.change_pending(|pending| pending.end(marker.producer.id));
        for ((group_id, topic, partition), committed) in ended {
            let Some(entry) = self.entries.get_mut(&group_id) else { continue };
            if marker.outcome == Outcome::Abort {
                if entry.is_vacant() {
                    self.remove(&group_id);
                }
                continue;
            }
            entry.end_offset = entry.end_offset.max(committed.record_offset + 1);
            let present = entry.offsets.get(topic.clone(), partition);
            if present.is_none_or(|present| present.record_offset < committed.record_offset) {
                self.memory.groups += offset_bytes(committed.metadata());
                let before = entry.offsets.set(topic, partition, Some(committed));
                self.memory.groups -= before.map_or(0, |before| offset_bytes(before.metadata()));
            }
        }
    }

    pub(super) fn change_pending<T>(&mut self, change: impl FnOnce(&mut Pending) -> T) -> T {
        let before = self.pending.bytes();
        let result = change(&mut self.pending);
        self.memory.groups = self.memory.groups + self.pending.bytes() - before;
        result
    }
}
