//! Checks a password in the clear against a user's SCRAM credentials, and invents credentials for unknown users.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::hmac;
use subtle::ConstantTimeEq;

use super::Users;
use crate::credential::{Credential, ScramHash};

/// Of the users file and of invented credentials. Kafka's tools choose the same.
pub(super) const ITERATIONS: u32 = 4096;
/// The cache holds at most twice as many entries.
const GENERATION_ENTRIES_MAX: usize = 4096;

pub struct Passwords {
    key: hmac::Key,
    accepted: Mutex<Accepted>,
}

impl Passwords {
    /// `secret` must be unpredictable. Invented salts are stable for as long as it stays.
    pub fn new(secret: [u8; 32]) -> Passwords {
        Passwords { key: hmac::Key::new(hmac::HMAC_SHA256, &secret), accepted: Mutex::default() }
    }

    /// Either credential of the user will do. A refusal costs one PBKDF2 for each hash, whether the user exists or not.
    pub fn check(&self, users: &dyn Users, user: &str, password: &str) -> bool {
        // HMAC pads its key with zeros, so that a password followed by NULs would pass too.
        if password.is_empty() || password.contains('\0') {
            return false;
        }
        let candidates = ScramHash::ALL.map(|hash| {
            let (credential, exists) = self.credential(users, user, hash);
            // With the credential in it, an entry is useless once the password has changed.
            let entry = keyed_hash(&self.key, &[b"accepted", &credential.stored_key, password.as_bytes()]);
            (hash, credential, exists, entry)
        });
        if candidates.iter().any(|(.., entry)| self.accepted().touch(entry)) {
            return true;
        }
        for (hash, credential, exists, entry) in candidates {
            let derived = Credential::from_password(hash, credential.salt, credential.iterations, password.as_bytes());
            if bool::from(derived.stored_key.ct_eq(&credential.stored_key)) & exists {
                self.accepted().insert(entry);
                return true;
            }
        }
        false
    }

    /// The user's credential and true, or an invented one and false.
    pub(super) fn credential(&self, users: &dyn Users, user: &str, hash: ScramHash) -> (Credential, bool) {
        let no_key = vec![0; hash.output_bytes()];
        let salt = salt(&self.key, user, hash);
        let invented = Credential { salt, iterations: ITERATIONS, stored_key: no_key.clone(), server_key: no_key };
        users.credential(user, hash).map_or((invented, false), |credential| (credential.clone(), true))
    }

    fn accepted(&self) -> MutexGuard<'_, Accepted> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Has the form of the salts that Kafka's tools choose, so that the form does not tell which users exist: a number of 130
/// bits in base 36, which has 25 digits, or 26 with a leading 1.
pub(super) fn salt(key: &hmac::Key, user: &str, hash: ScramHash) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let [first, random @ ..] = keyed_hash(key, &[b"salt", &[hash as u8], user.as_bytes()]);
    let digits = random[..25].iter().map(|byte| DIGITS[usize::from(*byte) % DIGITS.len()]);
    (first < 104).then_some(b'1').into_iter().chain(digits).collect()
}

fn keyed_hash(key: &hmac::Key, parts: &[&[u8]]) -> [u8; 32] {
    let mut context = hmac::Context::with_key(key);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Keyed hashes of the passwords that were right. An entry that a whole generation has not used is dropped.
#[derive(Default)]
struct Accepted {
    young: BTreeSet<[u8; 32]>,
    old: BTreeSet<[u8; 32]>,
}

impl Accepted {
    fn touch(&mut self, entry: &[u8; 32]) -> bool {
        if self.old.remove(entry) {
            self.insert(*entry);
        }
        self.young.contains(entry)
    }

    fn insert(&mut self, entry: [u8; 32]) {
        if self.young.len() >= GENERATION_ENTRIES_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_keeps_what_is_in_use() {
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"key");
        let entry = |number: usize| keyed_hash(&key, &[&number.to_be_bytes()]);
        let mut accepted = Accepted::default();
        for number in 0..3 * GENERATION_ENTRIES_MAX {
            accepted.insert(entry(number));
            assert!(accepted.touch(&entry(0)));
            assert!(accepted.young.len() + accepted.old.len() <= 2 * GENERATION_ENTRIES_MAX);
        }
        assert!(!accepted.touch(&entry(1)));
    }
}
