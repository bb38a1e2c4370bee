//! Remembers where leader epochs end in the store, for fetches, which cannot wait for a search.
//!
//! *Why* an answer never expires: uploaded records keep their offsets and leader epochs.

use std::cell::RefCell;
use std::collections::BTreeMap;

use model::{LeaderEpoch, PartitionId};

/// Beyond this number, a new search replaces a finished one, or does not begin.
const SEARCHES_MAX: usize = 1024;

type Key = (PartitionId, LeaderEpoch);

#[derive(Default)]
pub(crate) struct EpochEnds(RefCell<BTreeMap<Key, EpochSearch>>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EpochSearch {
    Pending,
    /// See [`tier::Folder::epoch_end`].
    Found(LeaderEpoch, i64),
    Failed,
}

impl EpochEnds {
    /// The state of a search. `None`: the caller must run the search, and finish it. A failure is returned only once.
    pub(crate) fn poll(&self, key: Key) -> Option<EpochSearch> {
        if self.is_pending(key) {
            return Some(EpochSearch::Pending);
        }
        let searches = &mut *self.0.borrow_mut();
        match searches.get(&key) {
            Some(EpochSearch::Failed) => searches.remove(&key),
            Some(search) => Some(*search),
            None => {
                if searches.len() >= SEARCHES_MAX {
                    searches.extract_if(.., |_, search| *search != EpochSearch::Pending).next();
                }
                searches.insert(key, EpochSearch::Pending);
                None
            }
        }
    }

    pub(crate) fn finish(&self, key: Key, found: Option<(LeaderEpoch, i64)>) {
        self.0
            .borrow_mut()
            .insert(key, found.map_or(EpochSearch::Failed, |(epoch, end)| EpochSearch::Found(epoch, end)));
    }

    /// Whether the search runs, or must wait for room.
    pub(crate) fn is_pending(&self, key: Key) -> bool {
        let searches = self.0.borrow();
        match searches.get(&key) {
            Some(search) => *search == EpochSearch::Pending,
            None => searches.len() >= SEARCHES_MAX && searches.values().all(|search| *search == EpochSearch::Pending),
        }
    }
}
