//! Keys and certificates as people have them, and the TLS configurations that they make.
//!
//! The content of a file decides how it is read: PEM, DER, PKCS#12 or JKS. Every function here reads files and may derive keys
//! from passwords, so none belongs on an executor.

mod certificate;
mod configs;
mod contents;
mod der;
mod error;
pub mod export;
mod identity;
pub mod issue;
mod java;
mod pem;
mod pkcs12;
mod subject;
mod suites;
#[cfg(test)]
mod tests;
mod trust;
mod verify;

use std::sync::Arc;

pub use configs::{PeerConfigs, client, peer, server};
pub use error::KeyError;
pub use subject::subject;
pub use trust::share_a_root;

#[derive(Debug)]
pub struct Loaded<T> {
    pub config: Arc<T>,
    /// When the certificate, or one of its issuers in the key store, expires. It may lie in the past.
    pub expires_ms: i64,
}

/// The cryptography of every TLS configuration.
#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange, but the alternative needs a large C build")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
