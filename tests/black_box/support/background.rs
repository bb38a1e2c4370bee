//! What all checked loads are made of: a thread that runs until it is stopped, the first violation that the thread
//! found, and an offset for each partition that the test can wait for.
//!
//! Not here: the loads (`pump`, `updates`, `reader`, `members`, `trimmer`).

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

#[derive(Clone, Default)]
pub(crate) struct Stop(Arc<AtomicBool>);

impl Stop {
    pub(crate) fn is_requested(&self) -> bool {
        self.0.load(SeqCst)
    }

    /// Requests the stop when the result is dropped, and therefore also when an assertion fails.
    pub(crate) fn on_drop(&self) -> StopGuard {
        StopGuard(self.clone())
    }
}

pub(crate) struct StopGuard(Stop);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.0.store(true, SeqCst);
    }
}

/// A thread. Dropping this requests its stop, but does not wait: a client may take minutes to give up on dead brokers.
pub(crate) struct Worker<T = ()>(Option<(StopGuard, JoinHandle<T>)>);

impl<T: Send + 'static> Worker<T> {
    pub(crate) fn spawn(work: impl FnOnce(&Stop) -> T + Send + 'static) -> Self {
        let stop = Stop::default();
        Self(Some((stop.on_drop(), thread::spawn(move || work(&stop)))))
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.as_ref().is_none_or(|(_, thread)| thread.is_finished())
    }

    /// Requests the stop, and waits for the thread.
    pub(crate) fn finish(&mut self) -> thread::Result<T> {
        let (guard, thread) = self.0.take().expect("it finishes once");
        drop(guard);
        thread.join()
    }
}

/// The first violation that a thread or a client's callback has found. The test's thread reports it.
#[derive(Default)]
pub(super) struct Violation(OnceLock<String>);

impl Violation {
    pub(super) fn note(&self, violation: String) {
        self.0.get_or_init(|| violation);
    }

    pub(super) fn is_found(&self) -> bool {
        self.0.get().is_some()
    }

    #[track_caller]
    pub(super) fn assert_none(&self) {
        assert_eq!(self.0.get(), None);
    }
}

/// An offset for each partition of a topic.
pub(super) struct Offsets(Vec<AtomicI64>);

impl Offsets {
    pub(super) fn new(offsets: &[i64]) -> Self {
        Self(offsets.iter().copied().map(AtomicI64::new).collect())
    }

    pub(super) fn get(&self, partition: usize) -> i64 {
        self.0[partition].load(SeqCst)
    }

    pub(super) fn all(&self) -> Vec<i64> {
        self.0.iter().map(|offset| offset.load(SeqCst)).collect()
    }

    /// Raises a partition's offset to at least `offset`, and returns its previous value.
    pub(super) fn raise(&self, partition: usize, offset: i64) -> i64 {
        self.0[partition].fetch_max(offset, SeqCst)
    }

    /// Waits until each partition has reached its goal. Panics as soon as there is a violation.
    pub(super) fn await_all(&self, goals: &[i64], limit: Duration, violation: &Violation) -> Result<(), String> {
        let waited = harness::poll(limit, harness::PAUSE, "the offsets are reached", || {
            let is_reached = self.all().iter().zip(goals).all(|(offset, goal)| offset >= goal);
            violation.assert_none();
            Ok(is_reached.then_some(()))
        });
        waited.map_err(|error| format!("{error}: {:?} of {goals:?}", self.all()))
    }
}
