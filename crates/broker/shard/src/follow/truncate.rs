//! Truncates a follower's log to where it agrees with its leader's, or replaces it by an empty one.
//!
//! *Invariants*: a log is flushed before it is truncated. The lowered checkpoint becomes durable first, then the
//! truncation's entry in the epoch journal, and only then is anything removed: after a crash at any point all leader
//! epochs of the log are known, since recovery reads the log again from the checkpoint on. A partition has one
//! truncation at a time, and its role does not change while the truncation runs. Records that may have been
//! acknowledged are set aside, unless the leader has deleted them.
//! *Not here*: where to truncate (`replication::divergence`), how (`storage`).

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use model::PartitionId;
use replication::offsets::{LogEndOffset, LogStartOffset, ReplicaOffsets};
use runtime::local::{Budget, Pass, Pulse};
use runtime::shortage;
use storage::checkpoints::Checkpoint;
use storage::data_dir::aside::{Cause, Disposal};
use storage::destroy::DeleteReason;
use storage::disk::DiskError;
use storage::epoch_journal::EpochChange;
use storage::log::{MaintenanceError, TruncateDone, TruncateError, TruncatePlan};

use crate::follow::Followers;
use crate::log_dir::{LogDir, NotOpened};
use crate::replicas::{LocalReplica, Role, TruncationStage, continues};

/// A truncation that lacks space for this long is given up, and the follower asks its leader again. Retention may have made
/// the whole log needless by then.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Truncation {
    To(LogEndOffset),
    /// Replace the log by an empty one that starts at this offset.
    BeginAt(LogStartOffset),
}

pub(super) struct Truncations {
    next_number: Cell<u64>,
    /// Limits how many truncations are executed at the same time.
    slots: Budget,
    over: Pulse,
}

impl Default for Truncations {
    fn default() -> Truncations {
        Truncations {
            next_number: Cell::new(0),
            slots: Budget::new(limits::PARTITIONS_OPENING_MAX),
            over: Pulse::default(),
        }
    }
}

impl Followers {
    /// Starts a truncation. When it ends, the follower requests the next replication session.
    pub(crate) fn truncate(self: &Rc<Self>, id: PartitionId, truncation: Truncation) {
        let number = self.truncations.next_number.replace(self.truncations.next_number.get() + 1);
        let before = self.replicas.states.set_truncation_stage(id, Some(TruncationStage::Waits(number)));
        assert_eq!(before, None, "{id:?} is being truncated already");
        assert!(self.replicas.is_open(id), "only an open log is truncated");
        let followers = self.clone();
        self.cx.rt.spawn(async move {
            let outcome = match truncation {
                Truncation::To(to) => followers.truncate_to(id, number, to).await,
                // It was cancelled before this task first ran.
                Truncation::BeginAt(_)
                    if followers.replicas.states.truncation_stage(id) != Some(TruncationStage::Waits(number)) =>
                {
                    Ok(None)
                }
                Truncation::BeginAt(at) => followers.begin_at(id, at).await.map(Some),
            };
            match outcome {
                Ok(None) => return,
                Ok(Some(())) => {}
                Err(error) => followers.replicas.on_not_opened(id, &error),
            }
            followers.end_truncation(id);
        });
    }

    fn forget_truncation(&self, id: PartitionId) {
        self.replicas.states.set_truncation_stage(id, None);
    }

    fn end_truncation(&self, id: PartitionId) {
        self.forget_truncation(id);
        if let Some(stream) = self.replicas.table_mut().following(id).and_then(|following| following.stream.as_ref()) {
            stream.open(id);
        }
        self.truncations.over.beat();
    }

    /// Cancels the partition's truncation, or waits for it to finish if it cannot be cancelled any more.
    pub(crate) async fn cancel_truncation(&self, id: PartitionId) {
        loop {
            match self.replicas.states.truncation_stage(id) {
                None => return,
                Some(TruncationStage::Waits(_)) => return self.forget_truncation(id),
                Some(TruncationStage::HasBegun | TruncationStage::IsAwaited) => {
                    _ = self.replicas.states.set_truncation_stage(id, Some(TruncationStage::IsAwaited))
                }
            }
            self.truncations.over.next().await;
        }
    }

    /// Returns `None` if the truncation was cancelled.
    async fn truncate_to(&self, id: PartitionId, number: u64, to: LogEndOffset) -> Result<Option<()>, NotOpened> {
        let _slot = self.truncations.slots.acquire(1).await;
        let Some((plan, pass)) = self.plan_truncation(id, number, to).await? else { return Ok(None) };
        let dir = self.logs.dir_of(id)?;
        let done = self.execute_truncation(&dir, id, to, plan).await;
        drop(pass);
        if let Err(NotOpened::NoSpace) = done {
            self.give_up(id).await;
        }
        self.apply_truncation(id, to, done?).map(Some)
    }

