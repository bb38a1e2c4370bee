//! Limits a kind of log line that clients can cause.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use model::Monotonic;

const WINDOW: Duration = Duration::from_secs(10);
const LINES_PER_WINDOW: u32 = 50;

#[derive(Default)]
pub struct LogLimit {
    window_start: Cell<Option<Monotonic>>,
    written: Cell<u32>,
    left_out: Cell<u64>,
}

/// The end of a line: it says how many lines before it were left out, if any.
pub struct LeftOut(u64);

impl LogLimit {
    /// `None` if the line must be left out.
    pub fn admit(&self, now: Monotonic) -> Option<LeftOut> {
        if self.window_start.get().is_none_or(|start| now.since(start) >= WINDOW) {
            self.window_start.set(Some(now));
            self.written.set(0);
        }
        if self.written.get() == LINES_PER_WINDOW {
            self.left_out.set(self.left_out.get() + 1);
            return None;
        }
        self.written.set(self.written.get() + 1);
        Some(LeftOut(self.left_out.take()))
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 { Ok(()) } else { write!(f, " ({} such lines were left out)", self.0) }
    }
}
