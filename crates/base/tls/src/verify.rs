//! Checks the other end's certificate in a handshake: its chain, its host, and whether it may be a peer's.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use crate::boundary::{Boundary, Peers};
use crate::chain::Chain;
use crate::curves::ALGORITHMS;
use crate::refusal::refused;
use crate::trust::Trusted;

#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) trusted: Arc<Trusted>,
    pub(crate) admits: Admits,
    pub(crate) checks_host: bool,
    pub(crate) requires_certificate: bool,
}

/// Which of the trusted certificates get in.
#[derive(Debug)]
pub(crate) enum Admits {
    All,
    Names(Vec<String>),
    NoClients(Arc<Boundary>, Arc<Peers>),
}

impl Verifier {
    pub(crate) fn new(trusted: Arc<Trusted>) -> Verifier {
        Verifier { trusted, admits: Admits::All, checks_host: true, requires_certificate: true }
    }

    fn check(&self, chain: &Chain, usage: KeyUsage, now: UnixTime) -> Result<(), Error> {
        let now_ms = now.as_secs() as i64 * 1000;
        let path = chain.verify(&self.trusted, usage, now_ms)?;
        match &self.admits {
            Admits::Names(names) if !chain.leaf.has_one_of(names) => Err(refused(format!(
                "the certificate's names {:?} are not in peer.ssl.allowed.names",
                chain.leaf.alternative_names
            ))),
            Admits::All | Admits::Names(_) => Ok(()),
            Admits::NoClients(boundary, peers) => boundary.check(peers, chain, &path, now_ms),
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
            let chain = Chain::presented(certificate, &[])?;
            verify_tls12_signature(message, &chain.adapted_leaf()?.der, signature, &ALGORITHMS)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let chain = Chain::presented(certificate, &[])?;
            verify_tls13_signature(message, &chain.adapted_leaf()?.der, signature, &ALGORITHMS)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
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
        let chain = Chain::presented(presented, issuers)?;
        self.check(&chain, KeyUsage::server_auth(), now)?;
        if self.checks_host {
            chain.check_host(host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trusted.issuer_hints
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(&Chain::presented(presented, issuers)?, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
