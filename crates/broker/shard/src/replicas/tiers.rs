//! Applies and commits the tier of a replica: the metadata that says where a tiered partition begins, in the store and
//! on the local disk.
//!
//! *Invariants*: a leader trims its log only to a local start that is committed.
//! *Not here*: the store (`remote`), and what a leader wants to change (`tiering`).

use std::cell::RefMut;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::controller::TierCommit;
use metadata::image::{GcHorizon, Tier};
use metadata::request::CommitTiers;
use model::epochs::EpochCache;
use model::{LeaderEpoch, PartitionId};
use replication::Effects;
use replication::offsets::LogStartOffset;
use runtime::local;
use storage::log::{Log, Obstacle};
use tier::TierError;

use super::{LeaderTiering, LocalReplica, Missing, Replicas, Role};

const COMMITS_PER_REQUEST: usize = 500;
/// How often a change of a tier is tried. The controller refuses a commit if another one of the same leader has come first.
const ATTEMPTS: usize = 5;
const METADATA_WAIT: Duration = Duration::from_millis(500);

/// Whether a log has, or has deleted, the last record of the tier.
pub(crate) fn continues(log: &Log, tier: &Tier) -> bool {
    let offsets = log.offsets();
    offsets.log_start_offset >= tier.end_offset
        || offsets.log_end_offset >= tier.end_offset && !contradicts(log.epochs(), tier)
}

/// Whether the log and the tier disagree about the leader epoch of the last uploaded record. Returns false if the log
/// does not know that record's epoch: a crash can bring back trimmed records without their epochs.
fn contradicts(epochs: &EpochCache, tier: &Tier) -> bool {
    tier.stored
        .as_ref()
        .zip(epochs.epoch_at(tier.end_offset - 1))
        .is_some_and(|(stored, own)| own.0 != stored.last_epoch)
}

impl LocalReplica {
    /// The log start offset that clients see.
    pub(crate) fn start_offset(&self) -> i64 {
        match self.tier_start() {
            Some(start) => start.0.min(self.local_start_offset()),
            None => self.local_start_offset(),
        }
    }

    /// The log start offset for a fetch's response. A follower may have dropped records before it learns of their upload,
    /// so until then it names no more than the start that the metadata proves.
    pub(crate) fn reported_start_offset(&self) -> i64 {
        match self.log.config().is_tiered && self.role.leader().is_none() {
            true => self.tier.as_ref().map_or(0, |tier| tier.start_offset).min(self.start_offset()),
            false => self.start_offset(),
        }
    }

    /// The first offset that is read from the log. The log may begin earlier, but a repair may have left out there what
    /// other replicas have dropped.
    pub(crate) fn local_start_offset(&self) -> i64 {
        let offsets = self.role.offsets();
        let of_tier = self.tier.as_ref().map_or(0, |tier| tier.local_start_offset);
        of_tier.clamp(offsets.log_start().0, offsets.high_watermark().0)
    }

    pub(crate) fn is_only_in_store(&self, offset: i64) -> bool {
        self.tier.is_some() && (self.start_offset()..self.local_start_offset()).contains(&offset)
    }

    pub(crate) fn tier_start(&self) -> Option<LogStartOffset> {
        self.tier.as_ref().filter(|tier| tier.stored.is_some()).map(|tier| LogStartOffset(tier.start_offset))
    }

    /// The tier, if it has uploads and this replica is the leader that serves clients.
    pub(crate) fn tier_if_leading(&self) -> Option<&Arc<Tier>> {
        self.tier.as_ref().filter(|tier| tier.stored.is_some() && self.role.serves())
    }

    /// Drops the records below `offset` from a leader's log, and so from those of its followers.
    pub(crate) fn trim(&mut self, offset: i64, effects: &mut Effects) {
        if offset > self.role.offsets().log_start().0 && self.role.serves() {
            self.log.trim(offset);
            self.role.on_trimmed(self.id, LogStartOffset(offset), effects);
            self.update_metrics();
            self.dir.recovery.on_moved();
        }
    }
}

impl Replicas {
    /// The metadata has a new tier for the partition.
    pub(crate) fn on_tier(&self, id: PartitionId) {
        {
            let table = &mut *self.table_mut();
            let Some(replica) = table.get_mut(id) else { return };
            let earlier_start = replica.tier_start();
            replica.tier = self.cx.view.borrow_image().tier(id).cloned();
            let start = replica.tier_start();
            // The unreadable records may be among the deleted ones.
            replica.metrics.tier.read_error.clear_if(|_| start != earlier_start);
            replica.role.leader_mut().into_iter().for_each(|leader| leader.set_tier_start(start));
            replica.update_metrics();
            if start.is_none() {
                self.remote.blocks.forget(id);
                self.remote.has_empty_tier.notify();
            }
        }
        self.trim_to_tier(id);
        self.wake_watches(id);
    }

    /// Has the leader examine an object that an error has shown to be missing or damaged. Returns whether that is news.
    pub(crate) fn on_tier_error(&self, id: PartitionId, error: &TierError) -> bool {
        error
            .flawed_offset()
            .zip(self.leader_tiering(id, None))
            .is_some_and(|(offset, mut it)| it.flaws.suspect(offset))
    }

    /// What the partition's leader remembers between the steps of tiered storage. Returns `None` unless this shard leads
    /// the partition, and does so in `leader_epoch` if that is given.
    pub(crate) fn leader_tiering(
        &self,
        id: PartitionId,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Option<RefMut<'_, LeaderTiering>> {
        let found = RefMut::filter_map(self.table_mut(), |table| {
            let leading = table.leading(id)?;
            leader_epoch.is_none_or(|epoch| epoch == leading.leader.leader_epoch()).then_some(&mut leading.tiering)
        });
        found.ok()
    }

