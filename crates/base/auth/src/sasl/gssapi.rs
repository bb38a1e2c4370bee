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

/// The SASL message that means "no security layer": Kerberos neither signs nor encrypts anything after the login. The
/// broker sends it as its offer, and the client as its choice. Kafka's clients support no other layer.
pub const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
/// The first byte of the token that carries a Kerberos ticket (RFC 2743, 3.1). No Kafka request begins with it.
pub const TICKET_TOKEN_FIRST_BYTE: u8 = 0x60;
/// The largest token that is accepted. It is Active Directory's maximum, for a user in about a thousand groups.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// The prefix of the anonymous principal, for which a KDC may give a ticket to anyone (RFC 8062).
const ANONYMOUS_PRINCIPAL_PREFIX: &str = "WELLKNOWN/ANONYMOUS@";

/// The Kerberos operations that the broker needs for a GSSAPI login: checking tickets and signatures, and mapping
/// principals to users. The texts of errors are logged, so they must be short and contain no secrets.
pub trait TicketVerifier {
    /// Checks the Kerberos ticket in `token`, which is the client's first message. It also signs `layer_offer`, the
    /// message in which the broker offers its security layers (RFC 4752), for the caller to send to the client.
    fn accept(&self, token: &[u8], layer_offer: &[u8]) -> Result<AcceptedTicket, TicketRefusal>;
    fn user_name(&self, principal: &str) -> Result<String, &'static str>;
    /// Checks the signature of the client's `token`, and returns the message inside the token.
    fn verify_signed(&self, security_context: &[u8], token: &[u8]) -> Result<Vec<u8>, String>;
}

pub struct AcceptedTicket {
    pub principal: String,
    /// The token that proves the broker's identity to the client. It is empty if the client has not asked for mutual
    /// authentication.
    pub mutual_auth_token: Vec<u8>,
    pub signed_layer_offer: Vec<u8>,
    /// The exported security context, for [`TicketVerifier::verify_signed`]. It contains the session key.
    pub security_context: Zeroizing<Vec<u8>>,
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
pub(super) struct LayerNegotiation {
    user: String,
    security_context: Zeroizing<Vec<u8>>,
    unsent_layer_offer: Option<Vec<u8>>,
}

impl LayerNegotiation {
    /// Checks the client's ticket. Returns the state of the login, and the first challenge to send.
    pub(super) fn begin(token: &[u8], verifier: &dyn TicketVerifier) -> Result<(LayerNegotiation, Vec<u8>), Failure> {
        check_token_size(token)?;
        if token.first() != Some(&TICKET_TOKEN_FIRST_BYTE) {
            return Err("the message has no Kerberos ticket: check the client's mechanism".into());
        }
        let AcceptedTicket { principal, mutual_auth_token, signed_layer_offer, security_context } =
            verifier.accept(token, &NO_SECURITY_LAYER)?;
        check_user_name(&principal)?;
        if principal.starts_with(ANONYMOUS_PRINCIPAL_PREFIX) {
            return Err("the ticket is anonymous".into());
        }
        let user = verifier.user_name(&principal).map_err(|why| Failure::of(&principal, why))?;
        check_user_name(&user).map_err(|why| Failure::of(&principal, why))?;
        Ok(match mutual_auth_token.is_empty() {
            true => (LayerNegotiation { user, security_context, unsent_layer_offer: None }, signed_layer_offer),
            false => (
                LayerNegotiation { user, security_context, unsent_layer_offer: Some(signed_layer_offer) },
                mutual_auth_token,
            ),
        })
    }

    pub(super) fn take_unsent_offer(&mut self) -> Option<Vec<u8>> {
        self.unsent_layer_offer.take()
    }

    pub(super) fn finish(self, token: &[u8], verifier: &dyn TicketVerifier) -> Result<Step, Failure> {
        let refuse = |why: &str| Failure::of(&self.user, why);
        check_token_size(token).map_err(refuse)?;
        let choice = verifier.verify_signed(&self.security_context, token).map_err(|why| refuse(&why))?;
        if choice.len() < NO_SECURITY_LAYER.len() || choice[0] != NO_SECURITY_LAYER[0] {
            return Err(refuse("the client has chosen a security layer that was not offered"));
        }
        Ok(Step::Done { reply: Vec::new(), user: self.user, expires_ms: None })
    }
}

fn check_token_size(token: &[u8]) -> Result<(), &'static str> {
    if token.len() > TOKEN_BYTES_MAX { Err("the token is larger than 64 KiB") } else { Ok(()) }
}
