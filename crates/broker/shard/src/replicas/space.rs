//! Handles a disk that is at its usage limit: leaders refuse producers or delete old segments, and followers ask their
//! leaders to.
//!
//! *Invariants*: only a leader raises a log start, never above its high watermark, and only if the topic's
//! `cleanup.policy` contains `delete`. The topic of committed offsets is neither refused nor deleted from. Only a replica
//! that is in sync, and not being added, has records deleted: both its broker and the leader check that. A tiered
//! partition gives up only what is uploaded: a higher start would delete its whole history.
//! *Not here*: when a disk is at its limit, and which segments are the oldest of all shards (the metadata core).
//! *Why* an in-sync follower has its leader refuse, and does not leave the ISR: the disks of a cluster usually fill
//! alike, so its partitions would lose their redundancy and then refuse all the same.

use std::rc::Rc;
use std::time::Duration;

use cluster::peer::replica::Remedy;
use metadata::controller::has_coordinators;
use metadata::image::Partition;
use model::{BrokerId, PartitionId};
use replication::Effects;
use replication::offsets::LogStartOffset;
use runtime::LogLimit;
use storage::log::OldSegment;

use super::{LocalReplica, Replicas, Role};
use crate::context::Context;

/// How long a leader refuses producers after a follower with a full disk has last asked it to. The follower repeats its
/// request several times within this time.
const REFUSAL_LASTS: Duration = limits::DISK_CHECK_INTERVAL.saturating_mul(4);
/// The minimum time between two warnings about a follower's full disk.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Applies the remedies for a disk at its usage limit to the replicas of a shard.
pub(crate) struct FullDiskRemedies {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    /// Limits how often a follower's full disk is logged.
    warnings: LogLimit,
}

impl FullDiskRemedies {
    pub(crate) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> FullDiskRemedies {
        FullDiskRemedies { cx, replicas, warnings: LogLimit::new(1, WARNING_INTERVAL) }
    }

    /// Whether the partition holds the state of groups or transactions. Such a partition takes writes even while the
    /// disk is at its limit.
    fn holds_coordinator_state(&self, id: PartitionId) -> bool {
        self.cx.view.borrow_image().topic(id.topic_id).is_some_and(|topic| has_coordinators(&topic.name))
    }

    /// Whether old records of the partition may be deleted to free space.
    fn may_delete(&self, id: PartitionId) -> bool {
        self.cx.view.topic_config(id.topic_id).is_some_and(|config| config.is_deleted && config.tiering.is_none())
            && !self.holds_coordinator_state(id)
    }

    /// Whether the broker's replica is in sync, and is not just being added by a reassignment. Only for such a replica
    /// may the partition delete records to free a full disk. Any other replica with a full disk must stop copying
    /// instead.
    fn is_needed(&self, id: PartitionId, broker: BrokerId) -> bool {
        let is_needed = |it: &Partition| it.isr.contains(&broker) && !it.adding.contains(&broker);
        self.cx.view.borrow_image().partition(id).is_some_and(is_needed)
    }

    /// Whether a follower may stop copying while its disk is at its limit, because no producer waits for it.
    pub(crate) fn may_pause(&self, id: PartitionId) -> bool {
        let is_in_sync = self.cx.view.borrow_image().partition(id).is_some_and(|it| it.isr.contains(&self.cx.me));
        !is_in_sync && !self.holds_coordinator_state(id)
    }

    /// Asks the leaders of the followers whose disks are at their limits to refuse producers.
    pub(crate) fn ask_leaders_to_refuse(&self) {
        for replica in self.replicas.table().iter().filter(|replica| replica.dir.is_at_limit()) {
            if let Role::Follower(following) = &replica.role {
                following.stream.iter().for_each(|stream| stream.queue_full(replica.id, Remedy::Refuse));
            }
        }
    }

    /// The oldest segments that [`Self::make_room`] can have deleted, up to `bytes`. Returns `None` if the log's
    /// maintenance must run first.
    pub(crate) fn deletable_segments(&self, id: PartitionId, bytes: u64) -> Option<Vec<OldSegment>> {
        let table = &mut *self.replicas.table_mut();
        let reaches_leader = |replica: &&mut LocalReplica| match &replica.role {
            Role::Leader(leading) => leading.leader.serves(),
            Role::Follower(following) => following.stream.as_ref().is_some_and(|stream| stream.is_connected()),
        };
        let Some(replica) = table.get_mut(id).filter(reaches_leader) else { return Some(Vec::new()) };
        let high_watermark = replica.role.offsets().high_watermark().0;
        if let Some(tier) = replica.tier.as_ref().filter(|_| replica.log.config().is_tiered) {
            let end_offset = if tier.holds_local_records() { tier.local_start_offset } else { tier.end_offset };
            let uploaded = replica.log.oldest_segments(high_watermark.min(end_offset), bytes)?;
            return Some(uploaded.into_iter().map(|segment| OldSegment { newest_ms: None, ..segment }).collect());
        }
        match self.may_delete(id) && self.is_needed(id, self.cx.me) {
            true => replica.log.oldest_segments(high_watermark, bytes),
            false => Some(Vec::new()),
        }
    }

    /// Frees space on this broker by dropping a log's segments up to `last`. A follower asks its leader to drop them.
    pub(crate) fn make_room(&self, id: PartitionId, last: OldSegment) {
        self.replicas.update(|table, effects| {
            let Some(replica) = table.get_mut(id) else { return };
            let remedy = match last.newest_ms {
                Some(_) => Remedy::DeleteBelow(last.end_offset),
                None if replica.tier.is_some() => Remedy::EvictBelow(last.end_offset),
                None => return,
            };
            match &replica.role {
                Role::Leader(_) => self.on_full_replica(replica, self.cx.me, remedy, effects),
                Role::Follower(following) => following.stream.iter().for_each(|stream| stream.queue_full(id, remedy)),
            }
        });
    }

    fn delete_as_leader(&self, replica: &mut LocalReplica, offset: i64, effects: &mut Effects) {
        let offsets = *replica.role.offsets();
        let to = offset.min(offsets.high_watermark().0);
        if to > offsets.log_start().0 && replica.role.serves() && self.may_delete(replica.id) {
            replica.log.trim_for_space(to);
            replica.role.on_trimmed(replica.id, LogStartOffset(to), effects);
            replica.update_metrics();
            replica.dir.recovery.on_moved();
        }
    }

    /// Has a leader apply the `remedy` that the replica on `broker` has asked for, because that replica's disk is at
    /// its limit.
    pub(crate) fn on_full_replica(
        &self,
        replica: &mut LocalReplica,
        broker: BrokerId,
        remedy: Remedy,
        effects: &mut Effects,
    ) {
        let now = self.cx.rt.now();
        let Role::Leader(leading) = &mut replica.role else { return };
        match remedy {
            Remedy::Refuse if leading.leader.replica_status().waits_for(broker) => {
                leading.follower_full_until = now.after(REFUSAL_LASTS)
            }
            Remedy::DeleteBelow(offset) if self.is_needed(replica.id, broker) => {
                return self.delete_as_leader(replica, offset, effects);
            }
            Remedy::EvictBelow(offset) if offset > leading.tiering.evict_below => {
                leading.tiering.evict_below = offset;
                return self.replicas.remote.needs_space.notify();
            }
            Remedy::Refuse | Remedy::DeleteBelow(_) | Remedy::EvictBelow(_) => return,
        }
        if self.warnings.admit(now).is_some() {
            tracing::warn!(
                "a disk of broker {} is at its limit: partitions with an in-sync replica there refuse producers",
                broker.0
            );
        }
    }
}
