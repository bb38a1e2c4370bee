//! Lets webpki judge certificates that Java and OpenSSL accept, but the rules of the public web do not.
//!
//! webpki gets a copy of each certificate without what it would stumble over:
//!
//! | in the original | in the copy | why that is safe |
//! |---|---|---|
//! | X.509 version 1 | version 3 | without extensions it is no CA, so it can only be a leaf |
//! | CA:TRUE in a leaf | no basic constraints | the copy claims less |
//! | CA:TRUE, but a key usage that forbids signing | no basic constraints | the copy claims less |
//! | policies and their mappings | none | no policy is required; a critical constraint that requires one is still refused |
//! | any extended key usage | no extended key usage | both mean the same |
//!
//! *Invariants*: a signature is checked over the original's bytes, and the copy is a function of those bytes.
//! *Why not our own validation*: building paths, name constraints and their budgets stay with a well-tested crate.

use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

use crate::certificate::Certificate;
use crate::curves::Algorithm;
use crate::der::{self, EXPLICIT_0, EXPLICIT_3, Field, INTEGER, SEQUENCE, encode};

const VERSION_3: [u8; 5] = [EXPLICIT_0, 3, INTEGER, 1, 2];
const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";
const POLICIES: &[u8] = b"\x55\x1d\x20";
const POLICY_MAPPINGS: &[u8] = b"\x55\x1d\x21";
const EXTENDED_KEY_USAGE: &[u8] = b"\x55\x1d\x25";
const INHIBIT_ANY_POLICY: &[u8] = b"\x55\x1d\x36";

#[derive(Debug)]
pub(crate) struct Adapted<'a> {
    pub(crate) der: CertificateDer<'static>,
    /// The part that a signature covers, of the copy and of the original.
    body: Vec<u8>,
    original_body: &'a [u8],
}

impl<'a> Adapted<'a> {
    /// `None`: the certificate is malformed.
    pub(crate) fn leaf(certificate: &'a Certificate) -> Option<Adapted<'a>> {
        Adapted::new(certificate, false)
    }

    pub(crate) fn issuer(certificate: &'a Certificate) -> Option<Adapted<'a>> {
        Adapted::new(certificate, certificate.may_sign == Some(true))
    }

    fn new(certificate: &'a Certificate, may_sign: bool) -> Option<Adapted<'a>> {
        let is_kept = |extension: &Field| match der::fields(extension.content).first().map(|oid| oid.content) {
            Some(BASIC_CONSTRAINTS) => may_sign,
            Some(EXTENDED_KEY_USAGE) => !certificate.has_any_usage,
            Some(POLICIES | POLICY_MAPPINGS | INHIBIT_ANY_POLICY) => false,
            _ => true,
        };
        let [original, algorithm, signature] = der::sequence(&certificate.der)?[..] else { return None };
        let body = match der::sequence(original.whole)?[..] {
            [serial, _, _, _, _, _] if serial.tag == INTEGER => encode(SEQUENCE, &[&VERSION_3, original.content]),
            [.., last] if last.tag == EXPLICIT_3 => {
                let kept = Vec::from_iter(der::sequence(last.content)?.into_iter().filter(is_kept).map(|it| it.whole));
                let extensions = encode(EXPLICIT_3, &[&encode(SEQUENCE, &kept)]);
                encode(SEQUENCE, &[original.content.strip_suffix(last.whole)?, &extensions])
            }
            _ => original.whole.to_vec(),
        };
        let der = encode(SEQUENCE, &[&body, algorithm.whole, signature.whole]).into();
        Some(Adapted { der, body, original_body: original.whole })
    }
}

/// An algorithm that is asked about a copy, and checks the signature of its original.
#[derive(Debug)]
pub(crate) struct OverOriginals<'a>(pub(crate) Algorithm, pub(crate) &'a [Adapted<'a>]);

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(&self, key: &[u8], body: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let copy = self.1.iter().find(|copy| copy.body == body).ok_or(InvalidSignature)?;
        self.0.verify_signature(key, copy.original_body, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
