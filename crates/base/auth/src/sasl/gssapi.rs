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
//! ticket. Between two messages, the state of a login is plain bytes, so a shard can drop it without calling the
//! Kerberos library.

use zeroize::Zeroizing;

use super::{Failure, Step, check_user_name};

/// The message with which the broker offers, and the client chooses, that Kerberos neither signs nor encrypts anything
/// after the login. Kafka's clients support nothing else.
pub const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
/// The first byte of the token that carries a Kerberos ticket (RFC 2743, 3.1). No Kafka request begins with it.
pub const FIRST_BYTE: u8 = 0x60;
/// The largest token that is accepted. It is Active Directory's maximum, for a user in about a thousand groups.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// The prefix of the anonymous principal, for which a KDC may give a ticket to anyone (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// What a GSSAPI login needs from Kerberos: checking tickets and signatures, and mapping principals to users. Errors
/// must be fit for a log line.
pub trait Tickets {
    /// Checks the client's first message, and signs `offer`.
    fn accept(&self, token: &[u8], offer: &[u8]) -> Result<AcceptedTicket, TicketRefusal>;
    fn user(&self, principal: &str) -> Result<String, &'static str>;
    /// Returns the message that the client has signed.
    fn verify(&self, context: &[u8], token: &[u8]) -> Result<Vec<u8>, String>;
}

pub struct AcceptedTicket {
    pub principal: String,
    /// The token that proves the broker's identity to the client. It is empty if the client has not asked for mutual
    /// authentication.
    pub proof: Vec<u8>,
    pub offer: Vec<u8>,
    /// The exported security context, for [`Tickets::verify`]. It contains the session key.
    pub context: Zeroizing<Vec<u8>>,
}

pub struct TicketRefusal {
    pub reason: String,
    /// Whether the client's next attempt may succeed with the same credentials.
    pub is_transient: bool,
}

impl From<TicketRefusal> for Failure {
    fn from(TicketRefusal { reason, is_transient }: TicketRefusal) -> Failure {
        Failure { user: None, reason, is_transient }
    }
}

/// A GSSAPI login whose ticket has been accepted, and that must still agree on the security layer.
pub(super) struct Negotiation {
    user: String,
    context: Zeroizing<Vec<u8>>,
    unsent_offer: Option<Vec<u8>>,
}

impl Negotiation {
    /// Checks the client's ticket. Returns the state of the login, and the first challenge to send.
    pub(super) fn begin(token: &[u8], tickets: &dyn Tickets) -> Result<(Negotiation, Vec<u8>), Failure> {
        check_size(token)?;
        if token.first() != Some(&FIRST_BYTE) {
            return Err("the message has no Kerberos ticket: check the client's mechanism".into());
        }
        let AcceptedTicket { principal, proof, offer, context } = tickets.accept(token, &NO_SECURITY_LAYER)?;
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
