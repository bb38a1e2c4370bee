//! PKCS#12 key stores, and encrypted PKCS#8 keys, which have the same ciphers.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::PrivateKeyDer;

use crate::certificate::Certificate;
use crate::contents::{Contents, Password, Passwords};
use crate::der::{self, EXPLICIT_0, INTEGER, OCTET_STRING, OID, SEQUENCE, encode};

pub(crate) const CONVERT: &str = "convert it with `openssl pkcs12 -legacy -in {file} -out store.pem`";
pub(crate) const CONVERT_KEY: &str =
    "convert the key with `openssl pkcs8 -topk8 -v2 aes-256-cbc -in {file} -out key.pem`";
const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const SHROUDED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";

pub(crate) fn read(bytes: &[u8], passwords: &Passwords) -> Result<Contents, String> {
    // librdkafka's users know only the key's password.
    let password = passwords.key.as_ref().filter(|key| passwords.store.value.is_none() && key.value.is_some());
    let password = password.unwrap_or(&passwords.store);
    let (archive, has_keys) = match Pkcs12Archive::from_pkcs12(bytes, password.text()) {
        Ok(archive) => {
            let has_keys = !archive.keys.is_empty();
            (archive, has_keys)
        }
        Err(Error::MacError(_)) => return Err(password.fails("a PKCS#12 store")),
        // The checksum comes first, so it was right.
        Err(error) if is_wrong_password(&error) => (read_in_parts(bytes, passwords)?, true),
        Err(error) => return Err(unreadable(&error)),
    };
    // As in Java, a key store that serves as a trust store does not make the issuers of its own certificate trusted.
    let takes_all = passwords.key.is_some() || !has_keys;
    let certificates = archive.certs.iter().filter(|bag| takes_all || bag.trusted || bag.local_key_id.is_some());
    Ok(Contents {
        keys: archive.keys.iter().map(|bag| PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())).collect(),
        certificates: certificates
            .map(|bag| Certificate::parse(bag.cert.as_der().to_vec()))
            .collect::<Result<_, _>>()?,
        other: None,
    })
}

fn is_wrong_password(error: &Error) -> bool {
    matches!(error, Error::UnpadError | Error::Pkcs5Error(_) | Error::InvalidPrivateKey | Error::DerError(_))
}

fn unreadable(error: &Error) -> String {
    format!("is a PKCS#12 store that cannot be read ({error}); {CONVERT}")
}

/// Opens each part of a store with either password, where the crate takes one for all. Java encrypts only the key with
/// the key's password, and OpenSSL the certificates too.
fn read_in_parts(bytes: &[u8], passwords: &Passwords) -> Result<Pkcs12Archive, String> {
    let parts = || {
        let content = *der::fields(der::inside(bytes).get(1)?.content).get(1)?;
        der::sequence(der::fields(content.content).first()?.content)
    };
    let mut all = Pkcs12Archive::default();
    for part in parts().ok_or_else(|| unreadable(&Error::InvalidData))? {
        let open = |password: &Password| Pkcs12Archive::from_pkcs12(&store_of(part.whole), password.text());
        // Keys are encrypted one by one, in a part that is not.
        let holds_keys = der::fields(part.content).first().is_some_and(|oid| oid.content == DATA);
        let opened = match (open(&passwords.store), &passwords.key) {
            (Ok(opened), _) => opened,
            (Err(error), _) if !is_wrong_password(&error) => return Err(unreadable(&error)),
            (Err(_), Some(key)) => open(key).map_err(|_| key.fails_for_key("a PKCS#12 key"))?,
            (Err(_), None) if holds_keys => continue,
            (Err(_), None) => return Err(passwords.store.fails("a PKCS#12 store")),
        };
        all.keys.extend(opened.keys);
        all.certs.extend(opened.certs);
    }
    Ok(all)
}

fn typed(oid: &[u8], value: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[&encode(OID, &[oid]), &encode(EXPLICIT_0, &[value])])
}

fn list_of(entry: &[u8]) -> Vec<u8> {
    typed(DATA, &encode(OCTET_STRING, &[&encode(SEQUENCE, &[entry])]))
}

/// A store with one part, and without a checksum.
fn store_of(part: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[&[INTEGER, 1, 3], &list_of(part)])
}

/// Reads the key as the only entry of a PKCS#12 store. The `pkcs8` crate alone lacks PBE-SHA1-3DES, which Kafka's users choose
/// because Java reads it, and it puts no bound on the iterations.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &Password) -> Result<PrivateKeyDer<'static>, String> {
    let store = store_of(&list_of(&typed(SHROUDED_KEY_BAG, encrypted)));
    match Pkcs12Archive::from_pkcs12(&store, password.text()).map(|mut archive| archive.keys.pop()) {
        Ok(Some(bag)) => Ok(PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())),
        Ok(None) | Err(Error::UnsupportedEncryptionScheme | Error::DerError(_) | Error::InvalidParameters) => {
            Err(format!("holds a key whose encryption is not supported; {CONVERT_KEY}"))
        }
        Err(_) => Err(password.fails("an encrypted key")),
    }
}
