//! A shard's LRU cache of the lists that it has read from the store.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::List;

/// Cheap to clone; every clone is the same cache. The default one keeps nothing.
#[derive(Clone, Default)]
pub struct ListCache {
    state: Rc<RefCell<State>>,
    /// This handle ignores the lists that had arrived by the use with this number.
    ignores_until: u64,
}

#[derive(Default)]
struct State {
    slots: BTreeMap<Rc<str>, Slot>,
    by_use: BTreeMap<u64, Rc<str>>,
    uses: u64,
    bytes: usize,
    bytes_max: usize,
}

struct Slot {
    list: Rc<List>,
    first_use: u64,
    last_use: u64,
}

/// The memory that a list is charged for its key, and for its entries in both maps.
const SLOT_BYTES: usize = 256;

impl ListCache {
    pub fn new(bytes_max: usize) -> ListCache {
        ListCache { state: Rc::new(RefCell::new(State { bytes_max, ..State::default() })), ignores_until: 0 }
    }

    /// The same cache, but it returns only lists that are read from now on.
    #[must_use]
    pub fn fresh(&self) -> ListCache {
        ListCache { state: self.state.clone(), ignores_until: self.state.borrow().uses }
    }

    pub fn bytes(&self) -> usize {
        self.state.borrow().bytes
    }

    pub(crate) fn get(&self, key: &str) -> Option<Rc<List>> {
        let State { slots, by_use, uses, .. } = &mut *self.state.borrow_mut();
        let slot = slots.get_mut(key).filter(|slot| slot.first_use > self.ignores_until)?;
        *uses += 1;
        let key = by_use.remove(&std::mem::replace(&mut slot.last_use, *uses))?;
        by_use.insert(*uses, key);
        Some(slot.list.clone())
    }

    pub(crate) fn insert(&self, key: Rc<str>, list: Rc<List>) {
        let state = &mut *self.state.borrow_mut();
        state.remove(&key);
        state.uses += 1;
        state.bytes += SLOT_BYTES + list.memory_bytes();
        state.by_use.insert(state.uses, key.clone());
        state.slots.insert(key, Slot { list, first_use: state.uses, last_use: state.uses });
        while state.bytes > state.bytes_max
            && let Some((_, oldest)) = state.by_use.pop_first()
        {
            state.remove(&oldest);
        }
    }
}

impl State {
    fn remove(&mut self, key: &str) {
        if let Some(slot) = self.slots.remove(key) {
            self.by_use.remove(&slot.last_use);
            self.bytes -= SLOT_BYTES + slot.list.memory_bytes();
        }
    }
}
