//! Explains why a TLS handshake has failed, and what to do. In the texts, "it" is the other end.

use std::borrow::Cow;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

pub(crate) const KEY: &str = "a key of the chain is too weak or not supported; have the certificate issued with keys \
     of RSA from 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";
pub(crate) const NO_CA: &str = "the certificate is signed by one that is no CA, and such a one admits only itself; \
     if the signer is meant to be a CA, issue it again with the same key, basicConstraints=CA:TRUE and \
     keyUsage=keyCertSign";
const SIGNATURE: &str = "a signature of the chain is too weak or not supported, such as SHA-1; sign the certificate \
     again with SHA-256, and for RSA-PSS with `-sigopt rsa_pss_saltlen:digest`";
const USAGE: &str = "the extended key usage of the certificate, or of an intermediate CA, forbids this use; have it \
     issued with extendedKeyUsage=clientAuth for a client, and serverAuth for a broker";
const EXTENSION: &str = "the chain has a critical extension that is not supported; find it with \
     `openssl x509 -noout -text`, and have the certificate issued without it";
const NAMES: &str = "a name constraint of a CA forbids the certificate's names, or is for other names than hosts and \
     addresses; have it issued for permitted names, or by another CA";
const LENGTH: &str = "the chain has more intermediate CAs than a CA's path length allows, or more than six; have the \
     certificate issued by a higher CA, or add its own CA to the trust store";
const MALFORMED: &str =
    "a certificate of the chain is malformed; look at it with `openssl x509 -noout -text`, and have it issued again";

/// rustls prints it with `Debug`.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Refusal(Cow<'static, str>);

impl std::fmt::Debug for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

pub(crate) fn refused(why: impl Into<Cow<'static, str>>) -> Error {
    CertificateError::Other(OtherError(Arc::new(Refusal(why.into())))).into()
}

/// The causes that have an alert of their own stay rustls's, so that the other end learns them.
pub(crate) fn of_webpki(error: webpki::Error) -> Error {
    use webpki::Error as E;
    refused(match error {
        E::UnknownIssuer => return CertificateError::UnknownIssuer.into(),
        E::InvalidSignatureForPublicKey => return CertificateError::BadSignature.into(),
        E::CertExpired { time, not_after } => return CertificateError::ExpiredContext { time, not_after }.into(),
        E::CertNotValidYet { time, not_before } => {
            return CertificateError::NotValidYetContext { time, not_before }.into();
        }
        E::EndEntityUsedAsCa => NO_CA,
        E::UnsupportedSignatureAlgorithmContext(_) => SIGNATURE,
        E::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => KEY,
        E::RequiredEkuNotFoundContext(_) | E::EmptyEkuExtension => USAGE,
        E::UnsupportedCriticalExtension => EXTENSION,
        E::NameConstraintViolation | E::UnsupportedNameType => NAMES,
        E::PathLenConstraintViolated | E::MaximumPathDepthExceeded => LENGTH,
        _ => MALFORMED,
    })
}

/// Words for a handshake that has failed at a listener. `None`: the fault is this process's own.
pub fn explain(error: &Error) -> Option<&str> {
    Some(match error {
        Error::InvalidCertificate(fault) => explain_certificate(fault),
        Error::NoCertificatesPresented => {
            "it showed no certificate, and ssl.client.auth requires one; give it a key store. Java shows only a \
             certificate whose CA is in this listener's trust store"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "it takes this broker's certificate for expired; check that certificate's dates, and the client's clock"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::DecryptError,
        ) => {
            "it refuses this broker's certificate; add the broker's CA to the client's trust store, and connect by a \
             host that the certificate names"
        }
        Error::AlertReceived(_) => "it has broken off the handshake; the client's log says why",
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired,
        ) => "it offers no version of TLS that ssl.enabled.protocols has; enable TLSv1.2 or TLSv1.3 at both ends",
        Error::PeerIncompatible(_) => {
            "it has no cipher suite, curve or signature in common with this listener; it needs ECDHE on X25519, P-256 \
             or P-384, with AES-GCM or ChaCha20, and one of ssl.cipher.suites"
        }
        // OpenSSL sends its refusal unencrypted, where TLS 1.3 expects it encrypted.
        Error::DecryptError
        | Error::InvalidMessage(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. }
        | Error::PeerSentOversizedRecord
        | Error::PeerMisbehaved(_) => {
            "it sent something that is not valid TLS at this point; check that the client trusts the broker's CA, and \
             that no proxy changes the connection"
        }
        _ => return None,
    })
}

fn explain_certificate(fault: &CertificateError) -> &str {
    match fault {
        CertificateError::Other(other) => other.0.downcast_ref::<Refusal>().map_or(MALFORMED, |why| &why.0),
        CertificateError::UnknownIssuer => {
            "the certificate is not from a trusted CA; add its CA to the trust store, or itself if it is self-signed, \
             and intermediate CAs to the key store that holds the certificate"
        }
        CertificateError::BadSignature => {
            "a signature is wrong: the trusted CA of that name has another key, or the key is not the certificate's; \
             add the right CA to the trust store"
        }
        CertificateError::ExpiredContext { .. } => "the certificate, or an intermediate CA's, has expired; renew it",
        CertificateError::NotValidYetContext { .. } => {
            "the certificate, or an intermediate CA's, is not valid yet; check this machine's clock"
        }
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => KEY,
        _ => MALFORMED,
    }
}

pub(crate) fn words(error: &Error) -> &str {
    explain(error).unwrap_or(MALFORMED)
}
