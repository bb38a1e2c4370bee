//! Executes the effects that the pure logic of replication returns.

use std::cell::LazyCell;

use mesh::message::ProduceError;
use replication::{Effect, Effects};

use super::{Replicas, Table};

impl Replicas {
    /// Changes replicas, then executes the effects of the change.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Table, &mut Effects) -> T) -> T {
        let mut effects = self.effects.take();
        let done = change(&mut self.table_mut(), &mut effects);
        self.run_effects(&mut effects);
        self.effects.set(effects);
        done
    }

    /// Executes and clears `effects`, in order.
    fn run_effects(&self, effects: &mut Effects) {
        let now = LazyCell::new(|| self.cx.rt.now());
        // Wake-ups go first: a client that gets an acknowledgement may fetch the record at once, on another core.
        for effect in effects.iter() {
            if let Effect::Wake(ticket) = effect {
                self.offset_waiters.wake(*ticket);
            }
        }
        for effect in effects.drain(..) {
            match effect {
                Effect::Answer { ticket, outcome } => {
                    self.produces.pending.finish_part_at(*now, ticket, outcome.map_err(ProduceError::from))
                }
                Effect::Wake(_) => {}
                Effect::ProposeIsr(proposal) => self.proposals.push(*proposal),
                Effect::ReportLost(replica) => {
                    let name = self.cx.name_of(replica.partition);
                    let broker = replica.replica.0;
                    tracing::error!(
                        "{name}: broker {broker} has lost acknowledged records, and cannot lead until it has fetched them again"
                    );
                    self.failures.on_follower_lost_records(replica);
                }
                Effect::BeginServing(id) => {
                    self.append_early(id);
                    self.leaderships_changed.notify();
                }
                Effect::StepDown(step) => {
                    let name = self.cx.name_of(step.partition);
                    let broker = step.successor.0;
                    tracing::info!(
                        "{name}: broker {broker} has records that this broker lacks, and leads in its place"
                    );
                    self.failures.on_step_down(step);
                }
            }
        }
    }
}
