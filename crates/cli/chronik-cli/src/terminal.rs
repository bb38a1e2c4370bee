//! Talks to the user: results, progress and passwords.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::time::{Duration, Instant};

use auth::settings::Secret;
use kafka_client::cluster::SILENT_WAIT_MAX;
use operator::table::printable;
use operator::{Common, Outcome, Verdict, note};
use serde_json::Value;

use crate::Result;

const PASSWORD_BYTES_MAX: usize = 4096;

/// Prints a result, as JSON or as text.
pub(crate) fn show(common: &Common, json: Value, text: impl Display) -> Outcome {
    if common.json { say(format_args!("{json:#}")) } else { say(text) }
}

/// As [`show`], for one sentence that may quote names.
pub(crate) fn done(common: &Common, json: Value, sentence: String) -> Outcome {
    show(common, json, printable(&sentence))
}

pub(crate) fn say(text: impl Display) -> Outcome {
    is_written(writeln!(io::stdout(), "{}", text.to_string().trim_end())).map(|_| Verdict::Fine)
}

/// It is no failure if the reader of a pipe has seen enough.
pub(crate) fn is_written(outcome: io::Result<()>) -> Result<bool> {
    match outcome {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(format!("cannot write the output: {error}").into())
        }
        outcome => Ok(outcome.is_ok()),
    }
}

pub(crate) fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut text = String::new();
    operator::table::table(&mut text, head, rows).expect("a string takes any text");
    text
}

/// Parses `NAME=VALUE`.
pub(crate) fn pair(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok((name.trim().to_owned(), value.to_owned())),
        _ => Err("write it as NAME=VALUE"),
    }
}

/// Reads a password from the terminal, twice if it is a new one, or else as the first line of standard input.
pub(crate) fn password(user: &str, is_new: bool) -> Result<Secret> {
    let unreadable = |error| format!("cannot read the password: {error}");
    let mut line = String::new();
    if io::stdin().is_terminal() {
        line = rpassword::prompt_password(format!("Password of {}: ", printable(user))).map_err(unreadable)?;
        if is_new && line != rpassword::prompt_password("Once more: ").map_err(unreadable)? {
            return Err("the two passwords differ".to_owned().into());
        }
    } else {
        io::stdin().lock().take(2 * PASSWORD_BYTES_MAX as u64).read_line(&mut line).map_err(unreadable)?;
    }
    match line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        password if (1..=PASSWORD_BYTES_MAX).contains(&password.len()) && !password.contains('\0') => {
            Ok(Secret::new(password))
        }
        _ => {
            Err(format!("type the password, or give it on standard input: 1 to {PASSWORD_BYTES_MAX} bytes of UTF-8")
                .into())
        }
    }
}

/// A line on the terminal that is rewritten twice a second, and erased at the end.
pub(crate) struct Progress {
    /// `None`: nobody watches.
    shown_at: Option<Instant>,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress { shown_at: io::stderr().is_terminal().then(Instant::now) }
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.shown_at.is_some()
    }

    /// Shows nothing if the records pass through the terminal too.
    pub(crate) fn beside(records: &impl IsTerminal) -> Progress {
        if records.is_terminal() { Progress { shown_at: None } } else { Progress::new() }
    }

    pub(crate) fn show(&mut self, line: impl Display) {
        if self.shown_at.is_some_and(|at| at.elapsed() > Duration::from_millis(500)) {
            self.shown_at = Some(Instant::now());
            let _ = write!(io::stderr(), "\x1b[K{line}\r");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown_at.is_some() {
            let _ = write!(io::stderr(), "\x1b[K");
        }
    }
}

/// Waits out a throttle time. The broker reads no request meanwhile, so an earlier one would time out.
pub(crate) fn obey_quota(throttle_time_ms: i32) {
    let pause = Duration::from_millis(throttle_time_ms.max(0) as u64);
    if pause > SILENT_WAIT_MAX {
        note(format_args!("a quota makes this client wait for {} s", pause.as_secs()));
    }
    std::thread::sleep(pause);
}
