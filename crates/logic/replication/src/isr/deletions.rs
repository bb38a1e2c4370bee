//! Decides when a deletion of records (DeleteRecords) may be confirmed to its client.
//!
//! *Invariants*: every replica that may be elected has applied every confirmed deletion. So a deletion waits for the
//! ISR, and a replica joins the ISR only with all of them. A new leader takes its whole log start for confirmed.
//! *Why* joining does not need the current log start: retention may raise that faster than a follower reports it.

use model::BrokerId;

use super::Isr;
use crate::replica::{Replica, ReplicationSession};

impl Isr {
    /// A replica has durably deleted the records below `offset`. Returns whether `session` is its newest one.
    pub(crate) fn on_log_start(&mut self, broker: BrokerId, session: ReplicationSession, offset: i64) -> bool {
        let replica = self.in_session(broker, session);
        replica.map(|replica| replica.log_start = replica.log_start.max(offset)).is_some()
    }

    /// Whether no clean election can bring back the records below `offset`. If so, that holds from now on.
    pub(crate) fn confirm_deletion(&mut self, offset: i64) -> bool {
        // Without this, a series of deletions could stay ahead of a replica, and keep it out of the ISR.
        let is_joining = |replica: &Replica| {
            replica.is_caught_up && !replica.mode.is_asynchronous() && replica.flushed_end >= Some(offset)
        };
        let is_awaited = |it: &&Replica| it.is_member || it.may_be_member || it.is_eligible() && is_joining(it);
        // While too few replicas are in sync, those that have left stay eligible to lead.
        let is_final = offset == 0
            || self.meets_min(|replica| replica.is_member)
                && self.others.iter().filter(is_awaited).all(|replica| replica.log_start >= offset);
        if is_final {
            self.deleted_end = self.deleted_end.max(offset);
        }
        is_final
    }
}
