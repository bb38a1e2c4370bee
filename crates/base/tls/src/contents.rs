//! Reads the keys and certificates of a file or a setting, whatever its format.

use std::io::Read;

use auth::misplaced::{HIDDEN, REMEDY, shown};
use auth::settings::{File, Secret};
use rustls::pki_types::PrivateKeyDer;

use crate::certificate::Certificate;
use crate::der::{self, INTEGER, OCTET_STRING, OID, SEQUENCE};
use crate::error::{KeyError, Origin};
use crate::{java, pem, pkcs12};

/// A bundle of all public roots has about 200 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;
const PKCS7: &str = "a PKCS#7 bundle; convert it with `openssl pkcs7 -print_certs -in {file} -out chain.pem";

#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) keys: Vec<PrivateKeyDer<'static>>,
    pub(crate) certificates: Vec<Certificate>,
    /// What else there is, for the error that a key or certificate is missing.
    pub(crate) other: Option<String>,
}

pub(crate) struct Password<'a> {
    pub(crate) setting: String,
    pub(crate) value: Option<&'a Secret>,
}

impl Password<'_> {
    pub(crate) fn text(&self) -> &str {
        self.value.map_or("", Secret::expose)
    }

    /// The problem if this password does not open a key, in a store that is open.
    pub(crate) fn fails_for_key(&self, what: &str) -> String {
        match self.setting.strip_suffix("keystore.password") {
            Some(prefix) => format!("holds {what} with a password of its own; set {prefix}key.password"),
            None => self.fails(what),
        }
    }

    /// The problem if this password does not open `what`.
    pub(crate) fn fails(&self, what: &str) -> String {
        match self.value {
            Some(_) => format!(
                "holds {what} that {} does not open: the password is wrong, or the data is damaged",
                self.setting
            ),
            None => format!("holds {what} that needs a password; set {}", self.setting),
        }
    }
}

pub(crate) struct Passwords<'a> {
    pub(crate) store: Password<'a>,
    /// None: this is a trust store, whose private keys are skipped.
    pub(crate) key: Option<Password<'a>>,
}

impl Contents {
    pub(crate) fn read(file: &File, passwords: &Passwords) -> Result<Contents, KeyError> {
        let origin = Origin::file(file);
        let mut bytes = Vec::new();
        std::fs::File::open(&file.path)
            .and_then(|opened| opened.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| {
                origin.error(match &*shown(&file.path) {
                    HIDDEN => format!("is no file: {REMEDY}"),
                    _ => format!("cannot be read: {error}; check the path, the owner and the mode"),
                })
            })?;
        Contents::parse(&bytes, passwords).map_err(|problem| origin.error(problem))
    }

