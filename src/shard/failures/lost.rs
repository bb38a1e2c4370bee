//! Reports followers that have lost acknowledged records, so that the controller does not elect them.
//!
//! *Invariants*: a follower is reported until the metadata shows the loss, or until it has the records again.
//! *Not here*: sending the report (`failures`), the consequences of a loss (the controller decides).

use metadata::request::{ReportLostReplicas, Request};
use model::LostReplica;

use crate::limits;
use crate::shard::{Shard, State};

impl Shard {
    /// Returns a report of followers that could be elected although they lack records. The report's size is limited, so
    /// it may not include all of them.
    pub(super) fn lost_to_report(&self) -> Option<Request> {
        let state = &mut *self.state.borrow_mut();
        let mut lost = std::mem::take(&mut state.failures.lost);
        lost.retain(|replica| state.could_lead_without_records(replica));
        state.failures.lost = lost;
        let epoch = state.image.brokers().get(&self.me)?.epoch;
        let lost = state.failures.lost.iter();
        let replicas: Vec<LostReplica> = lost.take(limits::FAILED_LOGS_PER_REPORT_MAX).copied().collect();
        (!replicas.is_empty()).then_some(ReportLostReplicas { broker: self.me, epoch, replicas }.into())
    }
}

impl State {
    fn could_lead_without_records(&self, lost: &LostReplica) -> bool {
        let Some(partition) = self.image.partition(lost.partition) else { return false };
        let leader = self.partitions.get(&lost.partition).and_then(|replica| replica.role.leader());
        let Some(leader) = leader.filter(|leader| leader.leader_epoch() == lost.leader_epoch) else { return false };
        let flushed_end = leader.replica_status().flushed_end(lost.replica);
        let has_all = flushed_end.is_some_and(|end| end >= leader.offsets().high_watermark().0);
        !has_all && (partition.isr.contains(&lost.replica) || partition.elr.contains(&lost.replica))
    }
}
