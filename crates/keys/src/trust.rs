//! The certificates that are trusted.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use security::settings::TrustStore;

use crate::certificate::Certificate;
use crate::contents::{Contents, Password, Passwords};
use crate::error::{KeyError, Origin};

#[derive(Debug)]
pub(crate) struct Trusted {
    /// Never empty.
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) certificates: Vec<Certificate>,
}

impl Trusted {
    pub(crate) fn load(store: &TrustStore) -> Result<Trusted, KeyError> {
        let setting = |name: &str| format!("{}ssl.truststore.{name}", store.prefix);
        let passwords =
            Passwords { store: Password { setting: setting("password"), value: store.password.as_ref() }, key: None };
        let (origin, contents) = match (&store.location, &store.certificates) {
            (Some(file), _) => (Origin::file(file), Contents::read(file, &passwords)?),
            (None, Some(text)) => {
                let origin = Origin::inline(setting("certificates"));
                let contents = Contents::parse(text.as_bytes(), &passwords).map_err(|problem| origin.error(problem))?;
                (origin, contents)
            }
            (None, None) => {
                return Err(KeyError(format!("{} is not set; name the CA's certificate", setting("location"))));
            }
        };
        if contents.certificates.is_empty() {
            return Err(origin.error(format!("{}; it needs the CA's certificate", contents.lack("certificate"))));
        }
        let mut roots = RootCertStore::empty();
        for certificate in &contents.certificates {
            roots.add(certificate.der.clone()).map_err(|error| {
                origin.error(format!(
                    "holds the certificate {}, which cannot be used ({error}); remove it",
                    certificate.name()
                ))
            })?;
        }
        Ok(Trusted { roots: Arc::new(roots), certificates: contents.certificates })
    }

    pub(crate) fn of_the_system() -> Result<Trusted, KeyError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(KeyError(
                "this system trusts no certificates; set ssl.truststore.location, or install the package ca-certificates"
                    .to_owned(),
            ));
        }
        Ok(Trusted { roots: Arc::new(roots), certificates: Vec::new() })
    }

    /// Whether this very certificate is trusted, and valid. Java and OpenSSL accept such a one although it calls itself a CA, as
    /// all do that `openssl req -x509` makes.
    pub(crate) fn has(&self, presented: &CertificateDer, now: UnixTime) -> bool {
        let now_ms = now.as_secs() as i64 * 1000;
        self.certificates.iter().any(|it| it.der == *presented && it.valid_ms.contains(&now_ms))
    }
}

/// Whether a certificate could be accepted by both stores: they have a CA in common, or a CA of one was issued by one of the other.
pub fn share_a_root(one: &TrustStore, other: &TrustStore) -> Result<bool, KeyError> {
    let (one, other) = (Trusted::load(one)?.certificates, Trusted::load(other)?.certificates);
    let is_below = |a: &Certificate, b: &Certificate| !a.is_self_issued() && a.issuer == b.subject;
    Ok(one.iter().any(|a| other.iter().any(|b| a.public_key == b.public_key || is_below(a, b) || is_below(b, a))))
}
