//! Writes numbered lines while an application stops and starts again, and checks whether it has missed any.
//!
//! Invariants: every wait is for a condition; if it does not become true in time, the error says what was missing.

use std::collections::HashSet;
use std::io::Write;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// How long a condition may take to become true. On a busy machine a Java application needs half a minute to start.
const LIMIT: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(300);
/// Number of lines written between two pauses.
const BURST: usize = 100;

/// Repeats the attempt until it succeeds. After a time limit, returns its last error.
pub(crate) fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + LIMIT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => sleep(PAUSE),
            outcome => return outcome,
        }
    }
}

/// Writes numbered lines into an application.
pub(crate) struct Lines<W> {
    into: W,
    written: usize,
}

impl<W: Write> Lines<W> {
    pub(crate) fn new(into: W) -> Self {
        Self { into, written: 0 }
    }

    pub(crate) fn write_until<T>(&mut self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        eventually(|| {
            for _ in 0..BURST {
                writeln!(self.into, "{}", line(self.written))?;
                self.written += 1;
            }
            self.into.flush()?;
            attempt()
        })
    }

    pub(crate) fn next(&self) -> String {
        line(self.written)
    }

    /// All lines that were written, and the writer.
    pub(crate) fn end(self) -> (Vec<String>, W) {
        ((0..self.written).map(line).collect(), self.into)
    }
}

/// Builds a line of two words: the first is unique, and the second repeats every 100 lines.
pub(crate) fn line(number: usize) -> String {
    format!("line-{number} word-{}", number % 100)
}

pub(crate) fn ensure_arrived(wanted: &[String], arrived: &str) -> Result<()> {
    let arrived: HashSet<&str> = arrived.lines().collect();
    let missing: Vec<&String> = wanted.iter().filter(|line| !arrived.contains(line.as_str())).collect();
    ensure!(
        missing.is_empty(),
        "{} of {} lines have not arrived, the first is {:?}",
        missing.len(),
        wanted.len(),
        missing[0]
    );
    Ok(())
}

/// Fails unless `arrived` has each of these lines once, and no other.
pub(crate) fn ensure_once(wanted: &[String], arrived: &str) -> Result<()> {
    ensure_arrived(wanted, arrived)?;
    let mut unseen: HashSet<&str> = wanted.iter().map(String::as_str).collect();
    let extra: Vec<&str> = arrived.lines().filter(|line| !unseen.remove(line)).collect();
    ensure!(extra.is_empty(), "{} lines are repeated or unexpected, the first is {:?}", extra.len(), extra[0]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_a_repeated_and_an_unexpected_line_are_detected() {
        let wanted = ["a", "b"].map(str::to_owned);
        assert!(ensure_once(&wanted, "b\na\n").is_ok());
        for arrived in ["a\n", "a\na\n", "a\nb\na\n", "a\nb\nc\n"] {
            assert!(ensure_once(&wanted, arrived).is_err(), "{arrived:?}");
        }
    }

    #[test]
    fn lines_are_written_until_a_condition_holds() {
        let mut lines = Lines::new(Vec::new());
        let mut attempts = 0;
        let outcome = lines.write_until(|| {
            attempts += 1;
            ensure!(attempts == 2, "not yet");
            Ok(attempts)
        });
        assert_eq!(outcome.expect("the second attempt succeeds"), 2);
        let next = lines.next();
        let (written, into) = lines.end();
        assert_eq!(written.len(), 2 * BURST);
        assert!(!written.contains(&next));
        let into = String::from_utf8(into).expect("text");
        assert!(ensure_arrived(&written, &into).is_ok());
        let error = ensure_arrived(&[next], &into).expect_err("it was not written");
        assert_eq!(error.to_string(), "1 of 1 lines have not arrived, the first is \"line-200 word-0\"");
    }
}