    /// A truncation waits for space only while no other task waits for it: that task may delete a topic, which frees
    /// the space.
    fn may_wait(&self, id: PartitionId) -> bool {
        self.replicas.states.truncation_stage(id) == Some(TruncationStage::HasBegun)
    }

    /// Executes a truncation, and repeats each step after disk errors such as a full disk.
    async fn execute_truncation(
        &self,
        dir: &LogDir,
        id: PartitionId,
        to: LogEndOffset,
        plan: Option<TruncatePlan>,
    ) -> Result<Option<TruncateDone>, NotOpened> {
        let may_wait = || self.may_wait(id);
        if plan.is_some() {
            dir.save_checkpoint(&may_wait).await?;
            let journalled = self.replicas.table().get(id).map_or(0, |replica| replica.log.last_journalled());
            dir.prevent_replay_through(journalled).await?;
        }
        let lsn = dir.recovery.note_epoch(id, EpochChange::Truncate { end_offset: to.0 });
        dir.make_epochs_durable(lsn, &may_wait).await?;
        let Some(mut plan) = plan else { return Ok(None) };
        let name = self.cx.name_of(id);
        let until = self.cx.rt.now().after(SPACE_WAIT_MAX);
        let goes_on = |error: &DiskError| {
            dir.on_write_failed(error);
            dir.failure().is_none() && may_wait() && (self.cx.rt.now() < until || !error.is_shortage())
        };
        let notice = format_args!("the truncation of {name} waits");
        let done = shortage::wait_out(&self.cx.rt, notice, goes_on, async || plan.execute().await).await;
        if plan.sets_aside() {
            self.cx.on_set_aside();
        }
        done.map(Some).or_else(|_| dir.works().and(Err(NotOpened::NoSpace)))
    }

    /// Closes a log that is only partly truncated. It is opened again when there is space, which finishes the
    /// truncation as after a crash.
    async fn give_up(&self, id: PartitionId) {
        let Some(mut replica) = self.replicas.remove(id) else { return };
        self.replicas.update(|_, effects| replica.role.on_offline(id, effects));
        replica.at_work.emptied().await;
        replica.dir.on_given_up(id, replica.log.last_journalled());
    }

    /// Waits until the log is idle, and plans its truncation. `None`: the truncation was cancelled.
    async fn plan_truncation(
        &self,
        id: PartitionId,
        number: u64,
        to: LogEndOffset,
    ) -> Result<Option<(Option<TruncatePlan>, Pass)>, NotOpened> {
        let mut backoff = limits::TRUNCATE_BACKOFF;
        loop {
            {
                let table = &mut *self.replicas.table_mut();
                if self.replicas.states.truncation_stage(id) != Some(TruncationStage::Waits(number)) {
                    return Ok(None);
                }
                let replica = table.get_mut(id).ok_or_else(|| NotOpened::Failed("it is gone".into()))?;
                let tail = self.tail_of(replica, to);
                match replica.log.truncate_plan(to.0, tail, self.cx.wall_ms()) {
                    Ok(plan) => {
                        self.replicas.states.set_truncation_stage(id, Some(TruncationStage::HasBegun));
                        replica.dir.recovery.note(id, lowered(replica.checkpoint(), to.0));
                        return Ok(Some((plan, replica.at_work.enter())));
                    }
                    Err(TruncateError::Offline) => return Err(NotOpened::Failed("its disk has failed".into())),
                    Err(TruncateError::Busy) => replica.dir.write_back_soon(id),
                }
            }
            self.cx.rt.sleep(backoff.pause()).await;
        }
    }

    fn apply_truncation(&self, id: PartitionId, to: LogEndOffset, done: Option<TruncateDone>) -> Result<(), NotOpened> {
        let table = &mut *self.replicas.table_mut();
        let Some(replica) = table.get_mut(id) else { return Ok(()) };
        let before = replica.log.offsets().log_end_offset;
        let end = match done {
            // Only leader epochs without records were removed.
            None => before,
            Some(done) => match replica.log.apply_truncate(done) {
                Ok(end) => end,
                Err(error) => {
                    if let MaintenanceError::Flush(_) = error {
                        replica.dir.fail(&error);
                    }
                    return Err(NotOpened::Failed(format!("it could not be truncated: {error}")));
                }
            },
        };
        if end < before {
            let name = self.cx.name_of(id);
            tracing::info!(
                "{name}: truncated from offset {before} to {end}: the leader lacks the records from {} on",
                to.0
            );
        }
        if let Role::Follower(following) = &mut replica.role {
            following.follower.on_truncated(LogEndOffset(end));
        }
        replica.update_metrics();
        self.replicas.log_memory.recount_tail_memory(replica);
        replica.dir.recovery.on_moved();
        Ok(())
    }

