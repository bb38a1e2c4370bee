//! What happens in a simulated run, as lines of text: the same seed gives the same lines, byte for byte.
//!
//! *Why* lines are printed and not kept: the brokers' own log then appears between them, and a run that hangs or panics
//! has shown what led there.

use std::cell::Cell;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::world::SECOND;

static IS_PRINTED: AtomicBool = AtomicBool::new(false);

/// Prints the traces of all runs.
pub(crate) fn print_from_now_on() {
    IS_PRINTED.store(true, Ordering::Relaxed);
}

/// A run's log. Clones are cheap and share the same log.
#[derive(Clone, Default)]
pub(crate) struct Trace {
    digest: Rc<Cell<u64>>,
}

impl Trace {
    /// Adds a line. `now_ns` is virtual time, `source` the machine or client that the line is about.
    pub(crate) fn log(&self, now_ns: u64, source: &str, what: fmt::Arguments<'_>) {
        let line = format!("{:>6}.{:09} {source:<18} {what}", now_ns / SECOND, now_ns % SECOND);
        let mut hasher = DefaultHasher::new();
        (self.digest.get(), &line).hash(&mut hasher);
        self.digest.set(hasher.finish());
        if IS_PRINTED.load(Ordering::Relaxed) {
            println!("{line}");
        }
    }

    /// A hash of all lines.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.get()
    }
}
