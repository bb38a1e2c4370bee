//! Background work of a log, one bounded step at a time.
//!
//! *Which core*: the log's.
//! *Invariants*: at most one step is in flight per log; a flush never waits for a step. After a shortage, only the steps
//! that need space pause; deletion goes on, because it frees space.
//! *Not here*: what each step does (name, roll, seal, save, retain, reuse, replace, date, first_seen); pauses and the
//! step in flight (`state`).

mod state;

pub(super) use state::MaintenanceState;

use super::Log;
use super::aborts::{AbortsDone, AbortsPlan};
use super::clock::Moment;
use super::compact::StoreProgress;
use super::date::{ReadTimestamps, Timestamps};
use super::file::FileState;
use super::first_seen::NoteFirstSeen;
use super::name::RenamePrepared;
use super::replace::Replace;
use super::retain::{CreateFile, Remove};
use super::reuse::cut::CutReusedFile;
use super::reuse::{Discard, Spare};
use super::roll::PrepareFile;
use super::save::Save;
use super::seal::Seal;
use crate::disk::DiskError;
use state::{PausedSteps, StepPause};

/// A maintenance step. It runs without borrowing the log.
pub struct MaintenancePlan {
    step: Step,
    pause_if_postponed: StepPause,
}

enum Step {
    RenamePrepared(RenamePrepared),
    PrepareFile(PrepareFile),
    Seal(Seal),
    Save(Save),
    Remove(Remove),
    CutReusedFile(CutReusedFile),
    Discard(Discard),
    Replace(Box<Replace>),
    CreateFile(CreateFile),
    LoadAborts(Box<AbortsPlan>),
    ReadTimestamps(ReadTimestamps),
    NoteFirstSeen(NoteFirstSeen),
    StoreProgress(StoreProgress),
}

/// A step that has been executed.
pub struct MaintenanceDone {
    outcome: Result<StepDone, StepError>,
    pause_if_postponed: StepPause,
}

/// An executed step and its result.
enum StepDone {
    RenamePrepared,
    PrepareFile(PrepareFile),
    Seal(Seal, i64),
    Save(Save),
    Remove(Option<Spare>),
    CutReusedFile,
    Discard,
    Replace(Box<Replace>),
    CreateFile,
    LoadAborts(AbortsDone),
    ReadTimestamps(ReadTimestamps, Timestamps),
    NoteFirstSeen(NoteFirstSeen),
    StoreProgress(StoreProgress),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum StepError {
    /// The step is retried, or the log goes offline.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A flush failed: the process must end.
    #[error(transparent)]
    Flush(DiskError),
}

impl StepError {
    /// The disk error, for callers that treat both kinds alike.
    pub(super) fn into_disk_error(self) -> DiskError {
        let (StepError::Disk(error) | StepError::Flush(error)) = self;
        error
    }
}

/// The consequence of a failed maintenance step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaintenanceError {
    /// A flush failed: **the process must end**, as after [`crate::flush_cycle::CycleOutcome::flush_error`].
    #[error("a flush failed, so later flushes cannot be trusted: {0}")]
    Flush(DiskError),
    #[error("the log is offline: {0}")]
    Offline(DiskError),
    /// Space, descriptors or memory are short, or the disk cannot be read; the step will be tried again.
    #[error("{error}")]
    Postponed {
        error: DiskError,
        /// Is this the first postponed step since the log last wrote or deleted something?
        is_first: bool,
    },
}

