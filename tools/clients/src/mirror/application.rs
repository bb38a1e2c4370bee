//! The application that is migrated: a producer of numbers that never pauses, and a consumer of a group.

use std::io::Write;
use std::ops::Range;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::process::Process;

use super::{GROUP, NAME, TOPIC};
use crate::lines::eventually;
use crate::{kcat, logs};

/// Together at most 2,000 records a second.
const BURST: u64 = 40;
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Producer {
    /// Dropping it stops the thread.
    running: Sender<()>,
    thread: JoinHandle<Result<u64>>,
}

impl Producer {
    /// Writes the numbers from `next` on.
    pub(super) fn start(bootstrap: &str, mut next: u64) -> Result<Self> {
        let mut kcat = kcat::Producer::start(bootstrap, TOPIC)?;
        let (running, stopped) = channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                let lines: String = (next..next + BURST).map(|number| number.to_string() + "\n").collect();
                kcat.write_all(lines.as_bytes())?;
                next += BURST;
            }
            kcat.finish().map(|()| next)
        });
        Ok(Self { running, thread })
    }

    /// Waits until all records are acknowledged, and returns the next number.
    pub(super) fn stop(self) -> Result<u64> {
        drop(self.running);
        self.thread.join().map_err(|_| anyhow!("the producer panicked"))?
    }
}

pub(super) struct Consumer(Process);

impl Consumer {
    /// `reset` is its `auto.offset.reset`, and `name` that of its log.
    pub(super) fn start(bootstrap: &str, reset: &str, name: &str) -> Result<Self> {
        let reset = format!("auto.offset.reset={reset}");
        let kcat = kcat::kcat(bootstrap, &["-q", "-u", "-X", &reset, "-G", GROUP, TOPIC]);
        let mut process = Process::new(kcat, logs(NAME)?.join(format!("consumer-{name}.log")))?;
        process.start()?;
        Ok(Self(process))
    }

    /// Waits until the consumer has read a number that is at least this one.
    pub(super) fn await_number(&self, least: u64) -> Result<()> {
        eventually(|| {
            let has_read = numbers(&self.0.log()).iter().any(|number| *number >= least);
            ensure!(has_read, "the group has not reached record {least}:\n{}", self.0.log_tail());
            Ok(())
        })
    }

    pub(super) fn read(&self) -> Vec<u64> {
        numbers(&self.0.log())
    }

    /// Lets the consumer commit and leave. Returns all that it has read.
    pub(super) fn stop(mut self) -> Vec<u64> {
        self.0.shut_down();
        self.read()
    }
}

/// The numbers in the complete lines of a text.
pub(super) fn numbers(text: &str) -> Vec<u64> {
    text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.parse().ok()).collect()
}

pub(super) fn ensure_none_missing(wanted: Range<u64>, read: &[&[u64]]) -> Result<()> {
    let mut read = read.concat();
    read.sort_unstable();
    let missing: Vec<u64> = wanted.filter(|number| read.binary_search(number).is_err()).collect();
    ensure!(missing.is_empty(), "{} records are missing, the first is {}", missing.len(), missing[0]);
    Ok(())
}
