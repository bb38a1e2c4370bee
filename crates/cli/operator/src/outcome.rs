//! How a command ends, and what it prints.
//!
//! *Invariants*: results go to standard output, progress and errors to standard error. A command whose result
//! cannot be written finishes its work, and then fails.

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use kafka_client::{Credentials, Failure};
use serde::Serialize;

use crate::table::{printable, printable_json};

/// The exit code of a subcommand that has worked, and has found trouble. 1 is a failure, 2 an invalid command line.
pub const TROUBLE_EXIT_CODE: u8 = 3;

/// Why a result could not be written.
static UNWRITTEN: OnceLock<String> = OnceLock::new();
/// A denial names its owner, which is not obvious with a profile or a cache of Kerberos tickets.
pub(crate) static LOGIN: OnceLock<Credentials> = OnceLock::new();

/// Only the broker knows the rules, so the command cannot print the user's name itself.
const KERBEROS_NAMES: &str = "ACLs need the name that sasl.kerberos.principal.to.local.rules make of it: by default, \
                              the part before `/` or `@`";

pub type Outcome = Result<Verdict, Failure>;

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
pub fn exit_code(program: &str, outcome: Outcome) -> ExitCode {
    match outcome.and_then(|verdict| UNWRITTEN.get().map_or(Ok(verdict), |why| Err(why.clone().into()))) {
        Ok(Verdict::Fine) => ExitCode::SUCCESS,
        Ok(Verdict::Trouble) => ExitCode::from(TROUBLE_EXIT_CODE),
        Err(failure) => {
            failure.to_string().lines().for_each(|line| note(format_args!("{program}: {line}")));
            if let Some(owner) = LOGIN.get().filter(|_| failure.is_denial()).and_then(Credentials::owner) {
                note(format_args!("{program}: the login at Chronik is that of {owner}"));
                if let Some(Credentials::Kerberos(_)) = LOGIN.get() {
                    note(format_args!("{program}: {KERBEROS_NAMES}"));
                }
            }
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

#[cfg(test)]
mod tests {
    use kafka_client::{NO_CONTROLLER, check, text};
    use kafka_protocol::ResponseError;
    use metadata::request::SubmitError;

    /// `kafka-client` does not depend on the broker's crates, so it has a copy of the message.
    #[test]
    fn the_client_recognises_a_broker_without_a_controller() {
        let message = text(&SubmitError::NotController { controller: None }.to_string());
        let failure = check("refused", ResponseError::NotController.code(), Some(&message)).unwrap_err();
        assert_eq!(failure.to_string(), format!("refused: {NO_CONTROLLER}"));
    }
}
