//! A small certificate authority with P-256 keys, for `chronik-server init-secure` and for tests.
//!
//! The CAs of `init-secure` have `pathlen:0`, so the certificates that they issue cannot sign further certificates.

use auth::settings::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData,
};
use time::{Duration, OffsetDateTime};

use crate::certificate::Certificate;
use crate::error::KeyError;
use crate::pem;

const AUTHORITY_DAYS: i64 = 3650;
/// The most that Apple's systems accept from a private CA.
pub const CERTIFICATE_DAYS: i64 = 825;

/// Both are PEM.
#[derive(Debug)]
pub struct Issued {
    pub certificate: String,
    pub key: Secret,
}

pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// The certificate and key of a new authority.
    pub fn generate(name: &str) -> Result<Issued, KeyError> {
        let mut params = params(name, &[], AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(failed)?;
        Ok(Issued {
            certificate: params.self_signed(&key).map_err(failed)?.pem(),
            key: Secret::new(key.serialize_pem()),
        })
    }

    pub fn open(own: &Issued) -> Result<Authority, KeyError> {
        Ok(Authority::read(&format!("{}{}", own.certificate, own.key.expose()))?.0)
    }

    /// Reads PEM with a certificate and its key. Also returns the certificate alone, as PEM.
    pub fn read(text: &str) -> Result<(Authority, String), KeyError> {
        let blocks = pem::blocks(text).unwrap_or_default();
        let all =
            |label: &'static str| blocks.iter().filter(move |it| it.label == label).filter_map(|it| it.der.clone());
        let key = all("PRIVATE KEY").find_map(|der| KeyPair::try_from(der).ok());
        let key = key.ok_or_else(|| KeyError("the CA's key is missing or damaged".to_owned()))?;
        let certificate = all("CERTIFICATE")
            .filter_map(|der| Certificate::parse(der).ok())
            .find(|it| it.public_key == key.subject_public_key_info())
            .ok_or_else(|| KeyError("the CA's certificate is missing, or does not match its key".to_owned()))?;
        let issuer = Issuer::from_ca_cert_der(&certificate.der, key).map_err(failed)?;
        Ok((Authority(issuer), pem::encode("CERTIFICATE", &certificate.der)))
    }

    /// A certificate for servers and clients, with `hosts` (names or addresses) as its alternative names.
    pub fn issue(&self, name: &str, hosts: &[&str], days: i64) -> Result<Issued, KeyError> {
        let mut params = params(name, hosts, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // Python's strict checks demand it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.0).map_err(failed)?.pem();
        Ok(Issued { certificate, key: Secret::new(key.serialize_pem()) })
    }
}

fn params(name: &str, hosts: &[&str], days: i64) -> Result<CertificateParams, KeyError> {
    let mut params =
        CertificateParams::new(hosts.iter().map(|&host| host.to_owned()).collect::<Vec<_>>()).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // Another machine's clock may be behind.
    params.not_before = OffsetDateTime::now_utc() - Duration::days(1);
    params.not_after = params.not_before + Duration::days(days);
    Ok(params)
}

fn failed(error: rcgen::Error) -> KeyError {
    KeyError(format!("cannot make a certificate: {error}"))
}
