//! Exchanges as a client drives them. Tokens with RSA are in tests/black_box/security, where `openssl` makes the keys.

mod passwords;
mod scram;
mod tickets;
mod tokens;

use super::*;

const SECRET: [u8; 32] = [7; 32];

struct Broker {
    users: FileUsers,
    passwords: Passwords,
}

impl Broker {
    fn with(users: &str) -> Broker {
        Broker { users: FileUsers::parse(users.as_bytes(), SECRET).unwrap(), passwords: Passwords::new(SECRET) }
    }

    fn known(&self) -> Known<'_> {
        Known { users: &self.users, passwords: &self.passwords, tokens: None, tickets: None, now_ms: 0 }
    }
}

/// The user, or why the login has failed.
fn outcome(step: Step) -> Result<String, String> {
    match step {
        Step::Done { user, .. } => Ok(user),
        Step::Failed { reason, .. } => Err(reason),
        Step::Challenge(challenge) => panic!("{}", challenge.escape_ascii()),
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(outcome: Result<T, String>, cause: &str) {
    assert!(outcome.as_ref().is_err_and(|reason| reason.contains(cause)), "{outcome:?} instead of {cause:?}");
}
