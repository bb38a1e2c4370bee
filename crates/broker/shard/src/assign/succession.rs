//! Passes a leadership from one running broker to another, so that no record is lost or repeated.
//!
//! The two learn of the election at different times. The next leader therefore follows its predecessor until that has
//! resigned, and the predecessor resigns once the next leader has all its batches, also those with acks=1. It then asks
//! about the produces that still wait (`replicas::produce::succession`).
//!
//! *Why* these waits are safe: they are the same as metadata that arrives later.

use std::time::Duration;

use metadata::image::{Image, Partition};
use model::{Monotonic, PartitionId};
use replication::{AckError, Effects};
use runtime::Backoff;

use super::{Assigner, ROLE_CHANGES_MAX};
use crate::replicas::Role;

/// An idle predecessor that takes longer may not get the metadata at all, because its disk or its network fails.
const PREDECESSOR_WAIT: Duration = Duration::from_millis(250);
/// A stream that has delivered batches may pause for this long, for one flush of a busy disk.
const STREAM_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The successor ends the wait by leading. This limit is for a link that fails.
const SUCCESSOR_SILENCE_MAX: Duration = Duration::from_secs(3);
/// The shard applies no other metadata meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(1, 5);

impl Assigner {
    /// Ends a role, because the partition has a new leader epoch.
    pub(super) fn resign(&self, id: PartitionId, role: &mut Role, effects: &mut Effects) {
        role.leader_mut().into_iter().for_each(|leader| self.replicas.produces.leave_to_successor(id, leader));
        role.resign(id, AckError::NotLeader, effects);
    }

    /// If this replica must keep its role for the other party of a handover, until when.
    pub(super) fn handover_deadline(&self, id: PartitionId, begun: Monotonic) -> Option<Monotonic> {
        let (image, mut table) = (self.cx.view.borrow_image(), self.replicas.table_mut());
        let (partition, replica) = (image.partition(id)?, table.get_mut(id)?);
        let (next, log_end) = (partition.leader?, replica.log.offsets().log_end_offset);
        let deadline = match &mut replica.role {
            Role::Follower(following) if next == self.cx.me && following.follower.is_following() => {
                let stream = following.stream.as_ref()?;
                image.brokers().get(&stream.key.leader).filter(|predecessor| !predecessor.fenced)?;
                let pause_end = stream.delivered_at.get().map(|at| at.after(STREAM_PAUSE_MAX));
                begun.after(PREDECESSOR_WAIT).max(pause_end.unwrap_or(begun))
            }
            Role::Leader(leading) if next != self.cx.me && self.is_replaced_as_planned(&image, partition) => {
                let (known_end, since) = leading.successor.get_or_insert((i64::MIN, begun));
                let status = leading.leader.replica_status();
                let successor = status.follower_progress(log_end).find(|follower| follower.broker == next);
                let flushed_end = successor?.flushed_end.filter(|end| *end < log_end)?;
                if std::mem::replace(known_end, flushed_end) != flushed_end {
                    *since = self.cx.rt.now();
                }
                since.after(SUCCESSOR_SILENCE_MAX)
            }
            Role::Follower(_) | Role::Leader(_) => return None,
        };
        Some(deadline.min(begun.after(WAIT_MAX)))
    }

    /// A leader that has failed may have been replaced long ago, and must stop serving at once.
    fn is_replaced_as_planned(&self, image: &Image, partition: &Partition) -> bool {
        let me = self.cx.me;
        let is_sound = partition.isr.contains(&me) || !partition.replicas.contains(&me);
        image.brokers().get(&me).is_some_and(|broker| broker.leaving.is_some() || is_sound && !broker.fenced)
            && !self.cx.config.injected.refuse_at_handover.is_on()
    }

    /// Gives each of these replicas its new role once its handover has ended, or makes no progress.
    pub(super) async fn finish_handovers(&self, mut ids: Vec<PartitionId>, begun: Monotonic) {
        let mut backoff = BACKOFF;
        while !ids.is_empty() {
            self.cx.rt.sleep(backoff.pause()).await;
            let has_ended = |id: &mut _| self.handover_deadline(*id, begun).is_none_or(|it| self.cx.rt.now() >= it);
            let ended = Vec::from_iter(ids.extract_if(.., has_ended));
            if !ended.is_empty() {
                self.assign_all(ended, ROLE_CHANGES_MAX).await;
            }
        }
    }
}
