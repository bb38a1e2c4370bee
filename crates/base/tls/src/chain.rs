//! Decides whether a trust store admits a certificate. Handshakes, loads and `check` all ask here.

use rustls::CertificateError;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, spki_for_anchor};

use crate::adapted::{Adapted, OverOriginals};
use crate::certificate::Certificate;
use crate::curves::ALGORITHMS;
use crate::refusal::{self, refused};
use crate::trust::Trusted;

/// A certificate, and those that may lead from it to a trusted one, in any order.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub(crate) leaf: Certificate,
    pub(crate) issuers: Vec<Certificate>,
}

/// The public keys from a leaf up to the trusted certificate.
pub(crate) type Path = Vec<Vec<u8>>;

impl Chain {
    pub(crate) fn presented(leaf: &CertificateDer, issuers: &[CertificateDer]) -> Result<Chain, rustls::Error> {
        let parse = |der: &CertificateDer| Certificate::parse(der.to_vec()).ok();
        let leaf = parse(leaf).ok_or(CertificateError::BadEncoding)?;
        Ok(Chain { leaf, issuers: issuers.iter().filter_map(parse).collect() })
    }

    /// The leaf in the form that rustls can read.
    pub(crate) fn adapted_leaf(&self) -> Result<Adapted<'_>, rustls::Error> {
        Ok(Adapted::leaf(&self.leaf).ok_or(CertificateError::BadEncoding)?)
    }

    pub(crate) fn check_host(&self, host: &ServerName) -> Result<(), rustls::Error> {
        verify_server_name(&ParsedCertificate::try_from(&self.adapted_leaf()?.der)?, host)
    }

    pub(crate) fn is_for(&self, host: &str) -> bool {
        ServerName::try_from(host.trim_end_matches('.')).is_ok_and(|host| self.check_host(&host).is_ok())
    }

    pub(crate) fn verify(&self, trusted: &Trusted, usage: KeyUsage, now_ms: i64) -> Result<Path, rustls::Error> {
        if !self.leaf.has_supported_key {
            return Err(refused(refusal::KEY));
        }
        let mut copies = vec![self.adapted_leaf()?];
        copies.extend(self.issuers.iter().filter_map(Adapted::issuer));
        let leaf = EndEntityCert::try_from(&copies[0].der).map_err(refusal::of_webpki)?;
        let mut keys = vec![self.leaf.public_key.clone()];
        if trusted.certificates.contains(&self.leaf) && self.leaf.valid_ms.contains(&now_ms) {
            return Ok(keys);
        }
        let issuers = Vec::from_iter(copies[1..].iter().map(|copy| CertificateDer::from(&*copy.der)));
        let algorithms = Vec::from_iter(ALGORITHMS.all.iter().map(|it| OverOriginals(*it, &copies)));
        let algorithms = Vec::from_iter(algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_millis(now_ms.max(0) as u64));
        let check_length = |path: &VerifiedPath| check_length(path, trusted);
        let path = leaf
            .verify_for_usage(&algorithms, &trusted.anchors, &issuers, now, usage, None, Some(&check_length))
            .map_err(|error| self.diagnose(error, trusted))?;
        keys.extend(path.intermediate_certificates().map(|it| it.subject_public_key_info().to_vec()));
        keys.push(spki_for_anchor(path.anchor()).to_vec());
        Ok(keys)
    }

    /// webpki does not know the trusted certificates that are no CAs, and takes a short key for a wrong signature.
    fn diagnose(&self, error: webpki::Error, trusted: &Trusted) -> rustls::Error {
        let is_named = |signer: &&Certificate| {
            let mut all = self.issuers.iter().chain([&self.leaf]);
            all.any(|it| !it.is_self_issued() && it.issuer == signer.subject)
        };
        let mut signers = trusted.certificates.iter().chain(&self.issuers).filter(is_named);
        match error {
            webpki::Error::UnknownIssuer if signers.any(|it| it.may_sign != Some(true)) => refused(refusal::NO_CA),
            webpki::Error::InvalidSignatureForPublicKey if signers.any(|it| !it.has_supported_key) => {
                refused(refusal::KEY)
            }
            other => refusal::of_webpki(other),
        }
    }
}

/// webpki ignores the path length of a trusted CA. It is what keeps a client with CA:TRUE from signing for others.
fn check_length(path: &VerifiedPath, trusted: &Trusted) -> Result<(), webpki::Error> {
    let (key, length) = (spki_for_anchor(path.anchor()), path.intermediate_certificates().count());
    let forms = trusted.certificates.iter().filter(|it| it.may_sign == Some(true) && it.public_key == *key);
    match forms.map(|it| it.path_length_max).max() {
        Some(max) if length > max => Err(webpki::Error::PathLenConstraintViolated),
        _ => Ok(()),
    }
}