impl MaintenancePlan {
    /// Whether the step saves the log's producers and leader epochs. No append waits for such a save, but the deletion
    /// of a segment may.
    pub fn is_save(&self) -> bool {
        matches!(self.step, Step::Save(_))
    }
    pub async fn execute(self) -> MaintenanceDone {
        let outcome = match self.step {
            Step::RenamePrepared(step) => step.execute().await.map(|()| StepDone::RenamePrepared),
            Step::PrepareFile(step) => step.execute().await.map(|()| StepDone::PrepareFile(step)),
            Step::Seal(step) => step.execute().await.map(|max_timestamp| StepDone::Seal(step, max_timestamp)),
            Step::Save(mut step) => step.execute().await.map(|()| StepDone::Save(step)),
            Step::Remove(step) => step.execute().await.map(StepDone::Remove),
            Step::CutReusedFile(step) => step.execute().await.map(|()| StepDone::CutReusedFile),
            Step::Discard(step) => step.execute().await.map(|()| StepDone::Discard),
            Step::Replace(mut step) => step.execute().await.map(|()| StepDone::Replace(step)),
            Step::CreateFile(step) => step.execute().await.map(|()| StepDone::CreateFile),
            Step::LoadAborts(step) => Ok(StepDone::LoadAborts(step.execute().await)),
            Step::ReadTimestamps(step) => {
                step.execute().await.map(|timestamps| StepDone::ReadTimestamps(step, timestamps))
            }
            Step::NoteFirstSeen(step) => step.execute().await.map(|()| StepDone::NoteFirstSeen(step)),
            Step::StoreProgress(step) => step.execute().await.map(|()| StepDone::StoreProgress(step)),
        };
        MaintenanceDone { outcome, pause_if_postponed: self.pause_if_postponed }
    }
}

impl MaintenanceDone {
    /// The error of a failed flush, if there was one. Then **the process must end**, as after
    /// [`crate::flush_cycle::CycleOutcome::flush_error`], even if the log was closed meanwhile.
    pub fn flush_error(&self) -> Option<&DiskError> {
        match &self.outcome {
            Err(StepError::Flush(error)) => Some(error),
            Ok(_) | Err(StepError::Disk(_)) => None,
        }
    }
}

impl Log {
    pub fn is_in_maintenance(&self) -> bool {
        self.maintenance.is_step_in_flight()
    }

    /// The next step that is due, most urgent first; `None` if none is due or one is in flight. The caller calls this
    /// after every [`Log::apply_flush`], [`Log::apply_maintenance`] and [`Log::look_over`], and again some time after a
    /// postponed step. A call without a due step costs a few comparisons. `monotonic_ms` is the time on a monotonic
    /// clock.
    pub fn maintenance_plan(&mut self, monotonic_ms: i64) -> Option<MaintenancePlan> {
        if self.maintenance.is_step_in_flight() || self.segments.truncating_to().is_some() || self.offline.is_some() {
            return None;
        }
        let now = Moment::at(monotonic_ms);
        let step = self.step_due(now)?;
        let needs_space = matches!(
            step,
            Step::PrepareFile(_) | Step::Seal(_) | Step::Save(_) | Step::NoteFirstSeen(_) | Step::StoreProgress(_)
        );
        Some(MaintenancePlan { step, pause_if_postponed: self.maintenance.begin_step(needs_space, now) })
    }

