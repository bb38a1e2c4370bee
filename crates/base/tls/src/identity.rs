//! Builds a private key with its certificate chain from the entries of a key store, which may come in any order.
//!
//! A PEM key may be PKCS#8 (plain or encrypted), PKCS#1 or SEC1. A PKCS#12 or JKS file needs `ssl.keystore.password`,
//! and also `ssl.key.password` if the key has a different password.

use std::sync::Arc;

use auth::settings::{File, KeyStore};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::Certificate;
use crate::chain::Chain;
use crate::contents::{Contents, Password, Passwords};
use crate::error::{KeyError, Origin};
use crate::{curves, der};

pub(crate) struct Identity<'a> {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) der: PrivateKeyDer<'static>,
    pub(crate) chain: Chain,
    /// Of the certificates.
    pub(crate) origin: Origin<'a>,
}

impl<'a> Identity<'a> {
    pub(crate) fn load(store: &'a KeyStore) -> Result<Identity<'a>, KeyError> {
        let setting = |name: &str| format!("{}ssl.{name}", store.prefix);
        let of_store = || Password { setting: setting("keystore.password"), value: store.password.as_ref() };
        let of_key = match (&store.key_password, &store.password) {
            (None, Some(_)) => of_store(),
            (value, _) => Password { setting: setting("key.password"), value: value.as_ref() },
        };
        let passwords = Passwords { store: of_store(), key: Some(of_key) };
        let read = |file: &'a Option<File>, inline: Option<&str>, name: &str| match (file, inline) {
            (Some(file), _) => Ok(Some((Origin::file(file), Contents::read(file, &passwords)?))),
            (None, Some(text)) => {
                let origin = Origin::inline(setting(name));
                let contents = Contents::parse(text.as_bytes(), &passwords).map_err(|problem| origin.error(problem))?;
                Ok(Some((origin, contents)))
            }
            (None, None) => Ok::<_, KeyError>(None),
        };
        let first = read(&store.location, store.certificate_chain.as_deref(), "keystore.certificate.chain")?;
        let second = read(&store.key_location, store.key.as_ref().map(|key| key.expose()), "keystore.key")?;
        let Some((origin, contents)) = &first else {
            return Err(KeyError(format!("{} is not set; TLS needs a certificate", setting("keystore.location"))));
        };
        if contents.certificates.is_empty() {
            let remedy = format!("it needs the certificate, and {} may name the key", setting("key.location"));
            return Err(origin.error(format!("{}; {remedy}", contents.lack("certificate"))));
        }
        let (key_origin, with_keys) = second.as_ref().map_or((origin, contents), |(origin, it)| (origin, it));
        if with_keys.keys.is_empty() {
            let remedy = format!("add the key, or name its file in {}", setting("key.location"));
            return Err(key_origin.error(format!("{}; {remedy}", with_keys.lack("private key"))));
        }
        Identity::pair(&with_keys.keys, key_origin, &contents.certificates, origin)
    }

    pub(crate) fn pair(
        keys: &[PrivateKeyDer],
        key_origin: &Origin,
        certificates: &[Certificate],
        origin: &Origin<'a>,
    ) -> Result<Identity<'a>, KeyError> {
        let mut pairs: Vec<(&PrivateKeyDer, _, &Certificate)> = Vec::new();
        for der in keys {
            let key = curves::signing_key(der).ok_or_else(|| key_origin.error(unsupported(der)))?;
            let public_key = key.public_key();
            let own = certificates.iter().filter(|it| Some(&it.public_key[..]) == public_key.as_deref());
            // A renewed certificate may stand beside the old one.
            let leaf = own.max_by_key(|it| it.expires_ms());
            let is_new = |leaf: &&Certificate| pairs.iter().all(|(.., other)| other != leaf);
            pairs.extend(leaf.filter(is_new).map(|leaf| (der, key, leaf)));
        }
        let (der, key, leaf) = match &pairs[..] {
            [(der, key, leaf)] => (der.clone_key(), key.clone(), *leaf),
            [] => {
                return Err(key_origin.error(format!(
                    "holds a key that does not match the certificate {} or any other in {}; use the key that the \
                     certificate was requested with: `openssl pkey -pubout` and `openssl x509 -noout -pubkey` then print the same",
                    certificates[0].name(),
                    origin.name()
                )));
            }
            several => {
                let names: Vec<String> = several.iter().map(|(.., leaf)| leaf.name()).collect();
                return Err(key_origin.error(format!(
                    "holds several keys, for {}; keep one, in a Java key store with `keytool -delete -keystore {{file}} -alias NAME`",
                    names.join(" and ")
                )));
            }
        };
        let mut ordered = ordered(leaf, certificates);
        let key = Arc::new(CertifiedKey::new(ordered.iter().map(|it| it.der.clone()).collect(), key));
        Ok(Identity { key, der, chain: Chain { leaf: ordered.remove(0), issuers: ordered }, origin: origin.clone() })
    }

    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(SingleCertAndKey::from(self.key.clone()))
    }
}

/// The leaf, then its issuers in order. An issuer may have several certificates, renewed or cross-signed: all are sent.
fn ordered(leaf: &Certificate, all: &[Certificate]) -> Vec<Certificate> {
    let (mut chain, mut next) = (vec![leaf], 0);
    while let Some(&issued) = chain.get(next) {
        for issuer in all.iter().filter(|it| it.subject == issued.issuer && it.public_key != leaf.public_key) {
            if !chain.contains(&issuer) {
                chain.push(issuer);
            }
        }
        next += 1;
    }
    chain.into_iter().cloned().collect()
}

/// Names the kind of a key that cannot be used.
fn unsupported(key: &PrivateKeyDer) -> String {
    let rsa = |pkcs1: &[u8]| {
        let modulus = der::inside(pkcs1).get(1)?.content;
        let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
        Some(format!("an RSA key of {bits} bits"))
    };
    let named = |oid: &[u8]| match oid {
        b"\x2b\x81\x04\x00\x0a" => Some("a secp256k1 key".to_owned()),
        b"\x2b\x65\x71" => Some("an Ed448 key".to_owned()),
        b"\x2a\x86\x48\xce\x38\x04\x01" => Some("a DSA key".to_owned()),
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a" => Some("an RSA-PSS key".to_owned()),
        _ => None,
    };
    let fields = der::inside(key.secret_der());
    let kind = match (key, &fields[..]) {
        (PrivateKeyDer::Pkcs1(_), _) => rsa(key.secret_der()),
        (PrivateKeyDer::Sec1(_), [_, _, curve, ..]) => {
            der::fields(curve.content).iter().find_map(|it| named(it.content))
        }
        (_, [_, algorithm, inner, ..]) => match der::fields(algorithm.content)[..] {
            [oid, ..] if oid.content == b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01" => rsa(inner.content),
            ref oids => oids.iter().find_map(|it| named(it.content)),
        },
        _ => None,
    };
    format!(
        "holds {} that cannot be used; supported are RSA of 2048, 3072 or 4096 bits with exponent 65537, P-256, P-384, \
         P-521 and Ed25519. Make a key with `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256`, and get a certificate for it",
        kind.as_deref().unwrap_or("a damaged or unusual key")
    )
}
