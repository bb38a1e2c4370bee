//! Appends the batches that this broker builds itself, those of coordinators and markers, and waits for their replicas.

use std::ops::Range;
use std::time::Duration;

use mesh::Caller;
use mesh::message::{ProduceError, ShardProduce};
use model::{LeaderEpoch, Monotonic, PartitionId};
use records::batch;
use replication::Acks;
use replication::produce_waiters::Waiter;

use super::FLUSH_WAIT;
use crate::replicas::Replicas;

/// Why a task waits for the high watermark to reach an offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplicationWaitPurpose {
    /// To acknowledge a write whose client then sends its next one, as a producer does. The next flush cycle waits
    /// briefly for such writes.
    AckWriteInSeries,
    /// To acknowledge a write after which no other is expected.
    AckSingleWrite,
    /// To send a response that reveals earlier writes, which must be replicated first. This wait ends at its deadline
    /// even if only the broker's own disk is slow.
    ShowEarlierWrites,
}

impl Replicas {
    /// Appends a batch that this broker has built, and returns its offsets. Fails unless this shard leads the partition
    /// in `leader_epoch`. A disk at its usage limit does not prevent the append.
    pub(crate) fn append_own(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        batch: &[u8],
    ) -> Result<Range<i64>, ProduceError> {
        let header = batch::validate(batch).expect("it was built just now");
        let table = &mut *self.table_mut();
        let now = self.cx.rt.now();
        let replica = table.get_mut(id).filter(|it| it.role.leader_epoch() == leader_epoch);
        let replica = replica.ok_or_else(|| self.produces.not_led(id))?;
        self.produces.admit(replica, Acks::All, now)?;
        self.produces.write(replica, batch, &header, now, self.cx.wall_ms())
    }

    /// Waits until the high watermark has reached `end_offset`, for at most `offsets.commit.timeout.ms` unless the
    /// broker's own disk is slow.
    pub(crate) fn until_replicated(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        end_offset: i64,
        purpose: ReplicationWaitPurpose,
    ) -> impl Future<Output = Result<(), ProduceError>> + use<> {
        let deadline = self.cx.rt.now().after(Duration::from_millis(self.cx.config.broker.offsets_commit_timeout_ms));
        self.until_replicated_by(deadline, id, leader_epoch, end_offset, purpose)
    }

    /// As [`Replicas::until_replicated`], with the caller's own deadline.
    pub(super) fn until_replicated_by(
        &self,
        deadline: Monotonic,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        end_offset: i64,
        purpose: ReplicationWaitPurpose,
    ) -> impl Future<Output = Result<(), ProduceError>> + use<> {
        let now = self.cx.rt.now();
        let (caller, reply) = Caller::here::<ShardProduce>();
        let flush_patience =
            if purpose == ReplicationWaitPurpose::ShowEarlierWrites { Duration::ZERO } else { FLUSH_WAIT };
        let expects_next_batch = purpose == ReplicationWaitPurpose::AckWriteInSeries;
        let ticket = self.produces.pending.insert_replication_wait(caller, now, expects_next_batch);
        self.update(|table, effects| {
            let replica = table.get_mut(id).filter(|it| it.role.leader_epoch() == leader_epoch);
            let Some((dir, Some(leader))) = replica.map(|it| (it.dir.clone(), it.role.leader_mut())) else {
                return self.produces.pending.finish_part(ticket, Err(ProduceError::NotLeader));
            };
            let base_offset = end_offset - 1;
            let log_append_time_ms = None;
            let waiter = Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_patience };
            leader.on_waiter(Acks::All, waiter, effects);
            if expects_next_batch {
                dir.cycles.on_produce();
            }
        });
        self.leader_timer_wake_up.notify();
        // The reply is dropped only when the shard stops.
        async move {
            reply.await.ok().and_then(|mut outcomes| outcomes.pop()).unwrap_or(Err(ProduceError::NotLeader)).map(drop)
        }
    }
}
