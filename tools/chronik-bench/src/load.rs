//! Decides when the next record is sent. In a closed loop an answer triggers the next send, in an open loop a schedule
//! does.
//!
//! Invariants: pure, the caller passes the time. Latency counts from the due time that is returned here.
//! Not here: sending (`client`), measuring (`figures`).

mod backlog;
mod closed;
mod open;

use backlog::BacklogLimit;
pub(crate) use closed::Closed;
pub(crate) use open::Open;

use crate::clock::nanoseconds;
use crate::options::Options;

/// The measured part of a run: a half-open interval of [`crate::clock`] timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// When sending starts, warm-up included.
    pub start_ns: u64,
    /// First measured instant.
    pub from_ns: u64,
    /// First instant after the window; `u64::MAX` if the run ends after a number of records.
    pub until_ns: u64,
}

impl Window {
    /// The window of a run that starts now.
    pub(crate) fn new(options: &Options, start_ns: u64) -> Self {
        let from_ns = start_ns + nanoseconds(options.warm_up());
        let until_ns = if options.records.is_some() { u64::MAX } else { from_ns + nanoseconds(options.duration) };
        Self { start_ns, from_ns, until_ns }
    }

    pub(crate) fn contains(&self, at_ns: u64) -> bool {
        (self.from_ns..self.until_ns).contains(&at_ns)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send; the latency of these records counts from `due_ns`.
    Send {
        /// When the records were due; not later than now.
        due_ns: u64,
    },
    AwaitAnswer,
    AwaitTime(u64),
    /// The run is over: nothing more is sent.
    Done,
}

#[derive(Clone, Debug)]
pub(crate) enum Load {
    /// Each answer triggers the next send.
    Closed(Closed),
    /// A schedule triggers the sends.
    Open(Open),
}

impl Load {
    /// Creates the part of the configured load that `thread` generates.
    pub(crate) fn new(options: &Options, window: Window, thread: u32) -> Self {
        let records = options.records.map_or(u64::MAX, |records| share_of_thread(records, thread, options.threads));
        match options.rate() {
            Some(rate) => {
                let open = Open::new(rate, thread, options.threads, window, records);
                Self::Open(if options.produces() { open.within(BacklogLimit::new(options)) } else { open })
            }
            None => {
                let concurrency = share_of_thread(options.concurrency(), thread, options.threads).max(1);
                Self::Closed(Closed::new(concurrency, window, records))
            }
        }
    }

    /// Returns the next step. `outstanding` is the number of unanswered records, `records` the number that the next
    /// request would carry.
    pub(crate) fn step(&mut self, now_ns: u64, outstanding: u64, records: u64) -> Step {
        match self {
            Self::Closed(closed) => closed.step(now_ns, outstanding, records),
            Self::Open(open) if open.has_full_backlog(now_ns, outstanding) => Step::AwaitAnswer,
            Self::Open(open) => open.step(now_ns, records),
        }
    }

    pub(crate) fn is_over(&self, now_ns: u64) -> bool {
        match self {
            Self::Closed(closed) => closed.is_over(now_ns),
            Self::Open(open) => open.is_over(now_ns),
        }
    }
}

/// Divides `count` among the threads and returns the share of `thread`. Shares differ by at most one, and sum to
/// `count`.
pub(crate) fn share_of_thread(count: u64, thread: u32, threads: u32) -> u64 {
    let thread = u64::from(thread);
    let threads = u64::from(threads);
    count / threads + u64::from(thread < count % threads)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up() {
        for (count, threads) in [(10, 3), (1, 4), (128, 1), (0, 2)] {
            assert_eq!((0..threads).map(|thread| share_of_thread(count, thread, threads)).sum::<u64>(), count);
        }
    }
}
