//! Connects the balancer to raft: its plans come in, its moves are proposed.
//!
//! *Which core*: metadata.
//! *Invariants*: a plan is used only in the term in which it was asked for. If raft does not accept a proposal, the
//! next plan repeats it.

use metadata::controller::balancer::{Plan, Situation};
use model::Monotonic;

use super::Machine;

impl Machine {
    /// If this node is the controller and a plan is due: the term, and what the planner needs.
    pub(in crate::node) fn situation(&mut self, now: Monotonic) -> Option<(u64, Situation)> {
        self.watch_leadership();
        let term = self.controller_term?;
        self.sync_controller_state(now).ok()?;
        let (rules, state) = (self.rules(), &mut self.controller_state);
        Some((term, state.balancer.situation(&self.proposed, &rules, &self.standings, now)?))
    }

    pub(in crate::node) fn on_plan(&mut self, term: u64, plan: Plan, now: Monotonic) {
        self.watch_leadership();
        if self.controller_term == Some(term) && self.sync_controller_state(now).is_ok() {
            self.controller_state.balancer.on_plan(plan);
        }
    }

    pub(super) fn begin_planned_moves(&mut self, now: Monotonic) {
        let (rules, state) = (self.rules(), &mut self.controller_state);
        let moves = state.balancer.begin_moves(&self.proposed, &rules, &self.standings, now);
        let _ = self.propose_all(&moves);
    }
}
