//! Why a request to a store failed. No message contains a credential.

use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error(
        "the store has no object {0}; check that all brokers use the same store, and that nothing else deletes from it"
    )]
    NotFound(String),
    #[error("the object {key} has more than {bytes_max} bytes; restore it from a backup of the store")]
    TooLarge { key: String, bytes_max: u64 },
    #[error("the object {0} is shorter than expected; restore it from a backup of the store")]
    TooShort(String),
    #[error("{0:?} is not a valid key for the store")]
    InvalidKey(String),
    #[error("the store did not answer within {0:?}; check its server and the network")]
    Late(Duration),
    #[error("{cause}; {remedy}")]
    Failed { cause: String, remedy: String },
}

impl StoreError {
    /// Whether the store works and lacks the object. A missing bucket or mount does not count.
    pub fn is_not_found(&self) -> bool {
        matches!(self, StoreError::NotFound(_))
    }

    pub(crate) fn failed(cause: impl Into<String>, remedy: impl Into<String>) -> StoreError {
        StoreError::Failed { cause: cause.into(), remedy: remedy.into() }
    }
}
