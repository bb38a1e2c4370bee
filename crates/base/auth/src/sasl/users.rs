//! The users of `sasl.users.file`: lines of `name:password`, split at the first colon.
//!
//! An error names the line and never repeats its text, because any part of a faulty line may be a password.

use std::collections::BTreeMap;

use ring::hmac;

use super::check_user_name;
use super::passwords::{ITERATIONS, salt};
use crate::credential::{Credential, ScramHash};

pub trait Users {
    fn credential(&self, user: &str, hash: ScramHash) -> Option<&Credential>;
}

#[derive(Debug, Default)]
pub struct FileUsers(BTreeMap<String, [(ScramHash, Credential); 2]>);

impl FileUsers {
    /// Takes milliseconds for each user. The salts derive from `random`: with the secret of [`super::Passwords`], a name
    /// has the same salt whether the file lists it or not.
    pub fn parse(text: &[u8], random: [u8; 32]) -> Result<FileUsers, String> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &random);
        let users = passwords(text)?.into_iter().map(|(name, (_, password))| {
            let derive =
                |hash| Credential::from_password(hash, salt(&key, name, hash), ITERATIONS, password.as_bytes());
            (name.to_owned(), ScramHash::ALL.map(|hash| (hash, derive(hash))))
        });
        Ok(FileUsers(users.collect()))
    }

    pub fn contains(&self, user: &str) -> bool {
        self.0.contains_key(user)
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl Users for FileUsers {
    fn credential(&self, user: &str, hash: ScramHash) -> Option<&Credential> {
        self.0.get(user)?.iter().find(|(known, _)| *known == hash).map(|(_, credential)| credential)
    }
}

/// Each user's line number and password.
fn passwords(text: &[u8]) -> Result<BTreeMap<&str, (usize, &str)>, String> {
    if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") {
        return Err("the file is UTF-16: save it as UTF-8".into());
    }
    let mut passwords = BTreeMap::new();
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        // On any line, because files get concatenated.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        if matches!(line.trim_ascii_start(), [] | [b'#', ..]) {
            continue;
        }
        let (name, password) = split(line).map_err(|error| format!("line {number}: {error}"))?;
        if let Some((first, _)) = passwords.insert(name, (number, password)) {
            return Err(format!("line {number}: line {first} has the same user; remove one of them"));
        }
    }
    Ok(passwords)
}

fn split(line: &[u8]) -> Result<(&str, &str), &'static str> {
    let line = str::from_utf8(line).map_err(|_| "the text is not UTF-8; save the file as UTF-8")?;
    let (name, password) = line.trim_end_matches('\r').split_once(':').ok_or("no colon; write name:password")?;
    // Nobody can see whether such a space is meant, and either guess would lock a user out.
    if name.trim() != name || password.trim() != password {
        return Err("the name or the password begins or ends with a space; write name:password");
    }
    check_user_name(name)?;
    match password {
        "" => Err("the password is empty; write name:password"),
        _ if password.contains(char::is_control) => Err("the password has a control character"),
        _ => Ok((name, password)),
    }
}
