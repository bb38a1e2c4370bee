//! Loads keys and certificates from files, checks them, and builds the TLS configurations of brokers and clients.
//!
//! The content of a file decides how it is read: PEM, DER, PKCS#12 or JKS. Every function here reads files and may derive keys
//! from passwords, so none belongs on an executor.

mod adapted;
mod boundary;
mod certificate;
mod chain;
mod configs;
mod contents;
mod curves;
mod der;
mod error;
pub mod export;
mod fit;
mod flaw;
mod identity;
pub mod issue;
mod java;
mod load;
mod pem;
mod pkcs12;
mod refusal;
mod subject;
mod suites;
#[cfg(test)]
mod tests;
mod trust;
mod verify;

pub use configs::{PeerConfigs, client};
pub use error::KeyError;
pub use fit::{AdmittedClient, check_client};
pub use flaw::{Flaw, FlawKind};
pub use load::{Loaded, Loader};
pub use refusal::explain;
pub use subject::subject;
pub use trust::system_authorities;

#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange, but the alternative needs a large C build")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
