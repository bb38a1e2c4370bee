//! Keeps a group from skipping the records that it has got between a reset and the leader's learning of it.
//!
//! Only a group without members can be reset or deleted, but a client that unsubscribes keeps its session. When it
//! subscribes again, the outdated share-partition serves it until a write is fenced or a periodic load shows the
//! reset. None of those records is confirmed. If the new start is undecided, `latest` would by then lie beyond
//! them.
//!
//! *Invariants*: the start is then at most where the log ended when the old state epoch was last known to be valid.

use std::rc::Rc;

use mesh::message::ShareError;

use super::Queues;
use super::share::SharePartition;

/// The end of a share group's delivered records and the end of the readable log, noted just before a call to the
/// coordinator. If the call shows that the group has not been reset, then any later reset has happened after the log
/// reached these offsets.
#[derive(Clone, Copy, Default)]
pub(super) struct EndOffsets {
    pub(super) delivered_end_offset: i64,
    pub(super) readable_end_offset: i64,
}

impl Queues {
    pub(super) fn end_offsets(&self, share: &SharePartition) -> Result<EndOffsets, ShareError> {
        let state = share.state.borrow();
        let replica = self.replicas.led(share.partition, None)?;
        let readable_end_offset = replica.readable_end(state.isolation());
        Ok(EndOffsets {
            delivered_end_offset: state.queue.as_ref().map_or(0, |it| it.end_offset()),
            readable_end_offset,
        })
    }

    /// Ends a share-partition whose group has been reset or deleted. If it has delivered new records since the last
    /// check for a reset, a new share-partition is created at once, and stores a start offset that does not skip those
    /// records. That cannot be left to the next fetch, because the consumer may never fetch again.
    pub(super) fn on_fenced(self: &Rc<Self>, share: &Rc<SharePartition>) {
        let ends_before_reset_check = share.ends_before_reset_check.get();
        let is_listed = self
            .find_share_partition(&share.group_id, share.partition)
            .ok()
            .flatten()
            .is_some_and(|it| Rc::ptr_eq(&it, share));
        let has_delivered = self
            .end_offsets(share)
            .is_ok_and(|now| now.delivered_end_offset > ends_before_reset_check.delivered_end_offset);
        self.end_share_partition(share, ShareError::Fenced);
        if is_listed
            && has_delivered
            && let Ok(successor) = self.create(&share.group_id, share.partition)
        {
            successor.state.borrow_mut().start_max = Some(ends_before_reset_check.readable_end_offset);
            successor.joined.notify();
        }
    }
}
