//! Errors that are returned to clients, and the reasons why a write can fail.

use model::coordinator::WriteError;

/// An error of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, thiserror::Error)]
pub enum Error {
    /// The write failed, and a retry would not help.
    #[error("UNKNOWN_SERVER_ERROR")]
    UnknownServerError,
    /// The topic of an offset has been deleted.
    #[error("UNKNOWN_TOPIC_OR_PARTITION")]
    UnknownTopicOrPartition,
    /// The metadata of an offset is longer than `offset.metadata.max.bytes`.
    #[error("OFFSET_METADATA_TOO_LARGE")]
    OffsetMetadataTooLarge,
    #[error("COORDINATOR_LOAD_IN_PROGRESS")]
    CoordinatorLoadInProgress,
    /// The write was not replicated in time.
    #[error("COORDINATOR_NOT_AVAILABLE")]
    CoordinatorNotAvailable,
    #[error("NOT_COORDINATOR")]
    NotCoordinator,
    /// The generation in the request differs from the group's generation.
    #[error("ILLEGAL_GENERATION")]
    IllegalGeneration,
    /// The member has a different protocol type, or no protocol that all other members support.
    #[error("INCONSISTENT_GROUP_PROTOCOL")]
    InconsistentGroupProtocol,
    /// The group id is empty or too long.
    #[error("INVALID_GROUP_ID")]
    InvalidGroupId,
    #[error("UNKNOWN_MEMBER_ID")]
    UnknownMemberId,
    /// The session timeout is outside the allowed range.
    #[error("INVALID_SESSION_TIMEOUT")]
    InvalidSessionTimeout,
    /// The member must rejoin.
    #[error("REBALANCE_IN_PROGRESS")]
    RebalanceInProgress,
    /// The group is changing its protocol, and the request must be repeated.
    #[error("REBALANCE_IN_PROGRESS")]
    Converted,
    /// A member of a KIP-848 group has sent an OffsetCommit before version 9.
    #[error("UNSUPPORTED_VERSION")]
    UnsupportedVersion,
    /// A string in the request is longer than the log format allows, or the request contradicts itself.
    #[error("INVALID_REQUEST")]
    InvalidRequest,
    /// The offset does not fit into [`crate::Budget::Groups`].
    #[error("POLICY_VIOLATION")]
    PolicyViolation,
    #[error("NON_EMPTY_GROUP")]
    NonEmptyGroup,
    #[error("GROUP_ID_NOT_FOUND")]
    GroupIdNotFound,
    /// The member must join again with the id in the response.
    #[error("MEMBER_ID_REQUIRED")]
    MemberIdRequired,
    /// The group is full, or the member does not fit into a [`crate::Budget`].
    #[error("GROUP_MAX_SIZE_REACHED")]
    GroupMaxSizeReached,
    /// Another member id holds the group instance id.
    #[error("FENCED_INSTANCE_ID")]
    FencedInstanceId,
    #[error("GROUP_SUBSCRIBED_TO_TOPIC")]
    GroupSubscribedToTopic,
    /// The member must give up its partitions and join again.
    #[error("FENCED_MEMBER_EPOCH")]
    FencedMemberEpoch,
    /// Another member holds the group instance id, and has not left.
    #[error("UNRELEASED_INSTANCE_ID")]
    UnreleasedInstanceId,
    #[error("UNSUPPORTED_ASSIGNOR")]
    UnsupportedAssignor,
    /// The member must repeat its request with the epoch of its next heartbeat.
    #[error("STALE_MEMBER_EPOCH")]
    StaleMemberEpoch,
    #[error("INVALID_REGULAR_EXPRESSION")]
    InvalidRegularExpression,
}

/// An error, for a response that also has room for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub error: Error,
    pub message: Option<String>,
}

impl Refusal {
    pub fn new(error: Error, message: impl Into<String>) -> Refusal {
        Refusal { error, message: Some(message.into()) }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal { error, message: None }
    }
}

impl Error {
    pub fn code(self) -> i16 {
        match self {
            Error::UnknownServerError => -1,
            Error::UnknownTopicOrPartition => 3,
            Error::OffsetMetadataTooLarge => 12,
            Error::CoordinatorLoadInProgress => 14,
            Error::CoordinatorNotAvailable => 15,
            Error::NotCoordinator => 16,
            Error::IllegalGeneration => 22,
            Error::InconsistentGroupProtocol => 23,
            Error::InvalidGroupId => 24,
            Error::UnknownMemberId => 25,
            Error::InvalidSessionTimeout => 26,
            Error::RebalanceInProgress | Error::Converted => 27,
            Error::UnsupportedVersion => 35,
            Error::InvalidRequest => 42,
            Error::PolicyViolation => 44,
            Error::NonEmptyGroup => 68,
            Error::GroupIdNotFound => 69,
            Error::MemberIdRequired => 79,
            Error::GroupMaxSizeReached => 81,
            Error::FencedInstanceId => 82,
            Error::GroupSubscribedToTopic => 86,
            Error::FencedMemberEpoch => 110,
            Error::UnreleasedInstanceId => 111,
            Error::UnsupportedAssignor => 112,
            Error::StaleMemberEpoch => 113,
            Error::InvalidRegularExpression => 128,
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

impl From<WriteError> for Refusal {
    fn from(error: WriteError) -> Refusal {
        let too_large = "the records of the group exceed max.message.bytes of __consumer_offsets: raise it";
        Refusal { error: error.into(), message: (error == WriteError::TooLarge).then(|| too_large.to_owned()) }
    }
}
