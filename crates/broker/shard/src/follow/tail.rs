//! Decides what becomes of the records that a follower gives up.
//!
//! *Invariants*: they are destroyed only if the leader has deleted their offsets, or if this replica has its own proof
//! that they were never committed. A clean election is no such proof: nothing shows that a disk was rolled back.
//! *Not here*: the truncation (`truncate`), and how long records stay set aside (the server).

use std::time::Duration;

use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId};
use replication::offsets::{LogEndOffset, LogStartOffset};
use storage::data_dir::aside::{self, Cause, Disposal};
use storage::destroy::DeleteReason;
use storage::log::CutTail;

use crate::follow::Followers;
use crate::replicas::{LocalReplica, Role};

/// How long a stopping shard waits for its followers to truncate their logs. The wait is short because their leaders
/// may be stopping too, and never answer.
const TRUNCATION_WAIT_AT_STOP: Duration = Duration::from_secs(2);

impl Followers {
    /// Call this for each change of a partition's metadata, also on its leader.
    pub(crate) fn note_handover(&self, id: PartitionId) {
        let (image, table) = (self.cx.image(), &mut *self.replicas.table_mut());
        let Some((partition, replica)) = image.partition(id).zip(table.get_mut(id)) else { return };
        let process = |broker: BrokerId| Some((broker, image.brokers().get(&broker)?.epoch));
        let in_sync = partition.isr.iter().copied().filter_map(process);
        replica.handovers.on_metadata(partition.leader_epoch, partition.leader.and_then(process), in_sync);
    }

    /// Waits, before the shard stops, until followers that used to lead have truncated the records that they could not
    /// replicate. The proof that those records were never committed is only in memory. After a restart, the broker
    /// would have to set them aside as possibly lost data, and alert the operator.
    pub(crate) async fn await_truncations(&self, deadline: Monotonic) {
        let mut backoff = limits::TRUNCATE_BACKOFF;
        // A leader that still sends records to its successor is about to become such a follower.
        let hands_over = |replica: &LocalReplica| matches!(&replica.role, Role::Leader(it) if it.successor.is_some());
        while self.cx.rt.now() < deadline && self.replicas.table().iter().any(hands_over) {
            self.cx.rt.sleep(backoff.pause()).await;
        }
        let deadline = deadline.min(self.cx.rt.now().after(TRUNCATION_WAIT_AT_STOP));
        while self.cx.rt.now() < deadline && self.replicas.table().iter().any(may_have_uncommitted_tail) {
            self.cx.rt.sleep(backoff.pause()).await;
        }
    }

    /// Whether, by the metadata, the leaders have inherited all that was committed up to a record of this leader epoch.
    fn is_inherited(&self, id: PartitionId, epoch: Option<LeaderEpoch>) -> bool {
        self.cx.image().partition(id).zip(epoch).is_some_and(|(partition, epoch)| partition.descends_from(epoch))
    }

    /// The high watermark alone does not show which records were acknowledged: a follower learns it late.
    pub(super) fn tail_of(&self, replica: &LocalReplica, to: LogEndOffset) -> CutTail {
        let is_known_committed = to.0 < replica.role.offsets().high_watermark().0;
        let epoch = replica.log.epochs().epoch_at(to.0);
        let is_proven = epoch.is_some_and(|epoch| replica.handovers.pass_on(epoch, replica.role.leader_epoch()));
        let cause = if is_known_committed || !self.is_inherited(replica.id, epoch) {
            Cause::Overruled
        } else if is_proven || self.cx.config.injected.destroy_divergent_tail.is_on() {
            return CutTail::Uncommitted;
        } else {
            Cause::Divergent
        };
        CutTail::SetAside(
            aside::home_of_tail(replica.log.dir(), replica.id.topic_id, cause, replica.dir.unique()),
            cause,
        )
    }

    /// What becomes of a log that is replaced by an empty one at `at`.
    pub(super) fn disposal_of(&self, replica: &LocalReplica, at: LogStartOffset) -> Disposal {
        let offsets = replica.log.offsets();
        let last_epoch = replica.log.epochs().epoch_at(offsets.log_end_offset - 1);
        if offsets.log_start_offset == offsets.log_end_offset {
            Disposal::Destroy(DeleteReason::LogStart)
        } else if !self.is_inherited(replica.id, last_epoch) {
            Disposal::SetAside(Cause::Overruled)
        } else if offsets.log_end_offset > at.0 {
            Disposal::SetAside(Cause::Stray)
        } else {
            Disposal::Destroy(DeleteReason::LogStart)
        }
    }
}

/// Whether a follower has yet to compare its last records with its new leader's, and may destroy those that differ.
fn may_have_uncommitted_tail(replica: &LocalReplica) -> bool {
    let Role::Follower(following) = &replica.role else { return false };
    let follower = &following.follower;
    let end_offset = follower.offsets().log_end().0;
    let is_proven = |epoch| replica.handovers.pass_on(epoch, follower.leader_epoch());
    following.stream.is_some()
        && !follower.is_following()
        && follower.offsets().high_watermark().0 < end_offset
        && replica.log.epochs().epoch_at(end_offset - 1).is_some_and(is_proven)
}
