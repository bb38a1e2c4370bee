//! PKCS#12 key stores, and encrypted PKCS#8 keys, which have the same ciphers.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::PrivateKeyDer;

use crate::certificate::Certificate;
use crate::contents::{Contents, Password, Passwords};
use crate::der::{EXPLICIT_0, INTEGER, OCTET_STRING, OID, SEQUENCE, encode};

pub(crate) const CONVERT: &str = "convert it with `openssl pkcs12 -legacy -in {file} -out store.pem`";
pub(crate) const CONVERT_KEY: &str =
    "convert the key with `openssl pkcs8 -topk8 -v2 aes-256-cbc -in {file} -out key.pem`";

pub(crate) fn read(bytes: &[u8], passwords: &Passwords) -> Result<Contents, String> {
    // librdkafka's users know only the key's password.
    let password = passwords.key.as_ref().filter(|key| passwords.store.value.is_none() && key.value.is_some());
    let password = password.unwrap_or(&passwords.store);
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.text()).map_err(|error| match error {
        Error::MacError(_) => password.fails("a PKCS#12 store"),
        error => format!("is a PKCS#12 store that cannot be read ({error}); {CONVERT}"),
    })?;
    // As in Java, a key store that serves as a trust store does not make the issuers of its own certificate trusted.
    let takes_all = passwords.key.is_some() || archive.keys.is_empty();
    let certificates = archive.certs.iter().filter(|bag| takes_all || bag.trusted || bag.local_key_id.is_some());
    Ok(Contents {
        keys: archive.keys.iter().map(|bag| PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())).collect(),
        certificates: certificates
            .map(|bag| Certificate::parse(bag.cert.as_der().to_vec()))
            .collect::<Result<_, _>>()?,
        other: None,
    })
}

/// Reads the key as the only entry of a PKCS#12 store. The `pkcs8` crate alone lacks PBE-SHA1-3DES, which Kafka's users choose
/// because Java reads it, and it puts no bound on the iterations.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &Password) -> Result<PrivateKeyDer<'static>, String> {
    const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let typed = |oid: &[u8], value: &[u8]| encode(SEQUENCE, &[&encode(OID, &[oid]), &encode(EXPLICIT_0, &[value])]);
    let list_of = |entry: &[u8]| typed(DATA, &encode(OCTET_STRING, &[&encode(SEQUENCE, &[entry])]));
    let store = encode(SEQUENCE, &[&[INTEGER, 1, 3], &list_of(&list_of(&typed(SHROUDED_KEY_BAG, encrypted)))]);
    match Pkcs12Archive::from_pkcs12(&store, password.text()).map(|mut archive| archive.keys.pop()) {
        Ok(Some(bag)) => Ok(PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())),
        Ok(None) | Err(Error::UnsupportedEncryptionScheme | Error::DerError(_) | Error::InvalidParameters) => {
            Err(format!("holds a key whose encryption is not supported; {CONVERT_KEY}"))
        }
        Err(_) => Err(password.fails("an encrypted key")),
    }
}
