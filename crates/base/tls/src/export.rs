//! Converts key stores and trust stores to PEM, for libraries that read nothing else.

use auth::settings::{KeyStore, Secret, TrustStore};
use rustls::pki_types::PrivateKeyDer;

use crate::error::KeyError;
use crate::identity::Identity;
use crate::pem::encode;
use crate::trust::Trusted;

pub fn trusted(store: &TrustStore) -> Result<String, KeyError> {
    Ok(Trusted::load(store)?.certificates.iter().map(|it| encode("CERTIFICATE", &it.der)).collect())
}

/// The chain, and the key without encryption.
pub fn identity(store: &KeyStore) -> Result<(String, Secret), KeyError> {
    let Identity { key, der, .. } = Identity::load(store)?;
    let label = match der {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok((key.cert.iter().map(|der| encode("CERTIFICATE", der)).collect(), Secret::new(encode(label, der.secret_der()))))
}
