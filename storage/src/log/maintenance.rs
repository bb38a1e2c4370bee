//! Background work of a log, one bounded step at a time.
//!
//! *Which core*: the log's.
//! *Invariants*: at most one step is in flight per log; a flush never waits for a step. After a shortage, only the steps
//! that need space pause; deletion goes on, because it frees space.
//! *Not here*: what each step does (name, roll, seal, save, retain, reuse, replace, date, first_seen).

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

/// After a postponed step, the steps that may fail for the same reason wait this long.
const POSTPONED_MS: i64 = 1_000;

/// A maintenance step. It runs without borrowing the log.
pub struct MaintenancePlan {
    step: Step,
    planned: Moment,
    pauses: Pauses,
}

/// Which steps wait after a shortage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pauses {
    /// The steps that need space.
    Writing,
    /// All steps. Used when even a step that needs no disk space has failed, for example for lack of a descriptor.
    All,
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
    planned: Moment,
    pauses: Pauses,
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
    /// Whether the step saves the log's state. No append waits for that, but a deletion may.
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
        MaintenanceDone { outcome, planned: self.planned, pauses: self.pauses }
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
        self.maintenance_in_flight
    }

    /// The next step that is due, most urgent first; `None` if none is due or one is in flight. The caller calls this
    /// after every [`Log::apply_flush`], [`Log::apply_maintenance`] and [`Log::look_over`], and again some time after a
    /// postponed step. A call without a due step costs a few comparisons. `monotonic_ms` is the time on a monotonic
    /// clock.
    pub fn maintenance_plan(&mut self, monotonic_ms: i64) -> Option<MaintenancePlan> {
        if self.maintenance_in_flight || self.segments.truncating_to().is_some() || self.offline.is_some() {
            return None;
        }
        let now = Moment::at(monotonic_ms);
        let step = self.step_due(now)?;
        self.maintenance_in_flight = true;
        let needs_space = matches!(
            step,
            Step::Prepare(_) | Step::Seal(_) | Step::Save(_) | Step::NoteFirstSeen(_) | Step::StoreProgress(_)
        );
        Some(MaintenancePlan { step, planned: now, pauses: if needs_space { Pauses::Writing } else { Pauses::All } })
    }

    fn step_due(&mut self, now: Moment) -> Option<Step> {
        let paused = self.paused.filter(|(_, until)| now < *until).map(|(pauses, _)| pauses);
        if paused == Some(Pauses::All) {
            return None;
        }
        if let Some(step) = self.discard_due(now) {
            return Some(Step::Discard(step));
        }
        if paused.is_some() {
            return if self.has_chores { self.freeing_step_due(now) } else { None };
        }
        if let Some(step) = self.prepare_due() {
            return Some(Step::Prepare(step));
        }
        let chore = if self.has_chores { self.chore_due(now) } else { None };
        chore.or_else(|| self.save_due(now).map(Step::Save))
    }
    /// Returns a due step that helps to free disk space and needs none itself.
    fn freeing_step_due(&mut self, now: Moment) -> Option<Step> {
        if let Some(step) = self.name_due() {
            return Some(Step::Name(step));
        }
        // Before all steps that take a rolled segment for an ordinary file.
        if let Some(step) = self.cut_due() {
            return Some(Step::Cut(step));
        }
        if let Some(step) = self.remove_due(now) {
            return Some(Step::Remove(step));
        }
        if let Some(step) = self.replace_due() {
            return Some(Step::Replace(step));
        }
        if let Some(step) = self.date_due() {
            return Some(Step::Date(step));
        }
        self.create_file_due().map(Step::CreateFile).or_else(|| self.load_aborts_due().map(Step::LoadAborts))
    }
    /// Returns a step for a segment other than the active one. Clears `has_chores` if no step is due or waiting, so
    /// that the segments are not searched again each time.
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
        if let Some(step) = self.note_first_seen_due() {
            return Some(Step::NoteFirstSeen(step));
        }
        if let Some(step) = self.store_progress_due() {
            return Some(Step::StoreProgress(step));
        }
        let mut closed = self.segments.iter().take(self.segments.len() - 1);
        // `has_chores` stays true while a step waits for a flush or for saved state.
        self.has_chores = !closed.all(|segment| segment.has_files)
            || self.active().file.place.get() == FileState::Prepared
            || !self.compacted.is_stored()
            || self.awaits_deletion();
        None
    }

    /// Applies an executed step. Afterwards the log may need a flush ([`Log::needs_flush`]).
    pub fn apply_maintenance(&mut self, done: MaintenanceDone) -> Result<(), MaintenanceError> {
        assert!(self.maintenance_in_flight, "a step ended that had not begun");
        self.maintenance_in_flight = false;
        match done.outcome.and_then(|step| self.apply_step(step)) {
            Ok(()) => Ok(()),
            Err(StepError::Disk(error)) if error.can_be_retried() => {
                let is_first = self.paused.is_none();
                self.paused = Some((done.pauses, done.planned.after_ms(POSTPONED_MS)));
                Err(MaintenanceError::Postponed { error, is_first })
            }
            Err(error) => Err(self.on_step_failed(error)),
        }
    }

    fn apply_step(&mut self, done: StepDone) -> Result<(), StepError> {
        match done {
            StepDone::Name | StepDone::Cut => {}
            StepDone::Prepare(step) => self.on_prepared(&step),
            StepDone::Seal(step, max_timestamp) => self.on_sealed(&step, max_timestamp),
            StepDone::Save(step) => self.on_saved(step),
            StepDone::Remove(spare) => self.on_removed(spare),
            StepDone::Discard => self.spares.on_discarded(),
            StepDone::Replace(step) => self.on_replaced(*step),
            StepDone::CreateFile => self.on_file_created(),
            StepDone::LoadAborts(done) => self.on_aborts_loaded(done)?,
            StepDone::Date(step, timestamps) => self.on_dated(&step, timestamps),
            StepDone::NoteFirstSeen(step) => self.on_first_seen_noted(step),
            StepDone::StoreProgress(step) => self.on_progress_stored(&step),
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
