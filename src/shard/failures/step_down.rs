//! Asks the controller to replace leaders of this shard that have found a replica with records that they lack.
//!
//! *Invariants*: the request is repeated until the leadership has ended.
//! *Not here*: when a leader steps down (`partition::probation`), sending the request (`failures`).

use metadata::request::Request;
use model::StepDown;

use crate::limits;
use crate::shard::Shard;

impl Shard {
    /// Returns a request for the leaders that wait for their successors. The request's size is limited, so it may not
    /// include all of them.
    pub(super) fn step_downs_to_report(&self) -> Option<Request> {
        let state = &mut *self.state.borrow_mut();
        let image = &state.image;
        state.failures.stepping_down.retain(|step| {
            image.partition(step.partition).is_some_and(|partition| partition.leader_epoch == step.leader_epoch)
        });
        let epoch = image.brokers().get(&self.me)?.epoch;
        let steps = state.failures.stepping_down.iter();
        let partitions: Vec<StepDown> = steps.take(limits::FAILED_LOGS_PER_REPORT_MAX).copied().collect();
        (!partitions.is_empty()).then_some(metadata::request::StepDown { broker: self.me, epoch, partitions }.into())
    }
}