    fn step_due(&mut self, now: Moment) -> Option<Step> {
        let paused = self.maintenance.paused_steps(now);
        if paused == Some(PausedSteps::All) {
            return None;
        }
        if let Some(step) = self.discard_due(now) {
            return Some(Step::Discard(step));
        }
        if paused.is_some() {
            return if self.maintenance.may_have_chores() { self.freeing_step_due(now) } else { None };
        }
        if let Some(step) =
            PrepareFile::plan_if_due(&self.segments, self.prepared.is_some(), &self.spares, &self.config)
        {
            return Some(Step::PrepareFile(step));
        }
        let chore = if self.maintenance.may_have_chores() { self.chore_due(now) } else { None };
        chore.or_else(|| self.save_due(now).map(Step::Save))
    }
    /// Returns a due step that helps to free disk space and needs none itself.
    fn freeing_step_due(&mut self, now: Moment) -> Option<Step> {
        if let Some(step) = RenamePrepared::plan_if_due(&self.segments, self.flush.files_end_offset()) {
            return Some(Step::RenamePrepared(step));
        }
        // A segment in a reused file is first cut to its real size. The later steps assume that a rolled segment's file
        // has no leftover bytes from its previous use.
        if let Some(step) = CutReusedFile::plan_if_due(&self.segments, self.flush.files_end_offset()) {
            return Some(Step::CutReusedFile(step));
        }
        if let Some(step) = self.remove_due(now) {
            return Some(Step::Remove(step));
        }
        if let Some(step) = self.replace_due() {
            return Some(Step::Replace(step));
        }
        let undated = self.retention.segment_of_unknown_age(&self.segments, &self.config);
        if let Some(segment) = undated.or_else(|| self.undated_for_compaction()) {
            return Some(Step::ReadTimestamps(ReadTimestamps::of(segment)));
        }
        if let Some(step) = CreateFile::plan_if_due(&self.segments, &self.retention, self.flush.files_end_offset()) {
            return Some(Step::CreateFile(step));
        }
        self.plan_requested_aborts_load().map(Step::LoadAborts)
    }
    /// Searches the closed segments for a maintenance step that is due, such as renaming, sealing or removing one. If
    /// none is due, and none will become due by itself, later calls of [`Log::maintenance_plan`] skip this search.
    fn chore_due(&mut self, now: Moment) -> Option<Step> {
        if let Some(step) = self.freeing_step_due(now) {
            return Some(step);
        }
        if let Some(step) = self.seal_due() {
            return Some(Step::Seal(step));
        }
        if let Some(step) = self.plan_requested_aborts_load() {
            return Some(Step::LoadAborts(step));
        }
        if let Some(step) = NoteFirstSeen::plan_if_due(&self.segments, &self.first_seen, &self.disk, &self.dir) {
            return Some(Step::NoteFirstSeen(step));
        }
        if let Some(step) = StoreProgress::plan_if_due(&self.compacted, &self.disk, &self.dir) {
            return Some(Step::StoreProgress(step));
        }
        let is_any_chore_blocked = !self.segments.closed().all(|segment| segment.has_files)
            || self.segments.active().file.place.get() == FileState::Prepared
            || !self.compacted.is_stored()
            || self.awaits_deletion();
        self.maintenance.on_no_chore_due(is_any_chore_blocked);
        None
    }

    /// Applies an executed step. Afterwards the log may need a flush ([`Log::needs_flush`]).
    pub fn apply_maintenance(&mut self, done: MaintenanceDone) -> Result<(), MaintenanceError> {
        self.maintenance.end_step();
        match done.outcome.and_then(|step| self.apply_step(step)) {
            Ok(()) => Ok(()),
            Err(StepError::Disk(error)) if error.can_be_retried() => {
                let is_first = self.maintenance.begin_pause(done.pause_if_postponed);
                Err(MaintenanceError::Postponed { error, is_first })
            }
            Err(error) => Err(self.on_step_failed(error)),
        }
    }

    fn apply_step(&mut self, done: StepDone) -> Result<(), StepError> {
        match done {
            StepDone::RenamePrepared | StepDone::CutReusedFile => {}
            StepDone::PrepareFile(step) => self.prepared = Some(step.apply(&mut self.spares)),
            StepDone::Seal(step, max_timestamp) => step.apply(max_timestamp, &mut self.segments, &mut self.aborts),
            StepDone::Save(step) => self.on_saved(step),
            StepDone::Remove(spare) => self.on_removed(spare),
            StepDone::Discard => self.spares.on_discarded(),
            StepDone::Replace(step) => self.on_replaced(*step),
            StepDone::CreateFile => self.retention.wants_active_file = false,
            StepDone::LoadAborts(done) => {
                self.aborts.apply_or_mark_lost(done, &mut self.segments, &mut self.maintenance)?
            }
            StepDone::ReadTimestamps(step, timestamps) => step.apply(timestamps, &mut self.segments),
            StepDone::NoteFirstSeen(step) => step.apply(&mut self.first_seen),
            StepDone::StoreProgress(step) => step.apply(&mut self.compacted),
        }
        self.settle_budgets();
        Ok(())
    }

    /// Takes the log offline after a failed step has left it in an uncertain state.
    pub(super) fn on_step_failed(&mut self, error: StepError) -> MaintenanceError {
        let (StepError::Flush(cause) | StepError::Disk(cause)) = &error;
        self.offline.get_or_insert_with(|| cause.clone());
        match error {
            StepError::Flush(error) => MaintenanceError::Flush(error),
            StepError::Disk(error) => MaintenanceError::Offline(error),
        }
    }
}
