//! Appends the batches that this broker builds itself, those of coordinators and markers, and waits for their replicas.

use std::ops::Range;
use std::time::Duration;

use mesh::Caller;
use mesh::message::{ProduceError, ShardProduce};
use model::{LeaderEpoch, Monotonic, PartitionId};
use records::batch;
use replication::produce_waiters::Waiter;
use replication::{Acks, ProduceTicket};
use smallvec::smallvec;

use super::{FLUSH_WAIT, PART_BITS, PendingProduce};
use crate::replicas::Replicas;

/// What waits for the high watermark.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// A batch whose client then sends its next one, as a producer does. Flush cycles count on that.
    Produced,
    Written,
    /// A response that shows what was written earlier. It does not wait out a slow disk.
    Shown,
}

impl Replicas {
    /// Appends a batch if this shard leads the partition in `leader_epoch`, also if the disk is at its limit. Returns its
    /// offsets.
    pub(crate) fn append_own(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        batch: &[u8],
    ) -> Result<Range<i64>, ProduceError> {
        let header = batch::validate(batch).expect("it was built just now");
        let (table, now) = (&mut *self.table_mut(), self.cx.rt.now());
        let replica = table.get_mut(id).filter(|it| it.role.leader_epoch() == leader_epoch);
        let replica = replica.ok_or_else(|| self.not_led(id))?;
        self.admit(replica, Acks::All, now)?;
        self.write(replica, batch, &header, now, self.cx.rt.wall_ms())
    }

    /// Waits until the high watermark has reached `end_offset`, for as long as a commit of offsets may take.
    pub(crate) fn until_replicated(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        end_offset: i64,
        awaited: Awaited,
    ) -> impl Future<Output = Result<(), ProduceError>> + use<> {
        let deadline = self.cx.rt.now().after(Duration::from_millis(self.cx.config.broker.offsets_commit_timeout_ms));
        self.until_replicated_by(deadline, (id, leader_epoch), end_offset, awaited)
    }

    pub(super) fn until_replicated_by(
        &self,
        deadline: Monotonic,
        (id, leader_epoch): (PartitionId, LeaderEpoch),
        end_offset: i64,
        awaited: Awaited,
    ) -> impl Future<Output = Result<(), ProduceError>> + use<> {
        let (now, (caller, reply)) = (self.cx.rt.now(), Caller::here::<ShardProduce>());
        let flush_deadline = if awaited == Awaited::Shown { deadline } else { now.after(FLUSH_WAIT).max(deadline) };
        let is_produce = awaited == Awaited::Produced;
        let pending = PendingProduce {
            open: 1,
            outcomes: smallvec![None],
            caller,
            received: now,
            appended: Some(now),
            is_produce,
            is_followed: is_produce,
        };
        let ticket = ProduceTicket((self.produces.borrow_mut().insert(pending) << PART_BITS) as u64);
        self.update(|table, effects| {
            let replica = table.get_mut(id).filter(|it| it.role.leader_epoch() == leader_epoch);
            let Some((dir, Some(leader))) = replica.map(|it| (it.dir.clone(), it.role.leader_mut())) else {
                return self.finish_part(ticket, Err(ProduceError::NotLeader));
            };
            let (base_offset, log_append_time_ms) = (end_offset - 1, None);
            let waiter = Waiter { ticket, base_offset, end_offset, log_append_time_ms, deadline, flush_deadline };
            leader.on_waiter(Acks::All, waiter, effects);
            if is_produce {
                dir.cycles.on_produce();
            }
        });
        self.wake_timer();
        // Without a reply, the shard is stopping.
        async move {
            reply.await.ok().and_then(|mut outcomes| outcomes.pop()).unwrap_or(Err(ProduceError::NotLeader)).map(drop)
        }
    }
}
