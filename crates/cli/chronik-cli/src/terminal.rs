//! Talks to the user: results, progress and passwords.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use auth::settings::Secret;
use kafka_client::Client;
use kafka_client::cluster::SILENT_WAIT_MAX;
use operator::table::{printable, printable_json};
use operator::{Common, Outcome, Verdict, note};
use serde_json::Value;

use crate::Result;

const PASSWORD_BYTES_MAX: usize = 4096;

/// Prints a result, as JSON or as text.
pub(crate) fn show(common: &Common, json: Value, text: impl Display) -> Outcome {
    if common.json { say(printable_json(&json)) } else { say(text) }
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
    explain_quota(pause);
    std::thread::sleep(pause);
}

fn explain_quota(pause: Duration) {
    if pause > SILENT_WAIT_MAX {
        note(format_args!("a quota makes this client wait for {}", units::time(pause.as_millis() as u64)));
    }
}

/// As [`obey_quota`], but it delays the next request instead of the response that has arrived.
#[derive(Default)]
pub(crate) struct Throttle {
    until: Mutex<Option<Instant>>,
    explained: Option<Instant>,
}

impl Throttle {
    pub(crate) fn on_response(&self, broker: &mut Client, throttle_time_ms: i32) {
        let pause = Duration::from_millis(throttle_time_ms.max(0) as u64);
        let mut until = self.until.lock().expect("no holder panics");
        *until = until.max(Some(Instant::now() + pause));
        if pause > SILENT_WAIT_MAX {
            // Requests of other kinds would time out on the muted connection.
            broker.move_on();
        }
    }

    /// Waits for at most `limit`. `true`: the next request may go.
    pub(crate) fn wait(&mut self, limit: Duration) -> bool {
        let Some(until) = *self.until.get_mut().expect("no holder panics") else { return true };
        let pause = until.saturating_duration_since(Instant::now());
        if self.explained.replace(until) != Some(until) {
            explain_quota(pause);
        }
        std::thread::sleep(pause.min(limit));
        pause <= limit
    }
}

/// Prints the first of some remarks about partitions, and counts the rest.
pub(crate) fn note_first(mut remarks: impl Iterator<Item = String>) {
    let Some(first) = remarks.next() else { return };
    match remarks.count() {
        0 => note(first),
        more => note(format_args!("{first} (likewise in {})", units::count(more, "other partition"))),
    }
}
