//! Java's JKS key stores. *Why not* the `jks` crate: it allocates whatever a damaged length says, and cannot open a trust
//! store without the password, which Java can.
//!
//! ```text
//! store        magic u32, version u32, count u32, entries, SHA-1 of (password, SALT, all before)
//! entry        kind u32, alias text, time u64, then for kind 1: key bytes, count u32, certificates; for kind 2: certificate
//! certificate  type text (not in version 1), bytes
//! key          DER of an algorithm and: salt, PKCS #8 xor a chain of SHA-1 of (password, salt), SHA-1 of (password, PKCS #8)
//! ```
//! A text has a length of 16 bits, bytes one of 32. Everything is big-endian, also the password, which is UTF-16.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::PrivateKeyDer;

use crate::certificate::Certificate;
use crate::contents::{Contents, Password, Passwords};
use crate::der;

pub(crate) const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
pub(crate) const JCEKS: [u8; 4] = [0xce; 4];
pub(crate) const CONVERT: &str =
    "convert it with `keytool -importkeystore -srckeystore {file} -destkeystore store.p12 -deststoretype PKCS12`";
const SALT: &[u8] = b"Mighty Aphrodite";

struct Entry<'a> {
    key: Option<&'a [u8]>,
    certificates: Vec<&'a [u8]>,
}

pub(crate) fn read(bytes: &[u8], passwords: &Passwords) -> Result<Contents, String> {
    let damaged = || "is a damaged or incomplete JKS store; copy it again, as binary".to_owned();
    let mut input = Input(bytes);
    let entries = input.entries().ok_or_else(damaged)?;
    let body = &bytes[..bytes.len() - input.0.len()];
    let sum = input.take(SHA1_OUTPUT_LEN).ok_or_else(damaged)?;
    if passwords.store.value.is_some()
        && digest(&SHA1_FOR_LEGACY_USE_ONLY, &[&utf16(&passwords.store)[..], SALT, body].concat()).as_ref() != sum
    {
        return Err(passwords.store.fails("a JKS store"));
    }
    let mut contents = Contents::default();
    for mut entry in entries {
        match (entry.key, &passwords.key) {
            (Some(key), Some(password)) => contents.keys.push(decrypt(key, password)?),
            // As in Java, a key store that serves as a trust store does not make the issuers of its own certificate trusted.
            (Some(_), None) => entry.certificates.truncate(1),
            (None, _) => {}
        }
        for der in entry.certificates {
            contents.certificates.push(Certificate::parse(der.to_vec())?);
        }
    }
    Ok(contents)
}

fn utf16(password: &Password) -> Vec<u8> {
    password.text().encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn decrypt(key: &[u8], password: &Password) -> Result<PrivateKeyDer<'static>, String> {
    let unreadable = || format!("is a JKS store with a key that cannot be read; {CONVERT}");
    let [_algorithm, data] = der::inside(key)[..] else { return Err(unreadable()) };
    let (salt, rest) = data.content.split_at_checked(SHA1_OUTPUT_LEN).ok_or_else(unreadable)?;
    let (encrypted, sum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(unreadable)?;
    let hash = |bytes: &[u8]| digest(&SHA1_FOR_LEGACY_USE_ONLY, &[&utf16(password), bytes].concat()).as_ref().to_vec();
    let masks = std::iter::successors(Some(hash(salt)), |block| Some(hash(block))).flatten();
    let plain = Vec::from_iter(encrypted.iter().zip(masks).map(|(byte, mask)| byte ^ mask));
    if hash(&plain) == sum { Ok(PrivateKeyDer::Pkcs8(plain.into())) } else { Err(password.fails_for_key("a JKS key")) }
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |number, &byte| number << 8 | usize::from(byte)))
    }

    fn sized(&mut self, width: usize) -> Option<&'a [u8]> {
        let count = self.number(width)?;
        self.take(count)
    }

    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        self.take(JKS.len())?;
        let version = self.number(4).filter(|version| matches!(version, 1 | 2))?;
        (0..self.number(4)?).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: usize) -> Option<Entry<'a>> {
        let (kind, _alias, _time) = (self.number(4)?, self.sized(2)?, self.take(8)?);
        let (key, count) = match kind {
            1 => (Some(self.sized(4)?), self.number(4)?),
            2 => (None, 1),
            _ => return None,
        };
        let certificate = |_| {
            if version == 2 {
                self.sized(2)?;
            }
            self.sized(4)
        };
        Some(Entry { key, certificates: (0..count).map(certificate).collect::<Option<_>>()? })
    }
}
