//! Mutual TLS between brokers, before the hello: the setting, and what to tell the operator when TLS fails.
//!
//! ```text
//! peer.tls   accepts         dials
//! off        plain           plain
//! prefer     plain and TLS   TLS; if that fails, plain
//! require    TLS             TLS
//! ```
//!
//! *Invariants*: one cause always gives the same text, because the callers log a text only when it changes.
//! *Not here*: which certificates are accepted (the crate `tls`).

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use net::stream::tls::HandshakeError;
use rustls::{AlertDescription, CertificateError, ClientConfig, ServerConfig};

/// The reason with which a hello without TLS is refused. It tells nothing about the cluster. Dialers recognise
/// the text.
pub(super) const REQUIRED: &str =
    "the broker has peer.tls=require, and the connection has no TLS: set peer.tls and peer.ssl.* on the dialing broker";

/// `peer.tls`, unless it is off.
#[derive(Clone)]
pub struct PeerTls {
    pub is_required: bool,
    /// These are asked at each handshake, because certificates are reloaded.
    pub server: Rc<dyn Fn() -> Arc<ServerConfig>>,
    pub client: Rc<dyn Fn() -> Arc<ClientConfig>>,
}

/// The error of TLS itself, in a handshake or in a later read.
pub(super) fn cause_of(error: &io::Error) -> Option<&rustls::Error> {
    match HandshakeError::of(error) {
        Some(HandshakeError::Tls(cause)) => Some(cause),
        _ => error.get_ref()?.downcast_ref(),
    }
}

/// The cause of a failed handshake, and the remedy. "It" is the other broker.
pub(super) fn explain(error: &io::Error) -> String {
    const CLOSED: &str = "it closed the connection during the handshake. Unless it has just stopped, it has \
                          peer.tls=off or runs an earlier build";
    match (cause_of(error), HandshakeError::of(error), error.kind()) {
        (Some(rustls::Error::InvalidCertificate(fault)), ..) => explain_certificate(fault),
        (Some(rustls::Error::NoCertificatesPresented), ..) => {
            "it showed no certificate. If it is a client, it has the wrong port: this one is for brokers".into()
        }
        (Some(rustls::Error::AlertReceived(alert)), ..) => explain_alert(*alert),
        (None, Some(HandshakeError::PlainText), _) => "it does not speak TLS: is that port its --raft-addr?".into(),
        (None, _, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe) => {
            CLOSED.into()
        }
        _ => error.to_string(),
    }
}

fn explain_certificate(fault: &CertificateError) -> String {
    match fault {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is not from a CA that this broker trusts. Compare its peer.ssl.keystore.location with \
             this broker's peer.ssl.truststore.location"
                .into()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired. Replace the file of its peer.ssl.keystore.location".into()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet. Check the clocks of both machines".into()
        }
        CertificateError::NotValidForNameContext { .. } => {
            format!("its {fault}. Issue it for the host that --peers, DNS or its --raft-addr gives")
        }
        CertificateError::Other(other) => format!("its certificate is refused: {other}"),
        other => format!("its certificate is refused: {other}"),
    }
}

fn explain_alert(alert: AlertDescription) -> String {
    let remedy = match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "Add this broker's CA to its peer.ssl.truststore.location"
        }
        AlertDescription::CertificateExpired => "Check the clocks, and the dates of peer.ssl.keystore.location",
        _ => "Its log says why; check the names in this broker's certificate, and its peer.ssl.allowed.names",
    };
    format!("it refuses this broker with the alert {alert:?}. {remedy}")
}
