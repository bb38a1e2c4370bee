//! The latest record of each transactional id, and the indexes that follow from the records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::PartitionId;

use crate::limits::CLOCK_SKEW_MS;
use crate::{State, Status};

#[derive(Debug, Default)]
pub(super) struct Table {
    id_expiration_ms: i64,
    entries: BTreeMap<Arc<str>, Box<Entry>>,
    /// The ids by [`Entry::due_ms`].
    by_due: BTreeSet<(i64, Arc<str>)>,
    /// Ongoing and prepared transactions, by their start.
    unfinished: BTreeSet<(i64, Arc<str>)>,
    /// Prepared transactions whose markers this coordinator has not sent yet, by the offset of the record.
    unsent: BTreeMap<i64, Arc<str>>,
    memory: usize,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) state: State,
    /// The offset of the record.
    pub(super) offset: i64,
    /// The transaction is prepared and its markers are replicated, but no record says so yet.
    pub(super) has_markers: bool,
    /// The partitions whose markers are replicated so far.
    pub(super) marked: Vec<PartitionId>,
}

impl Entry {
    pub(super) fn has_timed_out(&self, wall_ms: i64) -> bool {
        self.state.status == Status::Ongoing && wall_ms >= self.timeout_at_ms()
    }

    /// Whether the clock was set back during the transaction, which would then block consumers for that much longer.
    pub(super) fn starts_after(&self, wall_ms: i64) -> bool {
        self.state.status == Status::Ongoing && self.state.started_ms > wall_ms.saturating_add(CLOCK_SKEW_MS)
    }

    fn timeout_at_ms(&self) -> i64 {
        self.state.started_ms.saturating_add(self.state.timeout_ms.into())
    }

    /// The wall time at which the id needs a record without a request: to abort, to complete, or to expire.
    fn due_ms(&self, id_expiration_ms: i64) -> Option<i64> {
        match self.state.status {
            Status::Ongoing => Some(self.timeout_at_ms()),
            Status::Prepare(_) => self.has_markers.then_some(i64::MIN),
            Status::Empty | Status::Complete(_) => Some(self.state.updated_ms.saturating_add(id_expiration_ms)),
        }
    }
}

impl Table {
    pub(super) fn new(id_expiration_ms: i64) -> Table {
        Table { id_expiration_ms, ..Table::default() }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id).map(|entry| &**entry)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.entries.iter().map(|(id, entry)| (id, &**entry))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn by_due(&self) -> impl Iterator<Item = &(i64, Arc<str>)> {
        self.by_due.iter()
    }

    /// See [`Entry::starts_after`].
    pub(super) fn starting_after(&self, wall_ms: i64) -> impl Iterator<Item = &Arc<str>> {
        let skewed_ms = wall_ms.saturating_add(CLOCK_SKEW_MS);
        let later = self.unfinished.iter().rev().take_while(move |(started_ms, _)| *started_ms > skewed_ms);
        later.map(|(_, id)| id).filter(move |id| self.entries[*id].starts_after(wall_ms))
    }

    pub(super) fn unfinished(&self) -> &BTreeSet<(i64, Arc<str>)> {
        &self.unfinished
    }

    /// Applies a record; `None` is a tombstone.
    pub(super) fn set(&mut self, id: &str, offset: i64, state: Option<State>) {
        let known_id = self.remove(id);
        let Some(state) = state else { return };
        let (id, entry) =
            (known_id.unwrap_or_else(|| id.into()), Entry { state, offset, has_markers: false, marked: Vec::new() });
        self.by_due.extend(entry.due_ms(self.id_expiration_ms).map(|due_ms| (due_ms, id.clone())));
        if entry.state.is_unfinished() {
            self.unfinished.insert((entry.state.started_ms, id.clone()));
        }
        if matches!(entry.state.status, Status::Prepare(_)) {
            let other = self.unsent.insert(offset, id.clone());
            debug_assert!(other.is_none(), "two transactions are prepared at offset {offset}");
        }
        self.memory += entry.state.memory(&id);
        self.entries.insert(id, Box::new(entry));
    }

    fn remove(&mut self, id: &str) -> Option<Arc<str>> {
        let (id, entry) = self.entries.remove_entry(id)?;
        if let Some(due_ms) = entry.due_ms(self.id_expiration_ms) {
            let was_listed = self.by_due.remove(&(due_ms, id.clone()));
            debug_assert!(was_listed, "{id} is not listed as due at {due_ms}");
        }
        let was_unfinished = self.unfinished.remove(&(entry.state.started_ms, id.clone()));
        debug_assert_eq!(was_unfinished, entry.state.is_unfinished(), "the index of unfinished transactions, for {id}");
        self.unsent.remove(&entry.offset);
        self.memory -= entry.state.memory(&id);
        debug_assert!(!self.entries.is_empty() || self.memory == 0 && self.by_due.is_empty(), "left over: {self:?}");
        Some(id)
    }

    pub(super) fn first_unsent(&self) -> Option<i64> {
        self.unsent.keys().next().copied()
    }

    /// Takes the next prepared transaction whose record is below `end_offset`.
    pub(super) fn pop_unsent(&mut self, end_offset: i64) -> Option<(Arc<str>, &Entry)> {
        let id = self.unsent.first_entry().filter(|first| *first.key() < end_offset)?.remove();
        let entry = &self.entries[&id];
        Some((id, entry))
    }

    pub(super) fn on_marker_written(&mut self, id: &str, prepare_offset: i64, partition: PartitionId) {
        if let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.offset == prepare_offset) {
            entry.marked.push(partition);
        }
    }

    /// Returns false if the id's latest record is not that one.
    pub(super) fn on_markers_written(&mut self, id: &str, prepare_offset: i64) -> bool {
        let is_prepared =
            |entry: &Entry| entry.offset == prepare_offset && matches!(entry.state.status, Status::Prepare(_));
        let Some(entry) = self.entries.get_mut(id).filter(|entry| is_prepared(entry)) else { return false };
        entry.has_markers = true;
        self.by_due.extend(entry.due_ms(self.id_expiration_ms).map(|due_ms| (due_ms, id.into())));
        true
    }
}
