//! Truncates a follower's log to where it agrees with its leader's, or replaces it by an empty one.
//!
//! *Invariants*: a log is flushed before it is truncated. The lowered checkpoint becomes durable first, then the
//! truncation's entry in the epoch journal, and only then is anything removed: after a crash at any point all leader
//! epochs of the log are known, since recovery reads the log again from the checkpoint on. A partition has one
//! truncation at a time, and its role does not change while the truncation runs.
//! *Not here*: where to truncate (`partition::divergence`), how (`storage`).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use model::PartitionId;
use replication::offsets::{LogEndOffset, LogStartOffset};
use runtime::local::{Budget, Pass, Pulse};
use runtime::shortage;
use storage::checkpoints::Checkpoint;
use storage::data_dir::partitions::SetAside;
use storage::disk::DiskError;
use storage::epoch_journal::EpochChange;
use storage::log::{MaintenanceError, TruncateDone, TruncateError, TruncatePlan};

use crate::limits;
use crate::shard::Shard;
use crate::shard::assign::NotOpened;
use crate::shard::follow::name_of;
use crate::shard::replica::{LocalReplica, Role};

/// What to do with a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Truncate(LogEndOffset),
    /// Replace the log by an empty one that starts at this offset.
    BeginAt(LogStartOffset),
}

/// The state of a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The truncation waits for operations in flight, and can be cancelled. The number identifies this truncation.
    Waits(u64),
    /// The truncation is running and can no longer be cancelled.
    HasBegun,
    /// As `HasBegun`, but another task waits for the truncation to end. So the truncation must not wait for disk space
    /// any longer.
    IsAwaited,
}

/// The truncations of a shard's logs.
pub(crate) struct Truncations {
    progress: RefCell<BTreeMap<PartitionId, Progress>>,
    next_number: Cell<u64>,
    /// Limits how many truncations are executed at the same time.
    slots: Budget,
    over: Pulse,
}

impl Default for Truncations {
    fn default() -> Truncations {
        Truncations {
            progress: RefCell::default(),
            next_number: Cell::new(0),
            slots: Budget::new(limits::PARTITIONS_OPENING_MAX),
            over: Pulse::default(),
        }
    }
}

impl Truncations {
    /// Is the partition's log being truncated, or about to be?
    pub(crate) fn is_under_way(&self, id: PartitionId) -> bool {
        self.get(id).is_some()
    }
    fn get(&self, id: PartitionId) -> Option<Progress> {
        self.progress.borrow().get(&id).copied()
    }
    fn set(&self, id: PartitionId, progress: Progress) -> Option<Progress> {
        self.progress.borrow_mut().insert(id, progress)
    }
    fn remove(&self, id: PartitionId) {
        self.progress.borrow_mut().remove(&id);
    }
}

impl Shard {
    /// Starts a truncation. When it ends, the follower requests the next replication session.
    pub(in crate::shard) fn truncate(self: &Rc<Self>, id: PartitionId, wanted: Wanted) {
        let number = self.truncations.next_number.replace(self.truncations.next_number.get() + 1);
        let before = self.truncations.set(id, Progress::Waits(number));
        assert_eq!(before, None, "{id:?} is being truncated already");
        let shard = self.clone();
        self.rt.spawn(async move {
            let outcome = match wanted {
                Wanted::Truncate(to) => shard.truncate_to(id, number, to).await,
                // It was cancelled before this task first ran.
                Wanted::BeginAt(_) if shard.truncations.get(id) != Some(Progress::Waits(number)) => Ok(None),
                Wanted::BeginAt(at) => shard.begin_at(id, at).await.map(Some),
            };
            match outcome {
                Ok(None) => return,
                Ok(Some(())) => {}
                Err(error) => shard.on_not_opened(id, &error),
            }
            shard.end_truncation(id);
        });
    }

    fn end_truncation(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        self.truncations.remove(id);
        if let Some(Role::Follower(following)) = state.partitions.get_mut(&id).map(|replica| &mut replica.role)
            && let Some(stream) = &following.stream
        {
            stream.open(id);
        }
        self.truncations.over.beat();
    }

