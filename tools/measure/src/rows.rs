//! The functions that measure the rows of the table of measurements. Each defines one run of a load against one side.

pub(crate) mod acls;
pub(crate) mod connections;
pub(crate) mod drive;
pub(crate) mod failover;
pub(crate) mod load;
pub(crate) mod long_tests;
pub(crate) mod queues;
pub(crate) mod scale;
pub(crate) mod transactions;
pub(crate) mod whole_runs;

use std::thread;

use anyhow::{Result, anyhow};

/// Runs `load` on another thread while `observe` runs on this one, and returns both results. `observe` gets a function
/// that says whether the load still runs.
fn observe_during<L: Send, T>(
    load: impl FnOnce() -> Result<L> + Send,
    observe: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T>,
) -> Result<(L, T)> {
    thread::scope(|scope| {
        let load = scope.spawn(load);
        let observed = observe(&|| !load.is_finished());
        Ok((load.join().map_err(|_| anyhow!("the load's thread panicked"))??, observed?))
    })
}
