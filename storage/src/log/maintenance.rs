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
use super::date::{Date, Timestamps};
use super::file::FileState;
use super::first_seen::NoteFirstSeen;
use super::name::Name;
use super::replace::Replace;
use super::retain::{CreateFile, Remove};
use super::reuse::cut::Cut;
use super::reuse::{Discard, Spare};
use super::roll::Prepare;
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
    Name(Name),
    Prepare(Prepare),
    Seal(Seal),
    Save(Save),
    Remove(Remove),
    Cut(Cut),
    Discard(Discard),
    Replace(Box<Replace>),
    CreateFile(CreateFile),
    LoadAborts(Box<AbortsPlan>),
    Date(Date),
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
    Name,
    Prepare(Prepare),
    Seal(Seal, i64),
    Save(Save),
    Remove(Option<Spare>),
    Cut,
    Discard,
    Replace(Box<Replace>),
    CreateFile,
    LoadAborts(AbortsDone),
    Date(Date, Timestamps),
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
            Step::Name(step) => step.execute().await.map(|()| StepDone::Name),
            Step::Prepare(step) => step.execute().await.map(|()| StepDone::Prepare(step)),
            Step::Seal(step) => step.execute().await.map(|max_timestamp| StepDone::Seal(step, max_timestamp)),
            Step::Save(mut step) => step.execute().await.map(|()| StepDone::Save(step)),
            Step::Remove(step) => step.execute().await.map(StepDone::Remove),
            Step::Cut(step) => step.execute().await.map(|()| StepDone::Cut),
            Step::Discard(step) => step.execute().await.map(|()| StepDone::Discard),
            Step::Replace(mut step) => step.execute().await.map(|()| StepDone::Replace(step)),
            Step::CreateFile(step) => step.execute().await.map(|()| StepDone::CreateFile),
            Step::LoadAborts(step) => Ok(StepDone::LoadAborts(step.execute().await)),
            Step::Date(step) => step.execute().await.map(|timestamps| StepDone::Date(step, timestamps)),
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
            Step::Prepare(_) | Step::Seal(_) | Step::Save(_) | Step::NoteFirstSeen(_) | Step::StoreProgress(_)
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
        if let Some(step) = Prepare::due(&self.segments, self.prepared.is_some(), &self.spares, &self.config) {
            return Some(Step::Prepare(step));
        }
        let chore = if self.maintenance.may_have_chores() { self.chore_due(now) } else { None };
        chore.or_else(|| self.save_due(now).map(Step::Save))
    }
    /// Returns a due step that helps to free disk space and needs none itself.
    fn freeing_step_due(&mut self, now: Moment) -> Option<Step> {
        if let Some(step) = Name::due(&self.segments, self.flush.files_end_offset()) {
            return Some(Step::Name(step));
        }
        // A reused file must lose its old bytes first: the later steps assume that a rolled segment has none.
        if let Some(step) = Cut::due(&self.segments, self.flush.files_end_offset()) {
            return Some(Step::Cut(step));
        }
        if let Some(step) = self.remove_due(now) {
            return Some(Step::Remove(step));
        }
        if let Some(step) = self.replace_due() {
            return Some(Step::Replace(step));
        }
        let undated = self.retention.undated_segment(&self.segments, &self.config);
        if let Some(segment) = undated.or_else(|| self.undated_for_compaction()) {
            return Some(Step::Date(Date::of(segment)));
        }
        if let Some(step) = CreateFile::due(&self.segments, &self.retention, self.flush.files_end_offset()) {
            return Some(Step::CreateFile(step));
        }
        self.load_aborts_due().map(Step::LoadAborts)
    }
    /// Returns a step for a segment other than the active one. If no step is due or waiting, later calls of
    /// [`Log::maintenance_plan`] skip this search.
    fn chore_due(&mut self, now: Moment) -> Option<Step> {
        if let Some(step) = self.freeing_step_due(now) {
            return Some(step);
        }
        if let Some(step) = self.seal_due() {
            return Some(Step::Seal(step));
        }
        if let Some(step) = self.load_aborts_due() {
            return Some(Step::LoadAborts(step));
        }
        if let Some(step) = NoteFirstSeen::due(&self.segments, &self.first_seen, &self.disk, &self.dir) {
            return Some(Step::NoteFirstSeen(step));
        }
        if let Some(step) = StoreProgress::due(&self.compacted, &self.disk, &self.dir) {
            return Some(Step::StoreProgress(step));
        }
        let is_any_waiting = !self.segments.closed().all(|segment| segment.has_files)
            || self.segments.active().file.place.get() == FileState::Prepared
            || !self.compacted.is_stored()
            || self.awaits_deletion();
        self.maintenance.on_no_chore_due(is_any_waiting);
        None
    }

    /// Applies an executed step. Afterwards the log may need a flush ([`Log::needs_flush`]).
    pub fn apply_maintenance(&mut self, done: MaintenanceDone) -> Result<(), MaintenanceError> {
        self.maintenance.end_step();
        match done.outcome.and_then(|step| self.apply_step(step)) {
            Ok(()) => Ok(()),
            Err(StepError::Disk(error)) if error.can_be_retried() => {
                let is_first = self.maintenance.postpone(done.pause_if_postponed);
                Err(MaintenanceError::Postponed { error, is_first })
            }
            Err(error) => Err(self.on_step_failed(error)),
        }
    }

    fn apply_step(&mut self, done: StepDone) -> Result<(), StepError> {
        match done {
            StepDone::Name | StepDone::Cut => {}
            StepDone::Prepare(step) => self.prepared = Some(step.apply(&mut self.spares)),
            StepDone::Seal(step, max_timestamp) => step.apply(max_timestamp, &mut self.segments, &mut self.aborts),
            StepDone::Save(step) => self.on_saved(step),
            StepDone::Remove(spare) => self.on_removed(spare),
            StepDone::Discard => self.spares.on_discarded(),
            StepDone::Replace(step) => self.on_replaced(*step),
            StepDone::CreateFile => self.retention.wants_active_file = false,
            StepDone::LoadAborts(done) => {
                self.aborts.apply_or_mark_lost(done, &mut self.segments, &mut self.maintenance)?
            }
            StepDone::Date(step, timestamps) => step.apply(timestamps, &mut self.segments),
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
