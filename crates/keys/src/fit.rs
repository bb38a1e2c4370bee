//! Whether the other end will accept a broker's own certificate. The tests are those of a handshake.

use rustls::client::verify_server_name;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};
use security::settings::{KeyStore, PeerTls};

use crate::error::KeyError;
use crate::identity::Identity;
use crate::trust::Trusted;
use crate::verify::Verifier;

/// Fails if the certificate is not valid for `host`.
pub fn check_host(keystore: &KeyStore, host: &str) -> Result<(), KeyError> {
    let Identity { leaf, origin, .. } = Identity::load(keystore)?;
    let both = ParsedCertificate::try_from(&leaf.der).ok().zip(ServerName::try_from(host).ok());
    if both.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok()) {
        return Ok(());
    }
    let kind = if host.parse::<std::net::IpAddr>().is_ok() { "IP" } else { "DNS" };
    Err(origin.error(format!(
        "holds a certificate for {:?}, not for the advertised host {host}; have it issued with \
         subjectAltName={kind}:{host}, or advertise a host that it names",
        leaf.alternative_names
    )))
}

/// Fails if a peer with the same trust store would refuse the certificate's chain. Dates are left to
/// [`crate::Loaded::check_dates`].
pub fn check_trusted(tls: &PeerTls) -> Result<(), KeyError> {
    let Identity { key, leaf, origin, expires_ms, .. } = Identity::load(&tls.keystore)?;
    let (verifier, now) = (Verifier::new(Trusted::load(&tls.truststore)?), UnixTime::now());
    let is_current = (*leaf.valid_ms.start()..=expires_ms).contains(&(now.as_secs() as i64 * 1000));
    let why = match verifier.verify_client_cert(&leaf.der, &key.cert[1..], now) {
        Err(Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            "it has no CA of this certificate".to_owned()
        }
        Err(other) if is_current => other.to_string(),
        _ => return Ok(()),
    };
    Err(origin.error(format!(
        "holds the certificate {}, which peer.ssl.truststore.location does not trust ({why}); add its CA to that store \
         on all brokers, and intermediate CAs to the key store, or have it issued by the peers' CA",
        leaf.name()
    )))
}

/// Words for a failed handshake that rustls names only by an identifier.
pub fn explain(error: &Error) -> Option<&'static str> {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
    // rustls does not export the type of this error.
    format!("{other:?}").contains("UnsupportedCertVersion").then_some(
        "its certificate, or an intermediate CA's, is of X.509 version 1, which is not supported; sign it again with an \
         extension: `openssl x509 -req -in request.csr -CA ca.pem -CAkey ca.key -extfile <(echo extendedKeyUsage=clientAuth)`",
    )
}
