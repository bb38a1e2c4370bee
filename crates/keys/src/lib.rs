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
mod fit;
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
pub use fit::{check_host, check_trusted, explain};
pub use subject::subject;
pub use trust::share_a_root;

#[derive(Debug)]
pub struct Loaded<T> {
    pub config: Arc<T>,
    /// When the certificate, or one of its issuers in the key store, expires. It may lie in the past.
    pub expires_ms: i64,
    /// When the certificate becomes valid.
    pub starts_ms: i64,
    /// The certificate's file and setting. `None`: there is no certificate, and both times are 0.
    origin: Option<String>,
}

impl<T> Loaded<T> {
    pub fn without_certificate(config: T) -> Loaded<T> {
        Loaded { config: Arc::new(config), expires_ms: 0, starts_ms: 0, origin: None }
    }

    fn of(config: Arc<T>, identity: &identity::Identity) -> Loaded<T> {
        let (starts_ms, origin) = (*identity.leaf.valid_ms.start(), Some(identity.origin.name()));
        Loaded { config, expires_ms: identity.expires_ms, starts_ms, origin }
    }

    /// Fails if the certificate has expired, or is not valid yet.
    pub fn check_dates(&self, now_ms: i64) -> Result<(), KeyError> {
        let Some(origin) = &self.origin else { return Ok(()) };
        let time = |ms: i64| {
            let at = time::OffsetDateTime::from_unix_timestamp(ms / 1000).unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
            format!("{} {:02}:{:02} UTC", at.date(), at.hour(), at.minute())
        };
        let problem = if now_ms > self.expires_ms {
            format!(
                "has expired, or an issuer's there has, at {}; replace it with a renewed one",
                time(self.expires_ms)
            )
        } else if now_ms < self.starts_ms {
            format!("is not valid before {}; check this machine's clock, or wait until then", time(self.starts_ms))
        } else {
            return Ok(());
        };
        Err(KeyError(format!("the certificate in {origin} {problem}")))
    }
}

/// The cryptography of every TLS configuration.
#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange, but the alternative needs a large C build")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
