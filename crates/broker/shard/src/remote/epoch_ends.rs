//! Remembers where leader epochs end in the store, for fetches, which cannot wait for a search.
//!
//! *Why* an answer never expires: uploaded records keep their offsets and leader epochs.

use std::cell::RefCell;
use std::collections::BTreeMap;

use model::{LeaderEpoch, PartitionId};

/// The most searches that are remembered. At this number, a new search replaces a finished one, or has to wait if all
/// are still running.
const SEARCHES_MAX: usize = 1024;

type SearchKey = (PartitionId, LeaderEpoch);

#[derive(Default)]
pub(crate) struct EpochEndSearches(RefCell<BTreeMap<SearchKey, EpochEndSearch>>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EpochEndSearch {
    Pending,
    /// The latest leader epoch up to the requested one, and its end offset ([`tier::Folder::epoch_end`]).
    Found(LeaderEpoch, i64),
    Failed,
}

impl EpochEndSearches {
    /// Returns the state of the search for `key`. If there is no such search, this registers one and returns `None`:
    /// the caller must then run it and call [`EpochEndSearches::finish`]. A failed search is reported once, and then
    /// forgotten.
    pub(crate) fn poll(&self, key: SearchKey) -> Option<EpochEndSearch> {
        if self.is_pending(key) {
            return Some(EpochEndSearch::Pending);
        }
        let searches = &mut *self.0.borrow_mut();
        match searches.get(&key) {
            Some(EpochEndSearch::Failed) => searches.remove(&key),
            Some(search) => Some(*search),
            None => {
                if searches.len() >= SEARCHES_MAX {
                    searches.extract_if(.., |_, search| *search != EpochEndSearch::Pending).next();
                }
                searches.insert(key, EpochEndSearch::Pending);
                None
            }
        }
    }

    pub(crate) fn finish(&self, key: SearchKey, found: Option<(LeaderEpoch, i64)>) {
        self.0
            .borrow_mut()
            .insert(key, found.map_or(EpochEndSearch::Failed, |(epoch, end)| EpochEndSearch::Found(epoch, end)));
    }

    /// Whether the search for `key` is running, or cannot begin yet because [`SEARCHES_MAX`] others are running.
    pub(crate) fn is_pending(&self, key: SearchKey) -> bool {
        let searches = self.0.borrow();
        match searches.get(&key) {
            Some(search) => *search == EpochEndSearch::Pending,
            None => {
                searches.len() >= SEARCHES_MAX && searches.values().all(|search| *search == EpochEndSearch::Pending)
            }
        }
    }
}
