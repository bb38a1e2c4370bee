//! The budgets for what clients store, partitions and groups, and the log lines about refusals.
//!
//! *Invariants*: at most one line a minute for each budget.
//! *Not here*: the refusals themselves (the controller for partitions, the crate `groups` for groups).

use std::fmt::Display;

use limits::StoredMemory;
use runtime::{LogLimit, Rt};

pub struct Budgets {
    rt: Rt,
    pub(super) memory: StoredMemory,
    lines: LogLimit,
}

impl Budgets {
    pub(super) fn new(rt: Rt, memory: StoredMemory) -> Budgets {
        Budgets { rt, memory, lines: LogLimit::new(1, limits::OVER_BUDGET_LOGGED) }
    }

    /// A request was refused because of the budget or limit with this name.
    pub fn on_refused(&self, budget: &'static str, what: impl Display) {
        if self.lines.admit_about(budget, self.rt.now()).is_some() {
            tracing::warn!("{what}");
        }
    }
}
