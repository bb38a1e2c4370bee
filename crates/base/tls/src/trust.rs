//! The certificates of a trust store. Each admits itself; only a CA's also admits those that it has signed.

use auth::settings::TrustStore;
use rustls::pki_types::{CertificateDer, TrustAnchor};
use rustls::{DistinguishedName, RootCertStore};

use crate::certificate::Certificate;
use crate::contents::{Contents, Password, Passwords};
use crate::error::{KeyError, Origin};
use crate::flaw::{Flaw, FlawKind};

const WEAK: &str = "whose key is too weak or not supported, so it admits nobody; replace it by one with RSA from 2048 \
                    to 8192 bits, P-256, P-384, P-521 or Ed25519";
const UNCLEAR: &str = "which does not say that it is a CA, so it admits only itself; if it signs others, issue it \
                       again with the same key and basicConstraints=CA:TRUE";

/// The authorities that the system trusts, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Certificates that rustls cannot
/// read are left out, because one of them would make an HTTP client unusable.
pub fn system_authorities() -> impl Iterator<Item = CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs().certs;
    found.into_iter().filter(|der| RootCertStore::empty().add(der.clone()).is_ok())
}

#[derive(Debug, Default)]
pub(crate) struct Trusted {
    /// The CAs.
    pub(crate) anchors: Vec<TrustAnchor<'static>>,
    pub(crate) certificates: Vec<Certificate>,
    /// Clients choose their certificate by these.
    pub(crate) issuer_hints: Vec<DistinguishedName>,
    pub(crate) doubts: Vec<Flaw>,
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
        let (certificates, mut roots) = (contents.certificates, RootCertStore::empty());
        let about = |it: &Certificate, problem| origin.error(format!("holds the certificate {}, {problem}", it.name()));
        for authority in certificates.iter().filter(|it| it.may_sign == Some(true)) {
            roots.add(authority.der.clone()).map_err(|_| about(authority, "which is malformed; remove it"))?;
        }
        let weak = certificates.iter().find(|it| !it.has_supported_key).map(|it| about(it, WEAK));
        let unclear =
            certificates.iter().find(|it| it.may_sign.is_none() && it.is_self_issued()).map(|it| about(it, UNCLEAR));
        let doubts = weak.into_iter().chain(unclear).map(|why| FlawKind::Doubt.because(why)).collect();
        let hint = |it: &Certificate| if it.may_sign == Some(true) { it.subject.clone() } else { it.issuer.clone() };
        let issuer_hints = certificates.iter().map(|it| hint(it).into()).collect();
        Ok(Trusted { anchors: roots.roots, certificates, issuer_hints, doubts })
    }

    pub(crate) fn of_the_system() -> Result<Trusted, KeyError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(system_authorities());
        if roots.is_empty() {
            return Err(KeyError(
                "this system trusts no certificates; set ssl.truststore.location, or install the package ca-certificates"
                    .to_owned(),
            ));
        }
        Ok(Trusted { anchors: roots.roots, ..Trusted::default() })
    }

    /// Whether the stores have a key in common, or a certificate of one was issued by one of the other.
    pub(crate) fn overlaps(&self, other: &Trusted) -> bool {
        let is_below = |a: &Certificate, b: &Certificate| !a.is_self_issued() && a.issuer == b.subject;
        let meet = |a: &Certificate, b: &Certificate| a.public_key == b.public_key || is_below(a, b) || is_below(b, a);
        self.certificates.iter().any(|a| other.certificates.iter().any(|b| meet(a, b)))
    }
}
