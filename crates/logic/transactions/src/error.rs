//! Errors that are returned to clients.

use model::coordinator::WriteError;
use model::transaction::EnlistError;

/// An error of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, thiserror::Error)]
pub enum Error {
    /// The write failed, and a retry would not help.
    #[error("UNKNOWN_SERVER_ERROR")]
    UnknownServerError,
    #[error("COORDINATOR_LOAD_IN_PROGRESS")]
    CoordinatorLoadInProgress,
    /// A write was not replicated in time, or the coordinator lacks a producer id or the name of a topic.
    #[error("COORDINATOR_NOT_AVAILABLE")]
    CoordinatorNotAvailable,
    #[error("NOT_COORDINATOR")]
    NotCoordinator,
    /// The transactional id is empty or too long.
    #[error("INVALID_REQUEST")]
    InvalidRequest,
    /// The request exceeds a [`crate::Limit`].
    #[error("POLICY_VIOLATION")]
    PolicyViolation,
    #[error("INVALID_TXN_STATE")]
    InvalidTxnState,
    /// The transactional id is unknown, or has another producer id.
    #[error("INVALID_PRODUCER_ID_MAPPING")]
    InvalidProducerIdMapping,
    #[error("INVALID_TRANSACTION_TIMEOUT")]
    InvalidTransactionTimeout,
    /// The markers of the previous transaction took longer than a request may wait.
    #[error("CONCURRENT_TRANSACTIONS")]
    ConcurrentTransactions,
    #[error("PRODUCER_FENCED")]
    ProducerFenced,
    #[error("TRANSACTIONAL_ID_NOT_FOUND")]
    TransactionalIdNotFound,
}

impl Error {
    pub fn code(self) -> i16 {
        match self {
            Error::UnknownServerError => -1,
            Error::CoordinatorLoadInProgress => 14,
            Error::CoordinatorNotAvailable => 15,
            Error::NotCoordinator => 16,
            Error::InvalidRequest => 42,
            Error::PolicyViolation => 44,
            Error::InvalidTxnState => 48,
            Error::InvalidProducerIdMapping => 49,
            Error::InvalidTransactionTimeout => 50,
            Error::ConcurrentTransactions => 51,
            Error::ProducerFenced => 90,
            Error::TransactionalIdNotFound => 105,
        }
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Error {
        match error {
            WriteError::NotEnoughReplicas | WriteError::TimedOut | WriteError::UnknownPartition => {
                Error::CoordinatorNotAvailable
            }
            WriteError::NotLeader | WriteError::Storage => Error::NotCoordinator,
            WriteError::TooLarge => Error::UnknownServerError,
        }
    }
}

impl From<Error> for EnlistError {
    fn from(error: Error) -> EnlistError {
        match error {
            Error::CoordinatorLoadInProgress
            | Error::CoordinatorNotAvailable
            | Error::NotCoordinator
            | Error::ConcurrentTransactions => EnlistError::Unavailable,
            Error::ProducerFenced => EnlistError::Fenced,
            Error::InvalidRequest | Error::InvalidProducerIdMapping | Error::TransactionalIdNotFound => {
                EnlistError::WrongProducer
            }
            Error::InvalidTxnState | Error::InvalidTransactionTimeout => EnlistError::NotAdded,
            Error::PolicyViolation | Error::UnknownServerError => EnlistError::OverLimit,
        }
    }
}
