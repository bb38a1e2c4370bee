//! The public keys of a token provider: a JSON Web Key Set (RFC 7517).
//!
//! The key decides the algorithm: a token cannot have its signature checked in a way that the key was not published for.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use p521::ecdsa::signature::Verifier;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;

/// Bounds the work for a token that names no key.
const KEYS_TRIED_MAX: usize = 8;

#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    /// Each curve has one algorithm.
    Of(Curve),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Curve {
    P256,
    P384,
    P521,
    Ed25519,
}

impl Algorithm {
    fn named(name: &str) -> Option<Algorithm> {
        Some(match name {
            "RS256" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Algorithm::Of(Curve::P256),
            "ES384" => Algorithm::Of(Curve::P384),
            "ES512" => Algorithm::Of(Curve::P521),
            "EdDSA" | "Ed25519" => Algorithm::Of(Curve::Ed25519),
            _ => return None,
        })
    }
}

pub(super) fn is_supported(algorithm: &str) -> bool {
    Algorithm::named(algorithm).is_some()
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
    /// Some providers name no algorithm. Such a key serves all of RSA's.
    Rsa {
        only: Option<String>,
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    Point(Curve, Vec<u8>),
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

    pub(super) fn verifies(&self, id: Option<&str>, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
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
        let uncompressed = |curve, bytes| {
            let (x, y) = (coordinate(jwk.x.as_ref()?, bytes)?, coordinate(jwk.y.as_ref()?, bytes)?);
            Some(Public::Point(curve, [vec![4], x, y].concat()))
        };
        let public = match (&*jwk.kty, jwk.crv.as_deref()) {
            ("RSA", _) => {
                let modulus = number(&jwk.n?).filter(|modulus| (256..=1024).contains(&modulus.len()))?;
                Public::Rsa { only: jwk.alg.clone(), modulus, exponent: number(&jwk.e?)? }
            }
            ("EC", Some("P-256")) => uncompressed(Curve::P256, 32)?,
            ("EC", Some("P-384")) => uncompressed(Curve::P384, 48)?,
            ("EC", Some("P-521")) => uncompressed(Curve::P521, 66)?,
            ("OKP", Some("Ed25519")) => Public::Point(Curve::Ed25519, coordinate(jwk.x.as_ref()?, 32)?),
            _ => return None,
        };
        jwk.alg.is_none_or(|algorithm| public.serves(&algorithm)).then_some(Key { id: jwk.kid, public })
    }
}

impl Public {
    fn serves(&self, algorithm: &str) -> bool {
        match (self, Algorithm::named(algorithm)) {
            (Public::Rsa { only, .. }, Some(Algorithm::Rsa(_))) => only.as_ref().is_none_or(|only| only == algorithm),
            (Public::Point(own, _), Some(Algorithm::Of(curve))) => *own == curve,
            _ => false,
        }
    }

    fn verifies(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        match (self, Algorithm::named(algorithm).filter(|_| self.serves(algorithm))) {
            (Public::Rsa { modulus, exponent, .. }, Some(Algorithm::Rsa(padding))) => {
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(padding, signed, signature).is_ok()
            }
            (Public::Point(curve, point), Some(_)) => curve.verifies(point, signed, signature),
            _ => false,
        }
    }
}

impl Curve {
    fn verifies(self, point: &[u8], signed: &[u8], signature: &[u8]) -> bool {
        let algorithm: &dyn VerificationAlgorithm = match self {
            Curve::P256 => &signature::ECDSA_P256_SHA256_FIXED,
            Curve::P384 => &signature::ECDSA_P384_SHA384_FIXED,
            Curve::Ed25519 => &signature::ED25519,
            // ring lacks this curve.
            Curve::P521 => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(point);
                return key.and_then(|key| key.verify(signed, &p521::ecdsa::Signature::from_slice(signature)?)).is_ok();
            }
        };
        UnparsedPublicKey::new(algorithm, point).verify(signed, signature).is_ok()
    }
}

/// Big-endian, without leading zeros. Against the RFC, providers send both those and padding.
fn number(base64: &str) -> Option<Vec<u8>> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(base64.trim_end_matches('=')).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn coordinate(base64: &str, bytes: usize) -> Option<Vec<u8>> {
    let number = number(base64)?;
    Some([vec![0; bytes.checked_sub(number.len())?], number].concat())
}
