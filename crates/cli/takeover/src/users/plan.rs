//! Decides for each of Kafka's SCRAM credentials whether it is imported.
//!
//! *Invariants*: a credential that exists here is changed only on request, so a second run never reverts a password.
//! Nothing is deleted.

use std::collections::{BTreeMap, BTreeSet};

use auth::credential::Credential;
use metadata::controller::CredentialAlteration;

use super::Login;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Import,
    Replace,
    /// The credential exists here already.
    Keep,
    /// Kafka does not have it, perhaps because it was deleted there after an earlier import.
    OnlyHere,
    /// Kafka has deleted it since the files were written.
    Deleted,
    /// Kafka has it with other iterations, so the password in the files is an old one.
    Changed,
    /// Kafka has it, but the files do not.
    Missing,
    Refused(String),
}

impl Action {
    /// Whether a user of Kafka cannot log in here for this reason.
    pub fn is_trouble(&self) -> bool {
        matches!(self, Action::Changed | Action::Missing | Action::Refused(_))
    }
}

/// `here` and `in_kafka` have the iterations of each credential, which is all that a running cluster tells.
pub fn plan(
    in_files: &BTreeMap<Login, Credential>,
    here: &BTreeMap<Login, u32>,
    in_kafka: Option<&BTreeMap<Login, u32>>,
    replaces: bool,
) -> BTreeMap<Login, Action> {
    let decide = |login: &Login| {
        let exists = here.contains_key(login);
        match (in_files.get(login), in_kafka.map(|all| all.get(login))) {
            (None, None | Some(None)) => Action::OnlyHere,
            (Some(_), Some(None)) if exists => Action::OnlyHere,
            (Some(_), Some(None)) => Action::Deleted,
            _ if exists && !replaces => Action::Keep,
            (None, Some(Some(_))) => Action::Missing,
            (Some(credential), Some(Some(iterations))) if credential.iterations != *iterations => Action::Changed,
            (Some(credential), _) => {
                let (user, hash) = login.clone();
                match (CredentialAlteration { user, hash, credential: Some(credential.clone()) }).check() {
                    Err(why) => Action::Refused(why),
                    Ok(()) if exists => Action::Replace,
                    Ok(()) => Action::Import,
                }
            }
        }
    };
    let all = in_files.keys().chain(here.keys()).chain(in_kafka.into_iter().flat_map(BTreeMap::keys));
    BTreeSet::from_iter(all).into_iter().map(|login| (login.clone(), decide(login))).collect()
}
