//! The budgets for what clients store, partitions and groups: shows them to operators, and logs refusals.
//!
//! *Invariants*: at most one line a minute for each budget.
//! *Not here*: the refusals themselves (the controller for partitions, the crate `groups` for groups).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;

use model::Monotonic;

use crate::limits::{self, StoredMemory};
use crate::shard::Shard;

pub(crate) struct Budgets {
    pub(super) memory: StoredMemory,
    /// When the next line about each budget may be logged.
    quiet_until: RefCell<BTreeMap<&'static str, Monotonic>>,
}

impl Budgets {
    pub(super) fn new(memory: StoredMemory) -> Budgets {
        Budgets { memory, quiet_until: RefCell::default() }
    }
}

impl Shard {
    /// A request was refused because of the budget that has this name in the metrics.
    pub(crate) fn on_over_budget(&self, budget: &'static str, what: impl Display) {
        let (now, quiet_until) = (self.rt.now(), &mut *self.budgets.quiet_until.borrow_mut());
        if quiet_until.get(budget).is_none_or(|until| *until <= now) {
            quiet_until.insert(budget, now.after(limits::OVER_BUDGET_LOGGED));
            tracing::warn!("{what}");
        }
    }

    pub(super) fn show_budgets(&self) {
        let replicas = self.state.borrow().partitions.len();
        self.metrics.set_partition_memory(replicas * metadata::limits::REPLICA_BYTES, self.budgets.memory.partitions);
        self.metrics.set_group_memory(self.coordinators.allowance());
    }
}