    /// Cancels the partition's truncation, or waits for it to finish if it cannot be cancelled any more.
    pub(crate) async fn cancel_truncation(&self, id: PartitionId) {
        loop {
            match self.truncations.get(id) {
                None => return,
                Some(Progress::Waits(_)) => return self.truncations.remove(id),
                Some(Progress::HasBegun | Progress::IsAwaited) => _ = self.truncations.set(id, Progress::IsAwaited),
            }
            self.truncations.over.next().await;
        }
    }

    /// Returns `None` if the truncation was cancelled.
    async fn truncate_to(&self, id: PartitionId, number: u64, to: LogEndOffset) -> Result<Option<()>, NotOpened> {
        let _slot = self.truncations.slots.acquire(1).await;
        let Some((plan, pass)) = self.plan_truncation(id, number, to).await? else { return Ok(None) };
        if plan.is_some() {
            self.save_checkpoint().await;
            self.forget_journalled(self.last_journalled(id)).await?;
        }
        let mark = self.recovery.note_epoch(id, EpochChange::Truncate { end_offset: to.0 });
        self.make_epochs_durable(mark).await;
        let done = match plan {
            Some(plan) => match self.execute_cut(id, plan).await {
                Some(done) => Some(done),
                None => {
                    drop(pass);
                    self.give_up(id);
                    return Err(NotOpened::NoSpace);
                }
            },
            None => None,
        };
        drop(pass);
        self.apply_truncation(id, to, done).map(Some)
    }

    /// Executes a truncation, and repeats it after disk errors such as a full disk. Returns `None` if it gave up
    /// because another task waits for the truncation to end: that task may delete the topic, which frees space.
    async fn execute_cut(&self, id: PartitionId, mut plan: TruncatePlan) -> Option<TruncateDone> {
        let name = self.state.borrow().name_of(id);
        let goes_on = |_: &DiskError| self.truncations.get(id) != Some(Progress::IsAwaited);
        let notice = format_args!("the truncation of {name} waits");
        shortage::wait_out(&self.rt, notice, goes_on, async || plan.execute().await).await.ok()
    }

    /// Closes a log that is only partly truncated. It is opened again when there is space, which finishes the
    /// truncation as after a crash.
    fn give_up(&self, id: PartitionId) {
        let state = &mut *self.state.borrow_mut();
        let Some(mut replica) = state.partitions.remove(&id) else { return };
        state.tails.forget(&replica);
        self.change(state, |_, effects| replica.role.on_offline(id, effects));
        self.on_partitions_changed(state);
    }

    /// Waits until the log is idle, and plans its truncation. `None`: the truncation was cancelled.
    async fn plan_truncation(
        &self,
        id: PartitionId,
        number: u64,
        to: LogEndOffset,
    ) -> Result<Option<(Option<TruncatePlan>, Pass)>, NotOpened> {
        let mut pause = Duration::from_millis(1);
        loop {
            {
                let state = &mut *self.state.borrow_mut();
                if self.truncations.get(id) != Some(Progress::Waits(number)) {
                    return Ok(None);
                }
                let replica = state.partitions.get_mut(&id).ok_or_else(|| NotOpened::Failed("it is gone".into()))?;
                match replica.log.truncate_plan(to.0, self.rt.wall_ms()) {
                    Ok(plan) => {
                        self.truncations.set(id, Progress::HasBegun);
                        self.lower_checkpoint(id, replica, to.0);
                        return Ok(Some((plan, replica.at_work.enter())));
                    }
                    Err(TruncateError::Offline) => return Err(NotOpened::Failed("its disk has failed".into())),
                    Err(TruncateError::Busy) => self.write_back_soon(&mut state.journalling, &replica.log),
                }
            }
            self.rt.sleep(pause).await;
            pause = (2 * pause).min(limits::TRUNCATE_RETRY_MAX);
        }
    }