    /// The error continues a sentence about the file.
    pub(crate) fn parse(bytes: &[u8], passwords: &Passwords) -> Result<Contents, String> {
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("is larger than {} MiB, so it is no key store; check the path", FILE_BYTES_MAX >> 20));
        }
        if bytes.starts_with(&java::JKS) {
            return java::read(bytes, passwords);
        }
        if bytes.starts_with(&java::JCEKS) {
            return Err(format!("is a JCEKS key store, which is not supported; {}", java::CONVERT));
        }
        let mut contents = Contents::default();
        if let Some(text) = pem::text(bytes) {
            pem::blocks(&text)?.into_iter().try_for_each(|block| contents.add(block, passwords))?;
            return Ok(contents);
        }
        let tags: Vec<u8> = der::inside(bytes).iter().map(|field| field.tag).collect();
        let label = match (bytes, &tags[..]) {
            ([SEQUENCE, ..], [INTEGER, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE]) => {
                return pkcs12::read(bytes, passwords);
            }
            ([SEQUENCE, ..], [INTEGER, SEQUENCE, OCTET_STRING, ..]) => "PRIVATE KEY",
            ([SEQUENCE, ..], [INTEGER, INTEGER, ..]) => "RSA PRIVATE KEY",
            ([SEQUENCE, ..], [INTEGER, OCTET_STRING, ..]) => "EC PRIVATE KEY",
            ([SEQUENCE, ..], [SEQUENCE, OCTET_STRING]) => "ENCRYPTED PRIVATE KEY",
            ([SEQUENCE, ..], [SEQUENCE, SEQUENCE, _]) => "CERTIFICATE",
            ([SEQUENCE, ..], [OID, ..]) => return Err(format!("holds {PKCS7} -inform DER`")),
            _ => return Err(unknown_format(bytes)),
        };
        // Certificates in DER may follow each other.
        for field in der::fields(bytes).into_iter().filter(|field| field.tag == SEQUENCE) {
            contents.add(pem::Block { label: label.to_owned(), der: Some(field.whole.to_vec()) }, passwords)?;
        }
        Ok(contents)
    }

    fn add(&mut self, block: pem::Block, passwords: &Passwords) -> Result<(), String> {
        match (&*block.label, block.der, &passwords.key) {
            ("CERTIFICATE" | "X509 CERTIFICATE", Some(der), _) => self.certificates.push(Certificate::parse(der)?),
            // Leaving these out would silently shorten a chain, or what is trusted.
            ("PKCS7", ..) => return Err(format!("holds {PKCS7}`")),
            ("TRUSTED CERTIFICATE", ..) => {
                return Err("holds a certificate with OpenSSL's trust settings; \
                            convert it with `openssl x509 -in {file} -out certificate.pem`"
                    .to_owned());
            }
            ("PRIVATE KEY", Some(der), Some(_)) => self.keys.push(PrivateKeyDer::Pkcs8(der.into())),
            ("RSA PRIVATE KEY", Some(der), Some(_)) => self.keys.push(PrivateKeyDer::Pkcs1(der.into())),
            ("EC PRIVATE KEY", Some(der), Some(_)) => self.keys.push(PrivateKeyDer::Sec1(der.into())),
            ("ENCRYPTED PRIVATE KEY", Some(der), Some(password)) => {
                self.keys.push(pkcs12::decrypt_key(&der, password)?)
            }
            (_, None, Some(_)) => {
                return Err(format!("holds a key with OpenSSL's old encryption (DEK-Info); {}", pkcs12::CONVERT_KEY));
            }
            ("EC PARAMETERS", ..) => {}
            ("CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST", ..) => {
                self.other = Some("a certificate request, which a CA has yet to sign".to_owned());
            }
            ("OPENSSH PRIVATE KEY", ..) => {
                self.other = Some("an SSH key, which `ssh-keygen -p -m PKCS8 -f {file}` converts in place".to_owned());
            }
            (label, ..) => self.other = Some(format!("a PEM block {label}")),
        }
        Ok(())
    }

    /// Says that `wanted` is missing, and what is there instead.
    pub(crate) fn lack(&self, wanted: &str) -> String {
        let found = [
            (!self.keys.is_empty()).then(|| "a private key".to_owned()),
            match self.certificates.len() {
                0 => None,
                1 => Some("a certificate".to_owned()),
                count => Some(format!("{count} certificates")),
            },
            self.other.clone(),
        ];
        match found.into_iter().flatten().collect::<Vec<_>>().join(" and ") {
            found if found.is_empty() => format!("holds no {wanted}"),
            found => format!("holds no {wanted}, only {found}"),
        }
    }
}

fn unknown_format(bytes: &[u8]) -> String {
    let decoded = std::str::from_utf8(bytes).ok().and_then(pem::base64);
    match (bytes.trim_ascii(), decoded) {
        ([], _) => "is empty; put the key or the certificates there, as PEM, PKCS#12 or JKS".to_owned(),
        // A length that is left open is BER, which some exporters write.
        ([SEQUENCE, 0x80, ..], _) => format!("seems to be PKCS#12 in the BER encoding; {}", pkcs12::CONVERT),
        ([SEQUENCE, 0x81..=0x83, ..], _) => {
            "is damaged or incomplete DER or PKCS#12; copy it again, as binary".to_owned()
        }
        (_, Some(inner)) if pem::text(&inner).is_some() || matches!(inner[..], [SEQUENCE | 0xfe, _, ..]) => {
            "is encoded in base64; decode it with `base64 -d {file} > decoded`".to_owned()
        }
        _ => "is not PEM, DER, PKCS#12 or JKS; PEM has a line such as -----BEGIN CERTIFICATE-----".to_owned(),
    }
}
