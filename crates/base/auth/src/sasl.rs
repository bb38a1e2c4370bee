//! The broker's side of a SASL login: PLAIN, SCRAM, OAUTHBEARER and GSSAPI.
//!
//! *Invariants*: a client cannot tell an unknown user from a wrong password. Nobody logs in on behalf of another user.
//! A reason for a failure repeats no password and no token. A user name that leaves this module is fit for a log line.
//! *Not here*: Kafka's requests around the messages, and the limits of a connection.

pub mod gssapi;
mod jwt;
mod key_set;
mod oauth_bearer;
mod passwords;
mod plain;
mod scram;
#[cfg(test)]
mod tests;
mod users;

pub use key_set::KeySet;
pub use passwords::Passwords;
pub use users::{FileUsers, Users};

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::credential::ScramHash;
use crate::settings::{Mechanism, OAuth};
use gssapi::{LayerNegotiation, TicketVerifier};

pub const USER_NAME_BYTES_MAX: usize = 1024;

/// What a login is checked against.
pub struct Known<'a> {
    pub users: &'a dyn Users,
    pub passwords: &'a Passwords,
    pub tokens: Option<(&'a OAuth, &'a KeySet)>,
    pub tickets: Option<&'a dyn TicketVerifier>,
    pub now_ms: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this, and pass the client's next message to [`Exchange::step`].
    Challenge(Vec<u8>),
    Done {
        reply: Vec<u8>,
        user: String,
        /// When the token ends. Always later than [`Known::now_ms`].
        expires_ms: Option<i64>,
    },
    Failed {
        /// The name that the client has claimed.
        user: Option<String>,
        /// For the log, not for the client: it tells whether the user exists.
        reason: String,
        /// Send this as a challenge, and refuse the client's next message (RFC 7628, 3.2.3). The client need not send one.
        notice: Option<&'static [u8]>,
    },
}

/// One login.
pub struct Exchange {
    state: State,
    lacks_key: bool,
    has_failed_transiently: bool,
}

enum State {
    Plain,
    /// With the broker's nonce.
    ScramFirst(ScramHash, String),
    ScramFinal(Box<scram::Challenged>),
    Token,
    Ticket,
    Negotiating(LayerNegotiation),
    Ended,
}

struct Failure {
    user: Option<String>,
    reason: String,
    is_transient: bool,
}

impl Failure {
    fn of(user: &str, reason: &str) -> Failure {
        Failure { user: Some(user.into()), ..reason.into() }
    }
}

impl From<&str> for Failure {
    fn from(reason: &str) -> Failure {
        Failure { user: None, reason: reason.into(), is_transient: false }
    }
}

impl Exchange {
    /// `nonce` must be unpredictable, and new for each exchange.
    pub fn new(mechanism: Mechanism, nonce: [u8; 24]) -> Exchange {
        let state = match mechanism {
            Mechanism::Plain => State::Plain,
            Mechanism::Scram(hash) => State::ScramFirst(hash, BASE64_STANDARD.encode(nonce)),
            Mechanism::OAuthBearer => State::Token,
            Mechanism::Gssapi => State::Ticket,
        };
        Exchange { state, lacks_key: false, has_failed_transiently: false }
    }

    /// May take milliseconds. After `Done` or `Failed`, every message fails.
    pub fn step(&mut self, token: &[u8], known: &Known) -> Step {
        self.advance(token, known).unwrap_or_else(|Failure { user, reason, is_transient }| {
            self.has_failed_transiently = is_transient;
            Step::Failed { user, reason, notice: None }
        })
    }

    /// Whether the login has failed for a temporary reason, so that the client's next attempt may succeed with the same
    /// credentials.
    pub fn has_failed_transiently(&self) -> bool {
        self.has_failed_transiently
    }

    /// Whether a token has named a key that the key set lacks: the provider may have rotated its keys.
    pub fn lacks_key(&self) -> bool {
        self.lacks_key
    }

    fn advance(&mut self, token: &[u8], known: &Known) -> Result<Step, Failure> {
        let message = str::from_utf8(token).map_err(|_| "the message is not UTF-8");
        let tickets = known.tickets.ok_or("the listener has no keytab");
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Plain => plain::check(message?, known),
            State::ScramFirst(hash, nonce) => {
                let (challenged, challenge) = scram::challenge(hash, &nonce, message?, known)?;
                self.state = State::ScramFinal(Box::new(challenged));
                Ok(Step::Challenge(challenge.into_bytes()))
            }
            State::ScramFinal(challenged) => challenged.check(message?),
            State::Token => oauth_bearer::check(message?, known)?.or_else(|refusal| {
                self.lacks_key = refusal.lacks_key;
                Ok(Step::Failed { user: None, reason: refusal.reason, notice: Some(oauth_bearer::INVALID_TOKEN) })
            }),
            State::Ticket => {
                let (negotiation, challenge) = LayerNegotiation::begin(token, tickets?)?;
                self.state = State::Negotiating(negotiation);
                Ok(Step::Challenge(challenge))
            }
            State::Negotiating(mut negotiation) => {
                let Some(offer) = negotiation.take_unsent_offer() else { return negotiation.finish(token, tickets?) };
                self.state = State::Negotiating(negotiation);
                Ok(Step::Challenge(offer))
            }
            State::Ended => Err("the exchange has already ended".into()),
        }
    }
}

/// Refuses names that could not be told apart in a log line or an ACL.
pub fn check_user_name(name: &str) -> Result<(), &'static str> {
    match name.len() {
        0 => Err("the user name is empty"),
        1..=USER_NAME_BYTES_MAX if name.contains(char::is_control) => Err("the user name has a control character"),
        1..=USER_NAME_BYTES_MAX => Ok(()),
        _ => Err("the user name is longer than 1024 bytes"),
    }
}

/// An empty authorization id stands for the user.
fn check_authorization_id(id: &str, user: &str) -> Result<(), Failure> {
    if id.is_empty() || id == user { Ok(()) } else { Err(Failure::of(user, "the authorization id names another user")) }
}

/// Splits `n,a=name,rest`, with which SCRAM and OAUTHBEARER begin (RFC 5801), into the authorization id and the rest.
fn split_gs2_header(message: &str) -> Result<(String, &str), &'static str> {
    const MALFORMED: &str = "the message does not begin with a GS2 header: check the client's mechanism";
    let (binding, rest) = message.split_once(',').ok_or(MALFORMED)?;
    let (id, rest) = rest.split_once(',').ok_or(MALFORMED)?;
    match binding {
        "n" | "y" if id.is_empty() => Ok((String::new(), rest)),
        "n" | "y" => Ok((unescape_name(id.strip_prefix("a=").ok_or(MALFORMED)?)?, rest)),
        _ if binding.starts_with("p=") => Err("channel binding is not supported"),
        _ => Err(MALFORMED),
    }
}

fn unescape_name(escaped: &str) -> Result<String, &'static str> {
    let mut pieces = escaped.split('=');
    let mut name = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_at_checked(2) {
            Some(("2C", rest)) => name.extend([",", rest]),
            Some(("3D", rest)) => name.extend(["=", rest]),
            _ => return Err("a name has a = that is not written as =3D"),
        }
    }
    Ok(name)
}