    fn lower_checkpoint(&self, id: PartitionId, replica: &LocalReplica, to_offset: i64) {
        let offsets = replica.role.offsets();
        let checkpoint = Checkpoint {
            recovery_point: replica.log.recovery_point().min(to_offset),
            high_watermark: offsets.high_watermark().0.min(to_offset),
            log_start_offset: offsets.log_start().0.min(to_offset),
        };
        self.recovery.note(id, checkpoint);
    }

    fn apply_truncation(&self, id: PartitionId, to: LogEndOffset, done: Option<TruncateDone>) -> Result<(), NotOpened> {
        let state = &mut *self.state.borrow_mut();
        let Some(replica) = state.partitions.get_mut(&id) else { return Ok(()) };
        let before = replica.log.offsets().log_end_offset;
        let end = match done {
            // Only leader epochs without records were removed.
            None => before,
            Some(done) => match replica.log.apply_truncate(done) {
                Ok(end) => end,
                Err(error @ MaintenanceError::Flush(_)) => self.rt.die(&error.to_string()),
                Err(error) => return Err(NotOpened::Failed(format!("it could not be truncated: {error}"))),
            },
        };
        if end < before {
            let name = name_of(&replica.metrics);
            tracing::info!(
                "{name}: truncated from offset {before} to {end}: the records after {} never reached all replicas in sync",
                to.0
            );
        }
        if let Role::Follower(following) = &mut replica.role {
            following.follower.on_truncated(LogEndOffset(end));
        }
        replica.show();
        state.tails.count(replica);
        self.recovery.on_moved();
        Ok(())
    }

    async fn begin_at(&self, id: PartitionId, at: LogStartOffset) -> Result<(), NotOpened> {
        let replica = {
            let state = &mut *self.state.borrow_mut();
            self.truncations.set(id, Progress::HasBegun);
            let Some(replica) = state.partitions.remove(&id) else { return Ok(()) };
            state.tails.forget(&replica);
            replica
        };
        let LocalReplica { mut role, log, metrics, at_work, .. } = replica;
        at_work.emptied().await;
        let (dir, journalled) = (log.dir().to_owned(), log.last_journalled());
        drop(log);
        self.recovery.note(id, Checkpoint { recovery_point: 0, high_watermark: 0, log_start_offset: at.0 });
        self.save_checkpoint().await;
        let mark = self.recovery.note_epoch(id, EpochChange::Truncate { end_offset: 0 });
        self.make_epochs_durable(mark).await;
        let (now, random) = (self.rt.wall_ms(), self.rt.random_u64());
        let opening = async {
            self.forget_journalled(journalled).await?;
            self.data_dir.set_aside(&dir, SetAside::Delete, now, random).await?;
            self.open_log(id, role.leader_epoch()).await
        };
        let opened = opening.await;
        let state = &mut *self.state.borrow_mut();
        match opened {
            Ok((log, _)) => {
                let name = name_of(&metrics);
                tracing::info!(
                    "{name}: copying the leader's log anew from offset {}: the leader has deleted records or tombstones \
                     that this replica lacks",
                    at.0
                );
                if let Role::Follower(following) = &mut role {
                    following.follower.on_begun(at);
                }
                state.partitions.insert(id, LocalReplica::new(role, log, metrics));
                Ok(())
            }
            Err(error) => {
                role.on_offline(id, &mut Vec::new());
                Err(error)
            }
        }
    }

    /// Writes the checkpoint, and makes it durable. Retries while there is no space, because the caller must not go on
    /// without it.
    async fn save_checkpoint(&self) {
        self.write_small("the checkpoint", async || self.recovery.save().await).await;
    }

    /// Makes the epoch journal durable up to `mark`.
    pub(crate) async fn make_epochs_durable(&self, mark: storage::epoch_journal::Mark) {
        self.write_small("the epoch journal", async || self.recovery.durable(mark).await).await;
    }

    async fn write_small(&self, what: &str, write: impl AsyncFnMut() -> Result<(), DiskError>) {
        let notice = format_args!("{what} waits for space");
        let written = shortage::wait_out(&self.rt, notice, DiskError::is_shortage, write).await;
        written.unwrap_or_else(|error| self.rt.die(&format!("{what} could not be written: {error}")));
    }
}
