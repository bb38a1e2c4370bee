//! The order of GSSAPI's messages. Real tickets are in tests/black_box/security.

use super::*;
use crate::sasl::gssapi::{AcceptedTicket, NO_SECURITY_LAYER, TicketRefusal};

/// A stand-in for Kerberos that signs nothing. Its tickets are GSSAPI's first byte (a backtick), followed by a name.
struct Unsigned {
    proof: &'static [u8],
}

impl TicketVerifier for Unsigned {
    fn accept(&self, token: &[u8], layer_offer: &[u8]) -> Result<AcceptedTicket, TicketRefusal> {
        let principal = String::from_utf8_lossy(&token[1..]).into();
        Ok(AcceptedTicket {
            principal,
            mutual_auth_token: self.proof.into(),
            signed_layer_offer: layer_offer.into(),
            security_context: Vec::new().into(),
        })
    }

    fn user_name(&self, principal: &str) -> Result<String, &'static str> {
        Ok(principal.replace("@A", ""))
    }

    fn verify_signed(&self, _: &[u8], token: &[u8]) -> Result<Vec<u8>, String> {
        Ok(token.into())
    }
}

fn last_step(proof: &'static [u8], messages: &[&str]) -> Step {
    let broker = Broker::with("");
    let known = Known { tickets: Some(&Unsigned { proof }), ..broker.known() };
    let mut exchange = Exchange::new(Mechanism::Gssapi, [0; 24]);
    Vec::from_iter(messages.iter().map(|message| exchange.step(message.as_bytes(), &known))).pop().unwrap()
}

#[test]
fn the_offer_follows_the_proof_if_there_is_one() {
    assert_eq!(last_step(b"", &["`alice@A"]), Step::Challenge(NO_SECURITY_LAYER.into()));
    assert_eq!(last_step(b"proof", &["`alice@A"]), Step::Challenge(b"proof".into()));
    assert_eq!(last_step(b"proof", &["`alice@A", ""]), Step::Challenge(NO_SECURITY_LAYER.into()));
    assert_eq!(outcome(last_step(b"proof", &["`alice@A", "", "\x01\0\0\0admin"])).unwrap(), "alice");
}

#[test]
fn unfit_names_and_choices_are_refused() {
    for (messages, reason) in [
        (&[""][..], "no Kerberos ticket"),
        (&["`WELLKNOWN/ANONYMOUS@A"], "anonymous"),
        (&["`@A"], "empty"),
        (&["`a\nb@A"], "control character"),
        (&["`alice@A", "\x04\0\0\0"], "not offered"),
        (&["`alice@A", "\x01"], "not offered"),
    ] {
        assert!(outcome(last_step(b"", messages)).unwrap_err().contains(reason), "{messages:?}");
    }
}
