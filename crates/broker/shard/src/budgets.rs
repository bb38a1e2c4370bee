//! The budgets for what clients store, partitions and groups, and the log lines about refusals.
//!
//! *Invariants*: at most one line a minute for each budget.
//! *Not here*: the refusals themselves (the controller for partitions, the crate `groups` for groups).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;

use limits::StoredMemory;
use model::Monotonic;
use runtime::Rt;

pub struct Budgets {
    rt: Rt,
    pub(super) memory: StoredMemory,
    /// When the next line about each budget may be logged.
    quiet_until: RefCell<BTreeMap<&'static str, Monotonic>>,
}

impl Budgets {
    pub(super) fn new(rt: Rt, memory: StoredMemory) -> Budgets {
        Budgets { rt, memory, quiet_until: RefCell::default() }
    }

    /// A request was refused because of the budget or limit with this name.
    pub fn on_refused(&self, budget: &'static str, what: impl Display) {
        let (now, quiet_until) = (self.rt.now(), &mut *self.quiet_until.borrow_mut());
        if quiet_until.get(budget).is_none_or(|until| *until <= now) {
            quiet_until.insert(budget, now.after(limits::OVER_BUDGET_LOGGED));
            tracing::warn!("{what}");
        }
    }
}
