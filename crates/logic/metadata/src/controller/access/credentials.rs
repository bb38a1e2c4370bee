//! Sets and deletes users' SCRAM credentials.
//!
//! *Which core*: metadata. Pure.
//! *Not here*: passwords, salted or not. The broker that receives the request derives the credential, or
//! takes it from an import.

use std::ops::RangeInclusive;

use auth::credential::{Credential, ScramHash};
use serde::{Deserialize, Serialize};

use super::{AccessError, Count, check_length, decide_each};
use crate::change::{ChangeAccess, CredentialRecord};
use crate::controller::{Decision, duplicates};
use crate::image::Image;
use crate::limits::{CREDENTIALS_MAX, SALT_BYTES_MAX};

const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialAlteration {
    pub user: String,
    pub hash: ScramHash,
    /// `None` deletes the credential.
    pub credential: Option<Credential>,
}

pub fn alter_credentials(
    image: &Image,
    alterations: &[CredentialAlteration],
) -> Decision<Vec<Result<(), AccessError>>> {
    let twice = duplicates(alterations.iter().map(|alteration| &alteration.user));
    let mut count = Count { what: "SCRAM credentials", now: image.credential_count(), max: CREDENTIALS_MAX };
    let alter = |alteration: &CredentialAlteration, records: &mut Vec<CredentialRecord>| {
        let CredentialAlteration { user, hash, credential } = alteration;
        if twice.contains(user) {
            return Err(AccessError::DuplicateUser);
        }
        alteration.check().map_err(AccessError::UnacceptableCredential)?;
        let exists = image.credential(user, *hash).is_some();
        if credential.is_none() && !exists {
            return Err(AccessError::NoCredential);
        }
        count.change(credential.is_some().into(), exists.into())?;
        records.push(CredentialRecord::of(user, *hash, credential.as_ref()));
        Ok(())
    };
    decide_each(alterations, alter, |credentials| ChangeAccess { credentials, ..ChangeAccess::default() })
}

impl CredentialAlteration {
    /// Says why no cluster would accept it.
    pub fn check(&self) -> Result<(), String> {
        let CredentialAlteration { user, hash, credential } = self;
        if user.is_empty() {
            return Err("Username must not be empty".to_owned());
        }
        check_length("user name", user)?;
        let Some(Credential { salt, iterations, stored_key, server_key }) = credential else { return Ok(()) };
        if iterations < ITERATIONS.start() {
            Err("Too few iterations".to_owned())
        } else if iterations > ITERATIONS.end() {
            Err("Too many iterations".to_owned())
        } else if !(1..=SALT_BYTES_MAX).contains(&salt.len()) {
            Err(format!("The salt has {} bytes; 1 to {SALT_BYTES_MAX} are allowed.", salt.len()))
        } else if [stored_key.len(), server_key.len()] != [hash.output_bytes(); 2] {
            Err("The keys do not have the length of the mechanism's hash.".to_owned())
        } else {
            Ok(())
        }
    }
}
