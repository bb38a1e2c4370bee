//! Checks the other end's certificate. rustls checks chain and signatures; this adds the list of allowed names, certificates that
//! are trusted themselves, and clients that do not check the host.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};

use crate::certificate::Certificate;
use crate::trust::Trusted;

#[derive(Debug)]
pub(crate) struct Verifier {
    trusted: Trusted,
    of_clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Empty: any.
    pub(crate) allowed_names: Vec<String>,
    pub(crate) checks_host: bool,
    pub(crate) requires_certificate: bool,
}

/// rustls prints it with `Debug`.
#[derive(thiserror::Error)]
#[error("the certificate's names {0:?} are not in peer.ssl.allowed.names")]
struct NameNotAllowed(Vec<String>);

impl std::fmt::Debug for NameNotAllowed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

impl Verifier {
    pub(crate) fn new(trusted: Trusted) -> Verifier {
        let provider = Arc::new(crate::provider());
        let algorithms = provider.signature_verification_algorithms;
        let of_clients = WebPkiClientVerifier::builder_with_provider(trusted.roots.clone(), provider).build();
        let of_clients = of_clients.expect("there is a root, and no revocation list");
        Verifier {
            trusted,
            of_clients,
            algorithms,
            allowed_names: Vec::new(),
            checks_host: true,
            requires_certificate: true,
        }
    }

    fn check_allowed(&self, presented: &CertificateDer) -> Result<(), Error> {
        if self.allowed_names.is_empty() {
            return Ok(());
        }
        let certificate = Certificate::parse(presented.to_vec()).map_err(|_| CertificateError::BadEncoding)?;
        match certificate.has_one_of(&self.allowed_names) {
            true => Ok(()),
            false => {
                Err(CertificateError::Other(OtherError(Arc::new(NameNotAllowed(certificate.alternative_names)))).into())
            }
        }
    }
}

/// The methods that both traits have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(presented)?;
        if !self.trusted.has(presented, now) {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.trusted.roots, issuers, now, self.algorithms.all)?;
        }
        if self.checks_host {
            verify_server_name(&parsed, host)?;
        }
        self.check_allowed(presented).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.of_clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.has(presented, now) {
            self.of_clients.verify_client_cert(presented, issuers, now)?;
        }
        self.check_allowed(presented).map(|()| ClientCertVerified::assertion())
    }

    verify_signatures!();
}
