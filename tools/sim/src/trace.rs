//! What happened in a simulated run, as text: the same seed gives the same text, byte for byte.
//!
//! *Invariants*: lines are in the order of events. The digest covers all lines, the text only the last [`LINES_MAX`].

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::{self, Display, Write};
use std::rc::Rc;

const LINES_MAX: usize = 200_000;

/// A run's log. Clones are cheap and share the same log.
#[derive(Clone, Default)]
pub(crate) struct Trace(Rc<RefCell<Lines>>);

#[derive(Default)]
struct Lines {
    kept: VecDeque<String>,
    digest: u64,
}

impl Trace {
    /// Adds a line. `now_ns` is virtual time, `source` the machine or client that the line is about.
    pub(crate) fn log(&self, now_ns: u64, source: &str, what: fmt::Arguments<'_>) {
        let mut line = String::new();
        write!(line, "{:>6}.{:09} {source:<10} {what}", now_ns / 1_000_000_000, now_ns % 1_000_000_000)
            .expect("writing to a string never fails");
        let lines = &mut *self.0.borrow_mut();
        for byte in line.bytes().chain([b'\n']) {
            // FNV-1a.
            lines.digest = (lines.digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        if lines.kept.len() == LINES_MAX {
            lines.kept.pop_front();
        }
        lines.kept.push_back(line);
    }

    pub(crate) fn digest(&self) -> u64 {
        self.0.borrow().digest
    }
}

impl Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.borrow().kept.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}
