//! The configurations of rustls for listeners, peers and clients. None allows early data.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{ALL_VERSIONS, ClientConfig, ServerConfig, SupportedProtocolVersion};
use security::settings::{ClientAuth, KeyStore, PeerTls, Tls, TrustStore};

use crate::error::KeyError;
use crate::identity::Identity;
use crate::trust::Trusted;
use crate::verify::Verifier;
use crate::{Loaded, suites};

#[derive(Debug)]
pub struct PeerConfigs {
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
}

/// For a listener for clients, or the admin listener.
pub fn server(tls: &Tls) -> Result<Loaded<ServerConfig>, KeyError> {
    let identity = Identity::load(&tls.keystore)?;
    let (cipher_suites, versions) = suites::choose(tls, identity.key.key.algorithm())?;
    let verifier = tls.truststore().map(Trusted::load).transpose()?.map(|trusted| {
        let mut verifier = Verifier::new(trusted);
        verifier.requires_certificate = matches!(tls.client_auth, ClientAuth::Required(_));
        Arc::new(verifier)
    });
    let provider = CryptoProvider { cipher_suites, ..crate::provider() };
    Ok(Loaded::of(accepting(provider, &versions, &identity, verifier), &identity))
}

/// Mutual TLS 1.3. Each end checks the other's names against the allowed ones, and the dialer also checks the host.
pub fn peer(tls: &PeerTls) -> Result<Loaded<PeerConfigs>, KeyError> {
    let identity = Identity::load(&tls.keystore)?;
    let leaf = &identity.leaf;
    if !leaf.serves_both_ends {
        return Err(identity.origin.error(format!(
            "holds the certificate {}, which is not for both servers and clients; a broker is both to its peers, \
             so have it issued with extendedKeyUsage=serverAuth,clientAuth",
            leaf.name()
        )));
    }
    if leaf.alternative_names.is_empty() {
        return Err(identity.origin.error(format!(
            "holds the certificate {} without a subject alternative name, so no peer can verify it; \
             have it issued with subjectAltName=DNS:HOST or IP:ADDRESS for the host that peers dial",
            leaf.name()
        )));
    }
    let mut verifier = Verifier::new(Trusted::load(&tls.truststore)?);
    verifier.allowed_names.clone_from(&tls.allowed_names);
    let verifier = Arc::new(verifier);
    let server = accepting(crate::provider(), &[&TLS13], &identity, Some(verifier.clone()));
    let client = dialing(&[&TLS13], Some(&identity), verifier);
    Ok(Loaded::of(Arc::new(PeerConfigs { server, client }), &identity))
}

/// Without `trusted`, the system's roots are trusted.
pub fn client(
    trusted: Option<&TrustStore>,
    identity: Option<&KeyStore>,
    checks_host: bool,
) -> Result<Arc<ClientConfig>, KeyError> {
    let mut verifier = Verifier::new(trusted.map_or_else(Trusted::of_the_system, Trusted::load)?);
    verifier.checks_host = checks_host;
    Ok(dialing(ALL_VERSIONS, identity.map(Identity::load).transpose()?.as_ref(), Arc::new(verifier)))
}

fn accepting(
    provider: CryptoProvider,
    versions: &[&'static SupportedProtocolVersion],
    identity: &Identity,
    verifier: Option<Arc<Verifier>>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(versions);
    let builder = builder.expect("each version has a cipher suite");
    let Some(verifier) = verifier else {
        return Arc::new(builder.with_no_client_auth().with_cert_resolver(identity.resolver()));
    };
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(identity.resolver());
    // A resumed session skips the check of the client's certificate, which may have expired since.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

fn dialing(
    versions: &[&'static SupportedProtocolVersion],
    identity: Option<&Identity>,
    verifier: Arc<Verifier>,
) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(Arc::new(crate::provider()))
        .with_protocol_versions(versions)
        .expect("each version has a cipher suite")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some(identity) = identity else { return Arc::new(builder.with_no_client_auth()) };
    let mut config = builder.with_client_cert_resolver(identity.resolver());
    config.resumption = Resumption::disabled();
    Arc::new(config)
}