    /// The tiers with uploads of all partitions for which this shard is the leader and serves clients.
    pub(crate) fn led_tiers(&self) -> Vec<(PartitionId, Arc<Tier>)> {
        self.table().iter().filter_map(|replica| Some((replica.id, replica.tier_if_leading()?.clone()))).collect()
    }

    /// The partitions that are tiered, or still have a tier from the time when they were.
    pub(crate) fn tiered_ids(&self) -> Vec<PartitionId> {
        let is_tiered = |replica: &&LocalReplica| replica.tier.is_some() || replica.log.config().is_tiered;
        self.table().iter().filter(is_tiered).map(|replica| replica.id).collect()
    }

    /// Whether any replica of a tiered partition has records, while none of that partition's records has been uploaded
    /// yet.
    pub(crate) fn awaits_first_upload(&self) -> bool {
        self.table().iter().any(|replica| {
            let log_end_offset = replica.role.offsets().log_end().0;
            let is_empty = |tier: &Tier| tier.stored.is_none() && tier.end_offset < log_end_offset;
            replica.log.config().is_tiered && replica.tier.as_deref().is_some_and(is_empty)
        })
    }

    /// The offsets of the led partitions that are in neither the store nor the log.
    pub(crate) fn lost_uploads(&self) -> Vec<(PartitionId, Missing)> {
        let of = |replica: &LocalReplica| {
            let Role::Leader(leading) = &replica.role else { return None };
            let offsets = Some(Vec::from_iter(leading.tiering.flaws.lost().iter())).filter(|it| !it.is_empty())?;
            // Each block has its own list of aborted transactions, so no outcome depends on a marker.
            Some((replica.id, Missing { offsets, obstacle: Obstacle::Lost, risks_outcomes: false }))
        };
        self.table().iter().filter_map(of).collect()
    }

    /// Trims a leader's log to the local start that its tier has committed.
    pub(crate) fn trim_to_tier(&self, id: PartitionId) {
        let is_due = |replica: &&LocalReplica| replica.local_start_offset() > replica.role.offsets().log_start().0;
        let Some(offset) = self.table().get(id).filter(is_due).map(LocalReplica::local_start_offset) else { return };
        self.trim(id, offset);
    }

    /// Moves the start of the local log up to `offset`, if this shard leads the partition and serves clients.
    pub(crate) fn trim(&self, id: PartitionId, offset: i64) {
        self.update(|table, effects| table.get_mut(id).map(|replica| replica.trim(offset, effects)));
    }

    pub(crate) fn wake_watches(&self, id: PartitionId) {
        self.update(|table, effects| match table.get(id).map(|replica| &replica.role) {
            Some(Role::Leader(leading)) => leading.leader.wake_watches(effects),
            Some(Role::Follower(following)) => following.wake_readers(),
            None => {}
        });
    }

    /// Commits what `change` makes of the current tier. Returns true once this shard uses the result. After false, the
    /// change may still be committed.
    pub(crate) async fn change_tier(
        &self,
        (id, leader_epoch): (PartitionId, LeaderEpoch),
        change: impl Fn(&Tier, &LocalReplica) -> Option<Tier>,
    ) -> bool {
        for _ in 0..ATTEMPTS {
            let commit = self.led(id, Some(leader_epoch)).ok().and_then(|replica| {
                let first = Tier {
                    gc_horizon: GcHorizon { at_ms: self.cx.wall_ms(), ..GcHorizon::default() },
                    ..Tier::default()
                };
                let current = replica.tier.as_deref().unwrap_or(&first);
                let next = change(current, &replica)?;
                let tier = Tier { number: next.number.max(current.number + 1), ..next };
                Some(TierCommit { partition: id, leader_epoch, previous: current.number, tier })
            });
            let Some(commit) = commit else { break };
            let previous = commit.previous;
            let (sender, answer) = local::oneshot();
            self.tier_commits.push((commit, sender));
            let is_accepted = answer.await.unwrap_or(false);
            let until = self.cx.rt.now().after(METADATA_WAIT);
            let changed = self.cx.view.await_metadata(until, |image| (image.tier(id)?.number > previous).then_some(()));
            match changed.await {
                Some(()) if is_accepted => return true,
                Some(()) => {}
                None => break,
            }
        }
        false
    }

    /// Sends the commits of all partitions to the controller, for as long as the shard lives.
    pub(crate) async fn commit_tiers(self: Rc<Self>) {
        loop {
            self.tier_commits.filled().await;
            self.cx.rt.yield_now().await;
            let mut waiting = self.tier_commits.take().into_iter();
            while let Some(epoch) = self.cx.broker_epoch().filter(|_| waiting.len() > 0) {
                let (commits, senders): (Vec<_>, Vec<_>) = waiting.by_ref().take(COMMITS_PER_REQUEST).unzip();
                let request = CommitTiers { broker: self.cx.me, epoch, commits };
                let Some(Ok(answers)) = self.cx.ask_controller(request).await else { break };
                senders.into_iter().zip(answers).for_each(|(sender, is_accepted)| sender.send(is_accepted));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::image::Stored;

    use super::*;

    #[test]
    fn only_another_known_epoch_contradicts_a_tier() {
        let tier =
            Tier { end_offset: 54, stored: Some(Stored { last_epoch: 3, ..Stored::default() }), ..Tier::default() };
        let with = |epoch, start_offset| contradicts(&EpochCache::new([(LeaderEpoch(epoch), start_offset)]), &tier);
        assert_eq!(
            [with(3, 50), with(3, 54), with(4, 54), with(2, 50), with(4, 53)],
            [false, false, false, true, true]
        );
    }
}