    async fn begin_at(&self, id: PartitionId, at: LogStartOffset) -> Result<(), NotOpened> {
        self.replicas.states.set_truncation_stage(id, Some(TruncationStage::HasBegun));
        let Some(disposal) = self.replicas.table().get(id).map(|replica| self.disposal_of(replica, at)) else {
            return Ok(());
        };
        self.replace_log(id, at, disposal, |role, _| {
            tracing::info!(
                "{}: copying the leader's log anew from offset {}: the leader has deleted records or tombstones that \
                 this replica lacks",
                self.cx.name_of(id),
                at.0
            );
            if let Role::Follower(following) = role {
                following.follower.on_begun(at);
            }
        })
        .await
    }

    /// Makes a replica that is about to lead begin at the end of its tier, unless its log continues the tier. So no
    /// election loses an uploaded record, or gives its offset to another.
    pub(crate) async fn yield_to_tier(&self, id: PartitionId) -> Result<(), NotOpened> {
        let behind = self.replicas.table().get(id).and_then(|LocalReplica { log, tier, .. }| {
            Some((tier.as_ref().filter(|tier| !continues(log, tier))?.end_offset, log.offsets()))
        });
        let Some((at, had)) = behind.filter(|_| !self.cx.config.injected.lead_beside_tier.is_on()) else {
            return Ok(());
        };
        let disposal = match had.log_start_offset < had.log_end_offset {
            true => Disposal::SetAside(Cause::Overruled),
            false => Disposal::Destroy(DeleteReason::LogStart),
        };
        self.replace_log(id, LogStartOffset(at), disposal, |role, offsets| {
            tracing::info!("{}: the log begins anew at offset {at}, after the uploaded records", self.cx.name_of(id));
            *role = Role::without_leader(role.leader_epoch(), offsets, self.cx.config.injected);
        })
        .await
    }

    /// Replaces the log by an empty one. `on_begun` gets the offsets of that.
    async fn replace_log(
        &self,
        id: PartitionId,
        at: LogStartOffset,
        disposal: Disposal,
        on_begun: impl FnOnce(&mut Role, ReplicaOffsets),
    ) -> Result<(), NotOpened> {
        let is_kept = matches!(disposal, Disposal::SetAside(_));
        if is_kept {
            self.logs.complete_files(id).await;
        }
        let Some(replica) = self.replicas.remove(id) else { return Ok(()) };
        let LocalReplica { dir, mut role, log, metrics, at_work, .. } = replica;
        at_work.emptied().await;
        let path = log.dir().to_owned();
        let journalled = log.last_journalled();
        // Until they are set aside, a crash must not make the records look deleted.
        let first_start = if is_kept { log.offsets().log_start_offset.min(at.0) } else { at.0 };
        drop(log);
        let starting_at = |log_start_offset| Checkpoint { log_start_offset, ..Checkpoint::default() };
        dir.recovery.note(id, starting_at(first_start));
        let may_wait = || self.may_wait(id);
        let opening = async {
            dir.save_checkpoint(&may_wait).await?;
            let lsn = dir.recovery.note_epoch(id, EpochChange::Truncate { end_offset: 0 });
            dir.make_epochs_durable(lsn, &may_wait).await?;
            dir.prevent_replay_through(journalled).await?;
            dir.retire(&path, disposal).await?;
            if first_start != at.0 {
                dir.recovery.note(id, starting_at(at.0));
                dir.save_checkpoint(&may_wait).await?;
            }
            self.logs.open_log(&dir, id, role.leader_epoch()).await
        };
        match opening.await {
            Ok((log, offsets)) => {
                on_begun(&mut role, offsets);
                self.replicas.insert(LocalReplica::new(id, dir, role, log, metrics));
                Ok(())
            }
            Err(error) => {
                dir.on_given_up(id, journalled);
                role.on_offline(id, &mut Vec::new());
                Err(error)
            }
        }
    }
}

/// A checkpoint that claims nothing at or above `offset`.
fn lowered(checkpoint: Checkpoint, offset: i64) -> Checkpoint {
    Checkpoint {
        recovery_point: checkpoint.recovery_point.min(offset),
        high_watermark: checkpoint.high_watermark.min(offset),
        log_start_offset: checkpoint.log_start_offset.min(offset),
        ..checkpoint
    }
}
