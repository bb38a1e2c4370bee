//! What the decisions about users' credentials, ACLs and client quotas have in common.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: no error shows a credential.
//! *Why* a success without effect still proposes a change: a controller that was replaced without knowing it could
//! otherwise confirm that no ACL matches a filter, while its successor has created one.
//! *Not here*: whether the client may ask. The broker that received the request has checked that.

use serde::{Deserialize, Serialize};

use super::Decision;
use crate::change::{Action, Change, ChangeAccess};
use crate::limits::{ACCESS_ITEMS_PER_REQUEST_MAX, ACCESS_NAME_BYTES_MAX};

mod acls;
mod credentials;
mod quotas;

pub(super) use acls::void_subnet_permissions;
pub use acls::{check_acl, create_acls, delete_acls};
pub use credentials::{CredentialAlteration, alter_credentials};
pub use quotas::{QuotaAlteration, alter_quotas};

/// So many of the largest records fit into a change.
const RECORDS_PER_CHANGE_MAX: usize = 2_000;

/// Why a credential, an ACL or a quota is not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AccessError {
    /// Keeps the numbers that the variants after it have on the wire.
    #[error("unused")]
    Retired,
    #[error("{0}")]
    InvalidRequest(String),
    #[error("{0}")]
    OverLimit(String),
    #[error("{0}")]
    UnacceptableCredential(String),
    #[error("A user credential cannot be altered twice in the same request")]
    DuplicateUser,
    #[error("Attempt to delete a user credential that does not exist")]
    NoCredential,
}

/// Decides on each item of a request. `decide_item` adds the item's records only if it succeeds.
fn decide_each<I, T, R: Clone>(
    items: &[I],
    mut decide_item: impl FnMut(&I, &mut Vec<R>) -> Result<T, AccessError>,
    change_of: fn(Vec<R>) -> ChangeAccess,
) -> Decision<Vec<Result<T, AccessError>>> {
    let mut records = Vec::new();
    let decide = |item| {
        if items.len() > ACCESS_ITEMS_PER_REQUEST_MAX {
            let why = format!("A request may have at most {ACCESS_ITEMS_PER_REQUEST_MAX} items: send several.");
            return Err(AccessError::OverLimit(why));
        }
        decide_item(item, &mut records)
    };
    let outcome: Vec<_> = items.iter().map(decide).collect();
    let change = |records: &[R]| Change::new(Action::ChangeAccess(change_of(records.to_vec())));
    let mut changes: Vec<Change> = records.chunks(RECORDS_PER_CHANGE_MAX).map(change).collect();
    if changes.is_empty() && outcome.iter().any(Result::is_ok) {
        changes.push(change(&[]));
    }
    Decision { outcome, changes }
}

fn check_length(what: &str, text: &str) -> Result<(), String> {
    match text.len() {
        ..=ACCESS_NAME_BYTES_MAX => Ok(()),
        bytes => Err(format!("The {what} has {bytes} bytes; at most {ACCESS_NAME_BYTES_MAX} are allowed.")),
    }
}

/// How many things of one kind the cluster will have.
struct Count {
    what: &'static str,
    now: usize,
    max: usize,
}

impl Count {
    fn change(&mut self, added: usize, removed: usize) -> Result<(), AccessError> {
        let Count { what, now, max } = *self;
        if now + added - removed > max.max(now) {
            return Err(AccessError::OverLimit(format!("A cluster may have at most {max} {what}: delete some first.")));
        }
        self.now = now + added - removed;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
