//! The most recent log entries, kept in memory for raft to read.
//!
//! *Which core*: metadata.
//! *Invariants*: the entries follow `truncated` without a gap, and include everything above the applied index. Of older
//! entries, at most [`TAIL_BYTES_MAX`] are kept for followers that are slightly behind, and at most
//! [`TAIL_BYTES_FOR_SLOW_MAX`] for slow ones. Every entry that is not here is in the last snapshot.
//! *Not here*: the disk. *Why* raft reads only from memory: its reads are synchronous, and metadata is small.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;
use metadata::image::Member;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

/// Maximum size of the applied entries that stay in memory, in bytes.
pub(crate) const TAIL_BYTES_MAX: usize = 4 << 20;
/// Replaces `TAIL_BYTES_MAX` while a connected follower still needs the entries. This limit is higher because sending
/// the follower a snapshot would cost more than keeping the entries.
pub(crate) const TAIL_BYTES_FOR_SLOW_MAX: usize = 32 << 20;

/// A snapshot as it is sent to followers.
#[derive(Clone, Debug, PartialEq)]
pub struct SnapshotImage {
    /// Index of the last entry that it includes.
    pub index: u64,
    pub term: u64,
    /// The raft group's members at the snapshot's last entry.
    pub conf_state: ConfState,
    pub image: Bytes,
}

pub struct Tail {
    hard_state: HardState,
    conf_state: ConfState,
    truncated: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: usize,
    snapshot: Option<SnapshotImage>,
    snapshot_wanted: Cell<bool>,
}

impl Tail {
    /// A tail that begins after `truncated` (index, term), without entries.
    pub fn new(hard_state: HardState, conf_state: ConfState, truncated: (u64, u64)) -> Tail {
        let (entries, snapshot, snapshot_wanted) = (VecDeque::new(), None, Cell::new(false));
        Tail { hard_state, conf_state, truncated, entries, bytes: 0, snapshot, snapshot_wanted }
    }

    /// Term, vote and commit index.
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub(crate) fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    pub(crate) fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    pub(crate) fn changes_members_above(&self, index: u64) -> bool {
        let mut above = self.entries.iter().rev().take_while(|entry| entry.index > index);
        above.any(|entry| entry.get_entry_type() != EntryType::EntryNormal)
    }

    /// Index of the last entry, or of the one before the tail if the tail is empty.
    pub fn last_index(&self) -> u64 {
        self.truncated.0 + self.entries.len() as u64
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.entries.back().map_or(self.truncated.1, |entry| entry.term)
    }

    /// Appends consecutive entries. They replace all entries at or above the first one's index.
    ///
    /// # Errors
    /// The entries would leave a gap, start at or before `truncated`, or have decreasing terms.
    pub fn append(&mut self, entries: impl IntoIterator<Item = Entry>) -> Result<(), String> {
        for mut entry in entries {
            let Entry { index, term, .. } = entry;
            if index <= self.truncated.0 || index > self.last_index() + 1 {
                return Err(format!("entry {index} after entries {} to {}", self.truncated.0 + 1, self.last_index()));
            }
            while self.last_index() >= index {
                self.bytes -= self.entries.pop_back().as_ref().map_or(0, entry_bytes);
            }
            if term < self.last_term() {
                return Err(format!("entry {index} of term {term} after one of term {}", self.last_term()));
            }
            // The entry's bytes are copied, because a slice would keep alive the whole buffer into which it was read.
            // No memory limit counts that buffer.
            entry.data = Bytes::copy_from_slice(&entry.data);
            entry.context = Bytes::copy_from_slice(&entry.context);
            self.bytes += entry_bytes(&entry);
            self.entries.push_back(entry);
        }
        Ok(())
    }

    pub fn entries_above(&self, index: u64) -> Vec<Entry> {
        self.entries.iter().filter(|entry| entry.index > index).cloned().collect()
    }

