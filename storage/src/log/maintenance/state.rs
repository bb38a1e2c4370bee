//! Remembers whether a log's maintenance may plan a step, and whether a search for one is worth its cost.
//!
//! *Invariants*: at most one step is in flight. A *chore* is a step that only a search of the segments can find, such
//! as renaming, sealing, replacing or removing one. Code that may make a chore due calls
//! [`MaintenanceState::note_chores`].
//! *Not here*: which step is due (`maintenance`).

use crate::log::clock::Moment;

/// After a maintenance step has failed for lack of a resource, the steps that may fail for the same reason wait this
/// long.
const RETRY_PAUSE_MS: i64 = 1_000;

/// Which maintenance steps must wait after one has failed for lack of a resource, such as disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PausedSteps {
    NeedingSpace,
    /// All steps. Used when even a step that needs no disk space has failed, for example for lack of a descriptor.
    All,
}

/// The pause that follows if a maintenance step fails for lack of a resource: which steps must wait, and until when.
#[derive(Clone, Copy)]
pub(super) struct StepPause {
    steps: PausedSteps,
    until: Moment,
}

pub(in crate::log) struct MaintenanceState {
    is_step_in_flight: bool,
    /// Whether maintenance must search the segments for a *chore*: a segment to rename, seal, replace or remove. False
    /// only if the last search has found none, and nothing has changed since.
    may_have_chores: bool,
    /// The pause after the last postponed step. It stays after it has expired, until [`Self::on_space_available`], so
    /// that a lasting shortage is reported only once.
    pause: Option<StepPause>,
}

impl MaintenanceState {
    /// The state of a log that was just opened, and whose segments have not been searched for chores.
    pub(in crate::log) fn new() -> MaintenanceState {
        MaintenanceState { is_step_in_flight: false, may_have_chores: true, pause: None }
    }

    /// Makes the next maintenance plan search the segments for one to rename, seal, replace or remove.
    #[inline]
    pub(in crate::log) fn note_chores(&mut self) {
        self.may_have_chores = true;
    }
    /// Calls [`Self::note_chores`] if `condition` is true.
    #[inline]
    pub(in crate::log) fn note_chores_if(&mut self, condition: bool) {
        self.may_have_chores |= condition;
    }
    #[inline]
    pub(in crate::log) fn may_have_chores(&self) -> bool {
        self.may_have_chores
    }
    /// Records that a search of the segments has found no maintenance step that is due. Later plans skip the search,
    /// unless `is_any_chore_blocked`: a step then only waits for a flush or for a snapshot, and will become due.
    pub(super) fn on_no_chore_due(&mut self, is_any_chore_blocked: bool) {
        self.may_have_chores = is_any_chore_blocked;
    }

    #[inline]
    pub(in crate::log) fn is_step_in_flight(&self) -> bool {
        self.is_step_in_flight
    }
    /// Records that a maintenance step is planned. Returns the pause to pass to [`Self::begin_pause`] if the step fails
    /// for lack of a resource.
    pub(super) fn begin_step(&mut self, needs_space: bool, now: Moment) -> StepPause {
        self.is_step_in_flight = true;
        let steps = if needs_space { PausedSteps::NeedingSpace } else { PausedSteps::All };
        StepPause { steps, until: now.after_ms(RETRY_PAUSE_MS) }
    }
    pub(super) fn end_step(&mut self) {
        assert!(self.is_step_in_flight, "a step ended that had not begun");
        self.is_step_in_flight = false;
    }

    /// Pauses maintenance steps. Returns whether this is the first pause since the disk last had space.
    pub(super) fn begin_pause(&mut self, pause: StepPause) -> bool {
        self.pause.replace(pause).is_none()
    }
    /// The steps that must not be planned at `now`.
    pub(super) fn paused_steps(&self, now: Moment) -> Option<PausedSteps> {
        self.pause.filter(|pause| now < pause.until).map(|pause| pause.steps)
    }
    /// Ends any pause, because the log has allocated or freed disk space.
    #[inline]
    pub(in crate::log) fn on_space_available(&mut self) {
        self.pause = None;
    }
}
