//! The client's side of SCRAM, which can also prove messages that no client would send.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use ring::{digest, hmac, pbkdf2};

const NONCE: &str = "fixed-for-replays";

#[derive(Clone, Copy)]
pub(super) struct Hash {
    pub mechanism: &'static str,
    hmac: &'static hmac::Algorithm,
    pbkdf2: &'static pbkdf2::Algorithm,
}

pub(super) const HASHES: [Hash; 2] = [
    Hash { mechanism: "SCRAM-SHA-256", hmac: &hmac::HMAC_SHA256, pbkdf2: &pbkdf2::PBKDF2_HMAC_SHA256 },
    Hash { mechanism: "SCRAM-SHA-512", hmac: &hmac::HMAC_SHA512, pbkdf2: &pbkdf2::PBKDF2_HMAC_SHA512 },
];

pub(super) struct Scram {
    hash: Hash,
    bare: String,
}

impl Scram {
    pub(super) fn new(hash: Hash, user: &str) -> Self {
        Self { hash, bare: format!("n={user},r={NONCE}") }
    }

    pub(super) fn first(&self) -> String {
        format!("n,,{}", self.bare)
    }

    /// The final message, and the answer that it deserves. In `form`, `{r}` stands for the nonce of the challenge and
    /// `{client}` for the client's.
    pub(super) fn prove(&self, challenge: &str, form: &str, password: &str) -> (String, String) {
        let attribute = |name| challenge.split(',').find_map(|one| one.strip_prefix(name)).expect("a challenge");
        let mac = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(*self.hash.hmac, key), text.as_bytes());
        let digest_algorithm = self.hash.hmac.digest_algorithm();
        let mut salted = vec![0; digest_algorithm.output_len()];
        let (salt, iterations) = (BASE64.decode(attribute("s=")).expect("base64"), attribute("i=").parse());
        pbkdf2::derive(*self.hash.pbkdf2, iterations.expect("a number"), &salt, password.as_bytes(), &mut salted);

        let without_proof = form.replace("{r}", attribute("r=")).replace("{client}", NONCE);
        let signed = format!("{},{challenge},{without_proof}", self.bare);
        let client_key = mac(&salted, "Client Key");
        let mask = mac(digest::digest(digest_algorithm, client_key.as_ref()).as_ref(), &signed);
        let proof: Vec<u8> = client_key.as_ref().iter().zip(mask.as_ref()).map(|(byte, mask)| byte ^ mask).collect();
        let signature = mac(mac(&salted, "Server Key").as_ref(), &signed);
        (format!("{without_proof},p={}", BASE64.encode(proof)), format!("v={}", BASE64.encode(signature)))
    }
}
