//! Parses an X.509 certificate into the fields that this crate checks.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{GeneralName, SubjectPublicKeyInfo, X509Certificate, X509Version, parse_x509_certificate};
use x509_parser::public_key::PublicKey;

use crate::curves::ALGORITHMS;
use crate::der;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    /// Subject, issuer and public key are DER.
    pub(crate) subject: Vec<u8>,
    pub(crate) issuer: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    pub(crate) valid_ms: RangeInclusive<i64>,
    pub(crate) has_supported_key: bool,
    /// Whether it is a CA's. `None`: it does not say, which counts as no.
    pub(crate) may_sign: Option<bool>,
    /// How many intermediate CAs may follow it.
    pub(crate) path_length_max: usize,
    /// Whether it has the extended key usage that stands for all.
    pub(crate) has_any_usage: bool,
    /// Whether its extended key usage, if it has one, allows both ends of a connection.
    pub(crate) serves_both_ends: bool,
    /// Host names, addresses and URIs.
    pub(crate) alternative_names: Vec<String>,
}

impl Certificate {
    /// The error continues a sentence about the file.
    pub(crate) fn parse(der: Vec<u8>) -> Result<Certificate, String> {
        let (_, parsed) = parse_x509_certificate(&der).map_err(|_| {
            "holds a certificate that is damaged or not X.509; look at it with `openssl x509 -text -in {file}`"
                .to_owned()
        })?;
        let usage = parsed.extended_key_usage().ok().flatten().map(|it| it.value);
        let constraints = parsed.basic_constraints().ok().flatten();
        let names = parsed.subject_alternative_name().ok().flatten();
        let validity = parsed.validity();
        Ok(Certificate {
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            public_key: parsed.public_key().raw.to_vec(),
            valid_ms: validity.not_before.timestamp() * 1000..=validity.not_after.timestamp() * 1000,
            has_supported_key: is_supported(parsed.public_key()),
            may_sign: may_sign(&parsed),
            path_length_max: constraints
                .and_then(|it| it.value.path_len_constraint)
                .map_or(usize::MAX, |it| it as usize),
            has_any_usage: usage.is_some_and(|usage| usage.any),
            serves_both_ends: usage.is_none_or(|usage| usage.any || (usage.server_auth && usage.client_auth)),
            alternative_names: names.iter().flat_map(|names| &names.value.general_names).filter_map(text).collect(),
            der: der.clone().into(),
        })
    }

    pub(crate) fn expires_ms(&self) -> i64 {
        *self.valid_ms.end()
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// For errors: the subject, quoted.
    pub(crate) fn name(&self) -> String {
        format!("{:?}", crate::subject(&self.der).unwrap_or_default())
    }

    /// A wildcard matches only itself. Host names have no case, but the path of a URI has.
    pub(crate) fn has_one_of(&self, names: &[String]) -> bool {
        let is_same = |own: &str, name: &str| match (own.parse::<IpAddr>(), name.parse::<IpAddr>()) {
            (Ok(own), Ok(name)) => own == name,
            _ => own == name || (!own.contains(':') && own.eq_ignore_ascii_case(name)),
        };
        self.alternative_names.iter().any(|own| names.iter().any(|name| is_same(own, name)))
    }
}

/// The rules of OpenSSL. Old roots are of version 1, which has no extensions.
fn may_sign(certificate: &X509Certificate) -> Option<bool> {
    if certificate.version() == X509Version::V1 {
        return Some(certificate.subject().as_raw() == certificate.issuer().as_raw());
    }
    let (Ok(constraints), Ok(usage)) = (certificate.basic_constraints(), certificate.key_usage()) else {
        return Some(false);
    };
    // As in Java, a key usage can deny it, but not grant it.
    if usage.is_some_and(|it| !it.value.key_cert_sign()) { Some(false) } else { constraints.map(|it| it.value.ca) }
}

fn is_supported(key: &SubjectPublicKeyInfo) -> bool {
    let is_known = |id: &der::Field| ALGORITHMS.all.iter().any(|it| *it.public_key_alg_id() == *id.content);
    let has_supported_size = match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => (256..=1024).contains(&rsa.modulus.iter().skip_while(|byte| **byte == 0).count()),
        _ => true,
    };
    has_supported_size && der::inside(key.raw).first().is_some_and(is_known)
}

fn text(name: &GeneralName) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) | GeneralName::URI(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address =
                <[u8; 4]>::try_from(bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
