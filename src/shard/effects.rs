//! Executes the effects that the pure logic in `partition` returns.

use replication::{Effect, Effects};

use crate::message::ProduceError;
use crate::shard::{Shard, State};

impl Shard {
    /// Changes the shard's state, then executes the effects of the change.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State, &mut Effects) -> T) -> T {
        self.change(&mut self.state.borrow_mut(), change)
    }

    /// As [`Shard::update`], for callers that have borrowed the state already.
    pub(crate) fn change<T>(&self, state: &mut State, change: impl FnOnce(&mut State, &mut Effects) -> T) -> T {
        let mut effects = std::mem::take(&mut state.effects);
        let done = change(state, &mut effects);
        self.run_effects(state, &mut effects);
        state.effects = effects;
        done
    }

    /// Executes and clears `effects`, in order.
    fn run_effects(&self, state: &mut State, effects: &mut Effects) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Answer { ticket, outcome } => {
                    self.finish_part(state, ticket, outcome.map_err(ProduceError::from))
                }
                Effect::Wake(ticket) => {
                    if let Some(watch) = state.watches.get(ticket.0 as usize) {
                        watch.notify();
                    }
                }
                Effect::ProposeIsr(proposal) => {
                    self.proposals.add(*proposal);
                }
                Effect::ReportLost(replica) => {
                    let (name, broker) = (state.name_of(replica.partition), replica.replica.0);
                    tracing::error!(
                        "{name}: broker {broker} has lost acknowledged records, and cannot lead until it has fetched them again"
                    );
                    state.failures.on_lost(replica);
                    self.failing.notify();
                }
                Effect::Serve(id) => {
                    self.change(state, |state, effects| self.append_early(state, id, effects));
                    self.on_leaders_changed();
                }
                Effect::StepDown(step) => {
                    let (name, broker) = (state.name_of(step.partition), step.successor.0);
                    tracing::info!(
                        "{name}: broker {broker} has records that this broker lacks, and leads in its place"
                    );
                    state.failures.on_step_down(step);
                    self.failing.notify();
                }
            }
        }
    }
}
