//! An LRU cache of the lists that were read from the store.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::List;

/// Cheap to clone; every clone is the same cache. The default one keeps nothing.
#[derive(Clone, Default)]
pub struct ListCache(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    /// By key, each with the number of its last use.
    lists: BTreeMap<Rc<str>, (Rc<List>, u64)>,
    by_use: BTreeMap<u64, Rc<str>>,
    uses: u64,
    bytes: usize,
    bytes_max: usize,
}

/// The memory that a list is charged for its key, and for its entries in both maps.
const SLOT_BYTES: usize = 256;

impl ListCache {
    pub fn new(bytes_max: usize) -> ListCache {
        ListCache(Rc::new(RefCell::new(State { bytes_max, ..State::default() })))
    }

    pub fn bytes(&self) -> usize {
        self.0.borrow().bytes
    }

    pub(crate) fn get(&self, key: &str) -> Option<Rc<List>> {
        let State { lists, by_use, uses, .. } = &mut *self.0.borrow_mut();
        let (list, last_use) = lists.get_mut(key)?;
        *uses += 1;
        let key = by_use.remove(&std::mem::replace(last_use, *uses))?;
        by_use.insert(*uses, key);
        Some(list.clone())
    }

    pub(crate) fn insert(&self, key: Rc<str>, list: Rc<List>) {
        let state = &mut *self.0.borrow_mut();
        if state.lists.contains_key(&key) {
            return;
        }
        state.uses += 1;
        state.bytes += SLOT_BYTES + list.memory_bytes();
        state.by_use.insert(state.uses, key.clone());
        state.lists.insert(key, (list, state.uses));
        while state.bytes > state.bytes_max
            && let Some((list, _)) = state.by_use.pop_first().and_then(|(_, oldest)| state.lists.remove(&oldest))
        {
            state.bytes -= SLOT_BYTES + list.memory_bytes();
        }
    }
}
