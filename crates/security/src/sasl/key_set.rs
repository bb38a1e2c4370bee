//! The public keys of a token provider: a JSON Web Key Set (RFC 7517).
//!
//! The key decides the algorithm: a token cannot have its signature checked in a way that the key was not published for.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;

/// Bounds the work for a token that names no key.
const KEYS_TRIED_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Ps256,
    Es256,
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Algorithm> {
        match name {
            "RS256" => Some(Algorithm::Rs256),
            "PS256" => Some(Algorithm::Ps256),
            "ES256" => Some(Algorithm::Es256),
            _ => None,
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    public: Public,
}

#[derive(Debug, PartialEq, Eq)]
enum Public {
    /// Some providers name no algorithm. Such a key serves both of RSA's.
    Rsa { algorithm: Option<Algorithm>, modulus: Vec<u8>, exponent: Vec<u8> },
    /// An uncompressed point.
    P256(Vec<u8>),
}

#[derive(Deserialize)]
struct Document {
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    n: Option<String>,
    e: Option<String>,
    crv: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Leaves out the keys that cannot check a token: providers publish others too, such as keys for encryption.
    pub fn parse(json: &[u8]) -> Result<KeySet, String> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        // Without serde's message, which quotes the text: a wrong path may lead to a secret.
        let document: Document = serde_json::from_slice(json).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            format!("not a JSON Web Key Set, {{\"keys\": [...]}} (line {line}, column {column}): use the provider's jwks_uri")
        })?;
        let keys = document.keys.into_iter().filter_map(|key| Key::from_jwk(serde_json::from_value(key).ok()?));
        Ok(KeySet(keys.collect()))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    pub(super) fn verifies(&self, id: Option<&str>, algorithm: Algorithm, signed: &[u8], signature: &[u8]) -> bool {
        let candidates = self.0.iter().filter(|key| id.is_none() || key.id.is_none() || key.id.as_deref() == id);
        candidates.take(KEYS_TRIED_MAX).any(|key| key.public.verifies(algorithm, signed, signature))
    }
}

impl Key {
    fn from_jwk(jwk: Jwk) -> Option<Key> {
        let may_verify = jwk.key_ops.is_none_or(|operations| operations.iter().any(|name| name == "verify"));
        if !may_verify || jwk.r#use.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let algorithm = match jwk.alg {
            Some(name) => Some(Algorithm::named(&name)?),
            None => None,
        };
        let public = match (&*jwk.kty, algorithm) {
            ("RSA", None | Some(Algorithm::Rs256 | Algorithm::Ps256)) => {
                let modulus = number(&jwk.n?).filter(|modulus| (256..=1024).contains(&modulus.len()))?;
                Public::Rsa { algorithm, modulus, exponent: number(&jwk.e?)? }
            }
            ("EC", None | Some(Algorithm::Es256)) if jwk.crv.as_deref() == Some("P-256") => {
                Public::P256([vec![4], coordinate(&jwk.x?)?, coordinate(&jwk.y?)?].concat())
            }
            _ => return None,
        };
        Some(Key { id: jwk.kid, public })
    }
}

impl Public {
    fn verifies(&self, claimed: Algorithm, signed: &[u8], signature: &[u8]) -> bool {
        match self {
            Public::Rsa { algorithm, modulus, exponent } => {
                let padding = match claimed {
                    Algorithm::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::Es256 => return false,
                };
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                algorithm.is_none_or(|only| only == claimed) && key.verify(padding, signed, signature).is_ok()
            }
            Public::P256(point) => {
                let key = UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point);
                claimed == Algorithm::Es256 && key.verify(signed, signature).is_ok()
            }
        }
    }
}

/// Big-endian, without leading zeros. Against the RFC, providers send both those and padding.
fn number(base64: &str) -> Option<Vec<u8>> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(base64.trim_end_matches('=')).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn coordinate(base64: &str) -> Option<Vec<u8>> {
    let number = number(base64)?;
    Some([vec![0; 32_usize.checked_sub(number.len())?], number].concat())
}
