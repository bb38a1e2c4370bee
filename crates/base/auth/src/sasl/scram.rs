//! SCRAM (RFC 5802) without channel binding. As in Kafka, names and passwords are UTF-8 without SASLprep.
//!
//! ```text
//! client: n,,n=user,r=<client nonce>
//! broker: r=<client nonce><broker nonce>,s=<salt>,i=<iterations>
//! client: c=<the GS2 header again>,r=<both nonces>,p=<proof>
//! broker: v=<signature>
//! ```

use base64::prelude::{BASE64_STANDARD, Engine};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::{Failure, Known, Step, check_authorization_id, check_user_name, split_gs2_header, unescape_name};
use crate::credential::{Credential, ScramHash};

/// Bounds what a connection keeps between the two steps. The longest name fits twice, with every byte escaped.
const FIRST_MESSAGE_BYTES_MAX: usize = 8192;
/// The longest nonce that a client may send. A connection keeps four copies of it, and real clients send a few dozen
/// bytes.
const NONCE_BYTES_MAX: usize = 512;
const MALFORMED: &str = "the SCRAM message is malformed";

/// An exchange that waits for the client's proof.
pub(super) struct Challenged {
    hash: ScramHash,
    user: String,
    credential: Credential,
    /// False: the credential is invented.
    exists: bool,
    /// What `c=` may be: the GS2 header, or that without the authorization id, as franz-go sends it. The proof need not
    /// cover the id, which can only be the user's own name.
    bindings: [String; 2],
    client_nonce: String,
    combined_nonce: String,
    /// The first two messages, as the proof covers them.
    transcript: String,
}

pub(super) fn challenge(
    hash: ScramHash,
    nonce: &str,
    message: &str,
    known: &Known,
) -> Result<(Challenged, String), Failure> {
    if message.len() > FIRST_MESSAGE_BYTES_MAX {
        return Err("the SCRAM message is too long".into());
    }
    let (authorization_id, bare) = split_gs2_header(message)?;
    let mut attributes = bare.split(',');
    let user = unescape_name(value(attributes.next(), "n=")?)?;
    check_user_name(&user)?;
    check_authorization_id(&authorization_id, &user)?;
    let client_nonce = value(attributes.next(), "r=")?;
    if client_nonce.is_empty() || !client_nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::of(&user, "the nonce is empty or not printable"));
    }
    if client_nonce.len() > NONCE_BYTES_MAX {
        return Err(Failure::of(&user, "the nonce is too long"));
    }
    if attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
        return Err(Failure::of(&user, "delegation tokens are not supported"));
    }

    let (credential, exists) = known.passwords.credential(known.users, &user, hash);
    let combined_nonce = format!("{client_nonce}{nonce}");
    let salt = BASE64_STANDARD.encode(&credential.salt);
    let challenge = format!("r={combined_nonce},s={salt},i={}", credential.iterations);
    let header = &message[..message.len() - bare.len()];
    let challenged = Challenged {
        hash,
        user,
        credential,
        exists,
        bindings: [header, &format!("{},,", &header[..1])].map(|header| BASE64_STANDARD.encode(header)),
        client_nonce: client_nonce.into(),
        combined_nonce,
        transcript: format!("{bare},{challenge}"),
    };
    Ok((challenged, challenge))
}

impl Challenged {
    pub(super) fn check(self, message: &str) -> Result<Step, Failure> {
        let signature = self.verify(message).map_err(|reason| Failure::of(&self.user, reason))?;
        let reply = format!("v={}", BASE64_STANDARD.encode(signature)).into_bytes();
        Ok(Step::Done { reply, user: self.user, expires_ms: None })
    }

    /// Returns the broker's signature.
    fn verify(&self, message: &str) -> Result<Vec<u8>, &'static str> {
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(MALFORMED)?;
        let mut attributes = without_proof.split(',');
        let binding = value(attributes.next(), "c=")?;
        if !self.bindings.iter().any(|known| known == binding) {
            return Err("the channel binding differs from the first message");
        }
        // librdkafka before 2.6.1 sends its own nonce once more in front.
        let repeated = value(attributes.next(), "r=")?.strip_suffix(&self.combined_nonce);
        if repeated != Some("") && repeated != Some(&self.client_nonce) {
            return Err("the nonce differs from the challenge");
        }
        let proof = BASE64_STANDARD.decode(proof).ok().filter(|proof| proof.len() == self.hash.output_bytes());
        let proof = proof.ok_or(MALFORMED)?;

        let signed = format!("{},{without_proof}", self.transcript);
        let mask = self.hash.hmac(&self.credential.stored_key, signed.as_bytes());
        let client_key = Zeroizing::new(proof.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect::<Vec<u8>>());
        let is_proven = bool::from(self.hash.digest(&client_key).ct_eq(&self.credential.stored_key));
        match (self.exists, is_proven) {
            (true, true) => Ok(self.hash.hmac(&self.credential.server_key, signed.as_bytes())),
            (true, false) => Err("wrong password"),
            (false, _) => Err("unknown user, or the user has no credential for this mechanism"),
        }
    }
}

fn value<'a>(attribute: Option<&'a str>, prefix: &str) -> Result<&'a str, &'static str> {
    attribute.and_then(|attribute| attribute.strip_prefix(prefix)).ok_or(MALFORMED)
}