    /// The term of an entry, if it is in the tail or just before it.
    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.truncated.0 {
            return Some(self.truncated.1);
        }
        let slot = index.checked_sub(self.truncated.0 + 1)?;
        self.entries.get(usize::try_from(slot).ok()?).map(|entry| entry.term)
    }

    /// Drops entries up to `index`, the oldest first, while the tail has more than `bytes_max`.
    pub fn trim(&mut self, index: u64, bytes_max: usize) {
        while self.bytes > bytes_max && self.truncated.0 < index {
            let Some(entry) = self.entries.pop_front() else { return };
            self.bytes -= entry_bytes(&entry);
            self.truncated = (entry.index, entry.term);
        }
    }

    /// Drops all entries: a snapshot from the leader replaces them.
    pub(crate) fn restart_at(&mut self, snapshot: SnapshotImage) {
        self.entries.clear();
        self.bytes = 0;
        self.truncated = (snapshot.index, snapshot.term);
        self.conf_state = snapshot.conf_state.clone();
        self.hard_state.commit = self.hard_state.commit.max(snapshot.index);
        self.hard_state.term = self.hard_state.term.max(snapshot.term);
        self.snapshot = Some(snapshot);
    }

    /// The last snapshot, for followers.
    pub(crate) fn snapshot_image(&self) -> Option<&SnapshotImage> {
        self.snapshot.as_ref()
    }

    pub(crate) fn set_snapshot(&mut self, snapshot: SnapshotImage) {
        self.snapshot = Some(snapshot);
    }

    pub(crate) fn want_snapshot(&self) {
        self.snapshot_wanted.set(true);
    }

    /// Whether a follower needed a snapshot that did not exist, or the log has an outdated credential.
    pub(crate) fn snapshot_is_wanted(&self) -> bool {
        self.snapshot_wanted.get()
    }

    /// Like [`Tail::snapshot_is_wanted`], but clears the flag.
    pub(crate) fn take_snapshot_wanted(&self) -> bool {
        self.snapshot_wanted.take()
    }
}

fn entry_bytes(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len() + entry.context.len()
}

impl Storage for Tail {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.0 {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last_index() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let slot = |index: u64| usize::try_from(index - self.truncated.0 - 1).unwrap_or(usize::MAX);
        let mut room = max_size.into().map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let mut taken = Vec::new();
        for entry in self.entries.range(slot(low)..slot(high)) {
            let bytes = entry_bytes(entry);
            if bytes > room && !taken.is_empty() {
                break;
            }
            room = room.saturating_sub(bytes);
            taken.push(entry.clone());
        }
        Ok(taken)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing = if index < self.truncated.0 { StorageError::Compacted } else { StorageError::Unavailable };
        self.term_of(index).ok_or_else(|| missing.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(Tail::last_index(self))
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        // A snapshot that ends before the first entry in the tail would leave a gap in the follower's log. And a
        // follower ignores a snapshot from before it was admitted.
        let needed = request_index.max(self.truncated.0).max(Member::admitted_at(to).unwrap_or(0));
        let Some(held) = self.snapshot.as_ref().filter(|held| held.index >= needed) else {
            self.want_snapshot();
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        };
        let mut snapshot = Snapshot { data: held.image.clone(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (held.index, held.term);
        *metadata.mut_conf_state() = held.conf_state.clone();
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_does_not_keep_the_buffer_that_it_came_in() {
        let buffer = Bytes::from(vec![7; 16 << 10]);
        let entry = Entry { index: 1, data: buffer.slice(..2), context: buffer.slice(2..3), ..Entry::default() };
        let mut tail = Tail::new(HardState::default(), ConfState::default(), (0, 0));
        tail.append([entry]).unwrap();
        assert!(buffer.is_unique());
        assert_eq!([&tail.entries[0].data[..], &tail.entries[0].context[..]], [&[7, 7][..], &[7]]);
    }
}
