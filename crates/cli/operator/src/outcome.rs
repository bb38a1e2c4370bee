//! How a command that talks to brokers ends.

use std::process::ExitCode;
use std::sync::OnceLock;

use kafka_client::{Credentials, Failure};
use program::output::{self, Verdict};

/// A denial names its owner, which is not obvious with a profile or a cache of Kerberos tickets.
pub(crate) static LOGIN: OnceLock<Credentials> = OnceLock::new();

/// Only the broker knows the rules, so the command cannot print the user's name itself.
const KERBEROS_NAMES: &str = "ACLs need the name that sasl.kerberos.principal.to.local.rules make of it: by default, \
                              the part before `/` or `@`";

pub type Outcome = Result<Verdict, Failure>;

/// Prints a failure under the program's name.
pub fn exit_code(program: &str, outcome: Outcome) -> ExitCode {
    output::exit_code(program, outcome.map_err(|failure| explained(&failure)))
}

fn explained(failure: &Failure) -> String {
    let mut lines = vec![failure.to_string()];
    if let Some(owner) = LOGIN.get().filter(|_| failure.is_denial()).and_then(Credentials::owner) {
        lines.push(format!("the login at Chronik is that of {owner}"));
        if let Some(Credentials::Kerberos(_)) = LOGIN.get() {
            lines.push(KERBEROS_NAMES.to_owned());
        }
    }
    lines.join("\n")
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
