//! Writes the logs of the replicas in one directory: opens them, flushes them, maintains them, and saves checkpoints.
//!
//! *Not here*: what a log stores (`storage`), when a flush cycle begins (`log_dir`), what a flush means (`replicas`).

mod checkpoint;
mod flush;
mod maintenance;
mod open;

use std::cell::Cell;
use std::rc::Rc;

use runtime::local::Notify;

use super::context::Context;
use super::log_dir::LogDir;
use super::replicas::Replicas;

pub(super) struct Logs {
    cx: Rc<Context>,
    pub(super) dir: Rc<LogDir>,
    replicas: Rc<Replicas>,
    /// The number of logs that are undergoing maintenance triggered by a flush.
    maintained: Cell<usize>,
    /// Notified when the shard is stopping, everything is flushed and the flush loop has ended.
    all_flushed: Notify,
}

impl Logs {
    pub(super) fn new(cx: Rc<Context>, dir: Rc<LogDir>, replicas: Rc<Replicas>) -> Logs {
        Logs { cx, dir, replicas, maintained: Cell::new(0), all_flushed: Notify::default() }
    }
}
