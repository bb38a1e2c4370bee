//! How a command ends, and what it prints.
//!
//! *Invariants*: results go to standard output, progress and errors to standard error. A command whose result
//! cannot be written finishes its work, and then fails.

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use serde::Serialize;

/// The exit code of a subcommand that has worked, and has found trouble. 1 is a failure, 2 an invalid command line.
pub const TROUBLE_EXIT_CODE: u8 = 3;

/// Why a result could not be written.
static UNWRITTEN: OnceLock<String> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Fine,
    Trouble,
}

impl Verdict {
    pub fn fine_if(is_fine: bool) -> Verdict {
        if is_fine { Verdict::Fine } else { Verdict::Trouble }
    }
}

/// Prints a failure under the program's name.
pub fn exit_code(program: &str, outcome: Result<Verdict, String>) -> ExitCode {
    match outcome.and_then(|verdict| UNWRITTEN.get().map_or(Ok(verdict), |why| Err(why.clone()))) {
        Ok(Verdict::Fine) => ExitCode::SUCCESS,
        Ok(Verdict::Trouble) => ExitCode::from(TROUBLE_EXIT_CODE),
        Err(failure) => {
            failure.lines().for_each(|line| note(format_args!("{program}: {line}")));
            ExitCode::FAILURE
        }
    }
}

/// Prints a result. Its text ends with a line break.
pub fn print(result: &(impl Serialize + Display), as_json: bool) {
    let text = match as_json {
        true => printable_json(result) + "\n",
        false => result.to_string(),
    };
    let mut output = std::io::stdout();
    // It is no failure if the reader of a pipe has seen enough.
    if let Err(error) = output.write_all(text.as_bytes()).and_then(|()| output.flush())
        && error.kind() != ErrorKind::BrokenPipe
    {
        UNWRITTEN.get_or_init(|| format!("cannot write the output: {error}"));
    }
}

/// Prints one line to standard error.
pub fn note(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{}", printable(&line.to_string()));
}

/// Escapes control characters.
pub fn printable(text: &str) -> String {
    text.chars().map(|it| if affects_terminal(it) { it.escape_default().to_string() } else { it.to_string() }).collect()
}

/// Formats `value` as indented JSON. Control characters that JSON allows in a string are escaped too, so that they
/// cannot affect the terminal.
pub fn printable_json(value: &impl Serialize) -> String {
    let mut text = String::new();
    for character in serde_json::to_string_pretty(value).expect("plain data can be written").chars() {
        if character != '\n' && affects_terminal(character) {
            text += &format!("\\u{:04x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text
}

/// Whether a terminal may act on the character instead of showing it. Besides control characters, these are Unicode's
/// line separators and its controls of direction, which can reverse the digits after a name.
fn affects_terminal(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
