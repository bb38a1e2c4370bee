//! Lets the next leader decide the produces that wait when a leadership ends.
//!
//! *Invariants*: such a produce is acknowledged only if the next leader has committed its batch.
//! *Why*: an error makes the client send the batch again, and a producer without idempotence would store it twice.
//! *Not here*: the call between the two leaders (`calls::succession`), the next leader's wait for the last batches
//! (`assign`).

use std::time::Duration;

use mesh::message::AwaitInherited;
use model::PartitionId;
use replication::offsets::LogStartOffset;
use replication::produce_waiters::Waiter;
use replication::{AckError, Leader};
use runtime::Backoff;

use super::{Produces, ReplicationWaitPurpose};
use crate::replicas::Replicas;

/// The next leader answers within this time, if only to be asked again.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::from_millis(1, 20);

/// The produces of a leadership that has ended.
pub(crate) struct Undecided {
    pub(crate) question: AwaitInherited,
    log_start: LogStartOffset,
    waiters: Vec<Waiter>,
}

impl Produces {
    /// Takes the producers' waiters from a leader that is about to resign, because the metadata names another.
    pub(crate) fn leave_to_successor(&self, partition: PartitionId, leader: &mut Leader) {
        if self.cx.config.injected.refuse_at_handover.is_on() {
            return;
        }
        let waiters = leader.take_waiters(|waiter| self.pending.is_of_producer(waiter.ticket));
        let Some(end_offset) = waiters.iter().map(|waiter| waiter.end_offset).max() else { return };
        let question = AwaitInherited { partition, leader_epoch: leader.leader_epoch(), end_offset };
        self.undecided.push(Undecided { question, log_start: leader.client_start(), waiters });
    }
}

impl Replicas {
    /// Acknowledges the produces below `committed_end`, and refuses the others.
    pub(crate) fn decide(&self, Undecided { log_start, waiters, .. }: Undecided, committed_end: Option<i64>) {
        let answer = |waiter: &Waiter| match Some(waiter.end_offset) <= committed_end {
            true => waiter.acknowledge(log_start),
            false => waiter.refuse(AckError::NotLeader),
        };
        self.update(|_, effects| effects.extend(waiters.iter().map(answer)));
    }

    /// Answers a former leader. This shard may not know yet that it is the next one.
    pub(crate) async fn await_inherited(&self, question: AwaitInherited) -> Option<i64> {
        let AwaitInherited { partition: id, leader_epoch: former, end_offset } = question;
        let (deadline, mut backoff) = (self.cx.rt.now().after(SUCCESSOR_WAIT), BACKOFF);
        let is_leading = || self.table().get(id).is_some_and(|it| it.role.serves() && it.role.leader_epoch() > former);
        while !is_leading() {
            let leads_elsewhere =
                |it: &metadata::image::Partition| it.leader_epoch > former && it.leader != Some(self.cx.me);
            if self.cx.rt.now() >= deadline || self.cx.image().partition(id).is_some_and(leads_elsewhere) {
                return None;
            }
            self.cx.rt.sleep(backoff.pause()).await;
        }
        let (leader_epoch, inherited_end) = {
            let table = self.table();
            let replica = table.get(id)?;
            let epochs = replica.log.epochs();
            let end = epochs.end_offset_for(former, replica.log.offsets().log_end_offset)?.1.min(end_offset);
            // Two logs with a record of the same epoch at one offset are the same up to there.
            if epochs.epoch_at(end - 1) != Some(former) {
                return Some(0);
            }
            (replica.role.leader_epoch(), end)
        };
        let purpose = ReplicationWaitPurpose::ShowEarlierWrites;
        self.until_replicated_by(deadline, id, leader_epoch, inherited_end, purpose).await.ok().map(|()| inherited_end)
    }
}
