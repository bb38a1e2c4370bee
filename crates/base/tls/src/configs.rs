//! The configurations of rustls for listeners, peers and clients. None allows early data.

use std::sync::Arc;

use auth::settings::{KeyStore, Tls, TrustStore};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{ALL_VERSIONS, ClientConfig, ServerConfig, SupportedProtocolVersion};

use crate::error::KeyError;
use crate::identity::Identity;
use crate::suites;
use crate::trust::Trusted;
use crate::verify::Verifier;

#[derive(Debug)]
pub struct PeerConfigs {
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
}

pub(crate) fn server(
    tls: &Tls,
    identity: &Identity,
    verifier: Option<Verifier>,
) -> Result<Arc<ServerConfig>, KeyError> {
    let (cipher_suites, versions) = suites::choose(tls, identity.key.key.algorithm())?;
    let provider = CryptoProvider { cipher_suites, ..crate::provider() };
    Ok(accepting(provider, &versions, identity, verifier.map(Arc::new)))
}

/// Mutual TLS 1.3. Both ends apply the same rules, and the dialer also checks the host.
pub(crate) fn peer(identity: &Identity, verifier: Verifier) -> Arc<PeerConfigs> {
    let verifier = Arc::new(verifier);
    let server = accepting(crate::provider(), &[&TLS13], identity, Some(verifier.clone()));
    Arc::new(PeerConfigs { server, client: dialing(&[&TLS13], Some(identity), verifier) })
}

/// Without `trusted`, the system's roots are trusted.
pub fn client(
    trusted: Option<&TrustStore>,
    identity: Option<&KeyStore>,
    checks_host: bool,
) -> Result<Arc<ClientConfig>, KeyError> {
    let trusted = Arc::new(trusted.map_or_else(Trusted::of_the_system, Trusted::load)?);
    let verifier = Verifier { checks_host, ..Verifier::new(trusted) };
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
