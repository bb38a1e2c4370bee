//! GSSAPI (RFC 4752), which logs in with a Kerberos ticket.
//!
//! ```text
//! client                        broker
//! ticket                   -->
//!                          <--  proof of the service's key    these two only if the client
//! empty message            -->                                asks for a proof
//!                          <--  offer of security layers, signed
//! choice, authorization id -->
//! ```
//!
//! *Invariants*: the ticket alone names the user. As in Kafka, the authorization id is ignored, and a login outlasts its
//! ticket. Between two messages an exchange is plain bytes, so a shard can drop it without a call of the library.

use zeroize::Zeroizing;

use super::{Failure, Step, check_user_name};

/// The offer and the choice that Kerberos protects nothing after the login. Kafka's clients know no other.
pub const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
/// Begins the message with the ticket (RFC 2743, 3.1), and no request of Kafka's.
pub const FIRST_BYTE: u8 = 0x60;
/// Active Directory's greatest size, for a user in about a thousand groups.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// A KDC may give a ticket with this name to anyone (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// The cryptography and the names of Kerberos. Errors must be fit for a log line.
pub trait Tickets {
    /// Checks the client's first message, and signs `offer`.
    fn accept(&self, token: &[u8], offer: &[u8]) -> Result<Accepted, Refused>;
    fn user(&self, principal: &str) -> Result<String, &'static str>;
    /// Returns the message that the client has signed.
    fn verify(&self, context: &[u8], token: &[u8]) -> Result<Vec<u8>, String>;
}

pub struct Accepted {
    pub principal: String,
    /// Empty if the client has not asked for it.
    pub proof: Vec<u8>,
    pub offer: Vec<u8>,
    /// For [`Tickets::verify`]. It has the session key.
    pub context: Zeroizing<Vec<u8>>,
}

pub struct Refused {
    pub reason: String,
    /// See [`super::Exchange::has_failed_transiently`].
    pub is_transient: bool,
}

impl From<Refused> for Failure {
    fn from(Refused { reason, is_transient }: Refused) -> Failure {
        Failure { user: None, reason, is_transient }
    }
}

/// A login whose ticket is accepted.
pub(super) struct Negotiation {
    user: String,
    context: Zeroizing<Vec<u8>>,
    unsent_offer: Option<Vec<u8>>,
}

impl Negotiation {
    /// Returns the first challenge too.
    pub(super) fn begin(token: &[u8], tickets: &dyn Tickets) -> Result<(Negotiation, Vec<u8>), Failure> {
        check_size(token)?;
        if token.first() != Some(&FIRST_BYTE) {
            return Err("the message has no Kerberos ticket: check the client's mechanism".into());
        }
        let Accepted { principal, proof, offer, context } = tickets.accept(token, &NO_SECURITY_LAYER)?;
        check_user_name(&principal)?;
        if principal.starts_with(ANONYMOUS) {
            return Err("the ticket is anonymous".into());
        }
        let user = tickets.user(&principal).map_err(|why| Failure::of(&principal, why))?;
        check_user_name(&user).map_err(|why| Failure::of(&principal, why))?;
        Ok(match proof.is_empty() {
            true => (Negotiation { user, context, unsent_offer: None }, offer),
            false => (Negotiation { user, context, unsent_offer: Some(offer) }, proof),
        })
    }

    pub(super) fn take_offer(&mut self) -> Option<Vec<u8>> {
        self.unsent_offer.take()
    }

    pub(super) fn finish(self, token: &[u8], tickets: &dyn Tickets) -> Result<Step, Failure> {
        let refuse = |why: &str| Failure::of(&self.user, why);
        check_size(token).map_err(refuse)?;
        let choice = tickets.verify(&self.context, token).map_err(|why| refuse(&why))?;
        if choice.len() < NO_SECURITY_LAYER.len() || choice[0] != NO_SECURITY_LAYER[0] {
            return Err(refuse("the client has chosen a security layer that was not offered"));
        }
        Ok(Step::Done { reply: Vec::new(), user: self.user, expires_ms: None })
    }
}

fn check_size(token: &[u8]) -> Result<(), &'static str> {
    if token.len() > TOKEN_BYTES_MAX { Err("the token is larger than 64 KiB") } else { Ok(()) }
}
