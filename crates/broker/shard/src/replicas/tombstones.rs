//! Keeps a deleted key deleted on every replica of a compacted topic.
//!
//! *Invariants*: a replica removes a tombstone only after all replicas, in sync or not, have flushed it. A follower that
//! has lost records since, and so has old values without their tombstones, drops its log and copies the leader's anew.
//! *Why*: each replica compacts its own log. A replica that never gets a tombstone keeps the old value for ever, and
//! serves it when it leads.
//!
//! ```text
//! acks -> the leader takes the minimum -> TombstoneOffsets to the followers -> Log::on_replicated_everywhere
//! ```

use model::replication::{SessionRequest, TombstoneOffsets};
use model::{BrokerEpoch, BrokerId, PartitionId};
use smallvec::SmallVec;
use storage::log::{Log, Replicated};

use super::{Leading, LocalReplica, Role};

/// What a leader remembers for the tombstones of its log.
#[derive(Default)]
pub(crate) struct LeaderTombstones {
    /// The offsets that the followers were last sent.
    pub(crate) sent: TombstoneOffsets,
    /// The followers whose whole log comes from this leader.
    pub(super) begun_empty: SmallVec<(BrokerId, BrokerEpoch), 2>,
}

impl Leading {
    /// Checks a follower's session request for missed tombstones, and returns the request that the leader must answer.
    /// If the follower may have old values whose tombstones `log` does not have any more, the request is changed to
    /// claim a log that ends before the leader's begins, so that the follower copies the log anew.
    pub(crate) fn vet_session(
        &mut self,
        log: &Log,
        follower: (BrokerId, BrokerEpoch),
        request: SessionRequest,
    ) -> SessionRequest {
        let begun_empty = &mut self.tombstones.begun_empty;
        if request.last_epoch.is_none() && request.leader_epoch == self.leader.leader_epoch() {
            begun_empty.retain(|(broker, _)| *broker != follower.0);
            begun_empty.push(follower);
        }
        let may_miss_some = request.end_offset < log.tombstones_complete_from() && !begun_empty.contains(&follower);
        if may_miss_some { SessionRequest { end_offset: -1, ..request } } else { request }
    }
}

impl Role {
    /// The high watermark, and the offset up to which all replicas have flushed the log. A follower knows the latter
    /// only from its leader's last message.
    pub(crate) fn replicated(&self) -> Replicated {
        let high_watermark = self.offsets().high_watermark().0;
        let flushed_everywhere = match self {
            Role::Leader(leading) => {
                let status = leading.leader.replica_status();
                status
                    .follower_progress(high_watermark)
                    .map(|other| other.flushed_end.unwrap_or(0))
                    .min()
                    .unwrap_or(high_watermark)
            }
            Role::Follower(following) => following.everywhere_end,
        };
        Replicated { high_watermark, everywhere_end: flushed_everywhere.min(high_watermark) }
    }
}

impl LocalReplica {
    /// Lets later compactions remove the tombstones that all replicas have. A leader tells its followers.
    pub(crate) fn release_tombstones(&mut self, id: PartitionId) {
        let Replicated { everywhere_end, .. } = self.role.replicated();
        self.log.on_replicated_everywhere(everywhere_end);
        let offsets = TombstoneOffsets { everywhere_end, complete_from: self.log.tombstones_complete_from() };
        if let Role::Leader(leading) = &mut self.role
            && std::mem::replace(&mut leading.tombstones.sent, offsets) != offsets
        {
            leading.streams.iter().for_each(|stream| stream.queue_tombstones(id, offsets));
        }
    }

    /// Applies the tombstone offsets that the leader has sent, if `session` is this follower's current session.
    pub(crate) fn on_tombstone_offsets(&mut self, session: u32, offsets: TombstoneOffsets) {
        if let Role::Follower(following) = &mut self.role
            && following.follower.ack().is_some_and(|ack| ack.session == session)
        {
            following.everywhere_end = offsets.everywhere_end;
            self.log.inherit_missing_tombstones(offsets.complete_from);
        }
    }
}
