//! The signatures that Java has and `ring` lacks: ECDSA with P-521, and with SHA-512.

use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::pkcs8::DecodePrivateKey;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};

pub(crate) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Those of `ring`, and ours.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = crate::provider().signature_verification_algorithms;
    let ours = |id| ECDSA.iter().filter(move |it| it.signature == id).map(|it| it as Algorithm);
    // In TLS 1.3 only the first algorithm of a scheme counts. In TLS 1.2 a scheme does not name the curve.
    let mut mapping = of_ring.mapping.to_vec();
    for (_, known) in &mut mapping {
        *known = Vec::from_iter(known.iter().copied().chain(ours(known[0].signature_alg_id()))).leak();
    }
    mapping.push((SCHEME, Vec::from_iter(ours(ECDSA_SHA512)).leak()));
    let all = Vec::from_iter(of_ring.all.iter().copied().chain(ECDSA.iter().map(|it| it as Algorithm)));
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

static ECDSA: [Ecdsa; 5] = [
    Ecdsa { curve: ECDSA_P521, signature: ECDSA_SHA512, hash: &SHA512 },
    Ecdsa { curve: ECDSA_P521, signature: ECDSA_SHA384, hash: &SHA384 },
    Ecdsa { curve: ECDSA_P521, signature: ECDSA_SHA256, hash: &SHA256 },
    Ecdsa { curve: ECDSA_P384, signature: ECDSA_SHA512, hash: &SHA512 },
    Ecdsa { curve: ECDSA_P256, signature: ECDSA_SHA512, hash: &SHA512 },
];

#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    hash: &'static digest::Algorithm,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key)
                    .and_then(|key| key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?))
            };
        }
        let outcome = match self.curve {
            ECDSA_P256 => verify!(p256),
            ECDSA_P384 => verify!(p384),
            _ => verify!(p521),
        };
        outcome.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// `None`: the key is damaged, or of an unsupported kind.
pub(crate) fn signing_key(der: &PrivateKeyDer) -> Option<Arc<dyn SigningKey>> {
    any_supported_type(der).ok().or_else(|| {
        let key = match der {
            PrivateKeyDer::Sec1(_) => p521::SecretKey::from_sec1_der(der.secret_der()).ok()?,
            _ => p521::SecretKey::from_pkcs8_der(der.secret_der()).ok()?,
        };
        Some(Arc::new(P521Key(key.into())))
    })
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: p521::ecdsa::Signature =
            self.0.try_sign(message).map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
