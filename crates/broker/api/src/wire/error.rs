//! The only mapping from our errors to Kafka's error codes. It is exhaustive: there is no catch-all arm.
//!
//! # What clients do with a code
//! The same code is harmless in one API and fatal in another, so look here before you use one. *Retry*: the client
//! sends the request again after a pause. *Refresh*: it asks for metadata first. *Fail*: the application gets the
//! error. *Fatal*: the producer cannot be used again. Source: the code of Java's client (October 2024), librdkafka
//! (July 2026) and sarama (August 2026).
//!
//! | code | Java | librdkafka | sarama |
//! |---|---|---|---|
//! | **Produce**: 3 UNKNOWN_TOPIC_OR_PARTITION, 6 NOT_LEADER_OR_FOLLOWER, 56 KAFKA_STORAGE_ERROR | refresh | refresh | refresh |
//! | 2 CORRUPT_MESSAGE, 7 REQUEST_TIMED_OUT, 19 NOT_ENOUGH_REPLICAS, 20 (the same, after the append) | retry | retry | refresh |
//! | 10 MESSAGE_TOO_LARGE | split the batch | fail | fail |
//! | 45 OUT_OF_ORDER_SEQUENCE_NUMBER | retry | retry; fatal for the oldest batch in flight | fail |
//! | 59 UNKNOWN_PRODUCER_ID | retry | retry; fatal for a batch that was retried before | fail |
//! | any other | fail | fail | fail |
//! | **Fetch**: 3, 6, 74 FENCED_LEADER_EPOCH | refresh | refresh | refresh |
//! | 56, 100 UNKNOWN_TOPIC_ID | refresh | refresh | fail and refresh |
//! | 75 UNKNOWN_LEADER_EPOCH | retry | refresh | refresh |
//! | 1 OFFSET_OUT_OF_RANGE | `auto.offset.reset` | `auto.offset.reset` | the partition's consumer ends |
//! | any other | `poll` throws | fail | fail and refresh |
//! | **ShareFetch**, of a partition: 6, 56, 74 | refresh | refresh | |
//! | 3, 100 | refresh | retry | |
//! | 7, and the codes of groups | `poll` throws | fail | |
//! | of the request: 122 SHARE_SESSION_NOT_FOUND, 123 INVALID_SHARE_SESSION_EPOCH | a new session | the same | |
//! | **Metadata**, of a topic: 3 | retry | retry for 30 s | retry 3 times |
//! | 17 INVALID_TOPIC_EXCEPTION | fail | fail | fail |
//! | any other but 5 LEADER_NOT_AVAILABLE | wait for the next refresh | queued messages fail | fail |
//! | **InitProducerId**: 14 COORDINATOR_LOAD_IN_PROGRESS | retry | retry | retry |
//! | 7, 41 NOT_CONTROLLER | retry; before 3.3.2 fatal | retry | fatal |
//! | 53 TRANSACTIONAL_ID_AUTHORIZATION_FAILED | fail | fatal | fatal |
//! | **groups**: 14, 15 COORDINATOR_NOT_AVAILABLE | retry | retry | 15 ends the session |
//! | 16 NOT_COORDINATOR | find the coordinator | the same | the same |
//! | 27 REBALANCE_IN_PROGRESS, 22 ILLEGAL_GENERATION, 25 UNKNOWN_MEMBER_ID | join again | join again | join again |
//! | 82 FENCED_INSTANCE_ID | fatal | fatal | fail |
//! | **ListOffsets**: 5, 74, 75, and 78 OFFSET_NOT_AVAILABLE | refresh | refresh | refresh once |
//! | **CreateTopics, DeleteTopics, CreatePartitions**: 41 | retry | fail | retry |
//! | any other | fail | fail | fail |

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use mesh::message::{DeleteRecordsError, FetchError, ImportError, ListOffsetsError, ProduceError, ShareError};
use metadata::controller::{
    AccessError, AlterConfigsError, CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectLeaderError,
    MembersError, ReassignError,
};
use metadata::request::SubmitError;
use model::transaction::EnlistError;
use records::batch::{BatchError, ImportedError, ProducedError};

use crate::Header;

/// A Kafka error code; 0 means no error.
pub(crate) type Code = i16;

pub(crate) const NONE: Code = 0;

/// A response whose error codes the metrics count.
pub(crate) trait ErrorCodes {
    /// Every code in the response, zeros included.
    fn error_codes(&self) -> impl Iterator<Item = Code>;
}

/// Implements [`ErrorCodes`] in `schemas`. Each path leads through nested lists to a field that holds a code.
macro_rules! responses {
    ($($response:ident: $($($field:ident).+),+;)+) => {
        $(impl super::error::ErrorCodes for kafka_protocol::messages::$response {
            fn error_codes(&self) -> impl Iterator<Item = super::error::Code> {
                std::iter::empty()$(.chain(super::error::responses!(@ self, $($field)+)))+
            }
        })+
    };
    (@ $from:expr, $code:ident) => { [$from.$code] };
    (@ $from:expr, $list:ident $($rest:ident)+) => {
        $from.$list.iter().flat_map(|each| super::error::responses!(@ each, $($rest)+))
    };
}
pub(crate) use responses;

pub(crate) trait KafkaCode {
    /// Never 0.
    fn code(&self) -> Code;
}

impl KafkaCode for ResponseError {
    fn code(&self) -> Code {
        ResponseError::code(self)
    }
}

/// Codes that a later version of an API added, as (API, version, code, replacement). Clients of older versions get the
/// replacement, because they treat a code that they do not know as a permanent error.
const NEWER_CODES: [(ApiKey, i16, ResponseError, ResponseError); 11] = [
    (ApiKey::Produce, 11, ResponseError::TransactionAbortable, ResponseError::InvalidTxnState),
    (ApiKey::TxnOffsetCommit, 4, ResponseError::TransactionAbortable, ResponseError::InvalidTxnState),
    (ApiKey::Metadata, 6, ResponseError::ListenerNotFound, ResponseError::LeaderNotAvailable),
    (ApiKey::Produce, 4, ResponseError::KafkaStorageError, ResponseError::NotLeaderOrFollower),
    (ApiKey::Fetch, 6, ResponseError::KafkaStorageError, ResponseError::NotLeaderOrFollower),
    (ApiKey::ListOffsets, 5, ResponseError::OffsetNotAvailable, ResponseError::LeaderNotAvailable),
    (ApiKey::InitProducerId, 4, ResponseError::ProducerFenced, ResponseError::InvalidProducerEpoch),
    (ApiKey::AddPartitionsToTxn, 2, ResponseError::ProducerFenced, ResponseError::InvalidProducerEpoch),
    (ApiKey::AddOffsetsToTxn, 2, ResponseError::ProducerFenced, ResponseError::InvalidProducerEpoch),
    (ApiKey::EndTxn, 2, ResponseError::ProducerFenced, ResponseError::InvalidProducerEpoch),
    (ApiKey::DeleteTopics, 3, ResponseError::TopicDeletionDisabled, ResponseError::InvalidRequest),
];

impl Header {
    /// The error's code, or its replacement if the request's version does not have that code.
    pub(crate) fn code(&self, error: &impl KafkaCode) -> Code {
        let code = error.code();
        let is_newer = |(api, since, newer, _): &&(ApiKey, i16, ResponseError, ResponseError)| {
            *api == self.key && self.version < *since && newer.code() == code
        };
        NEWER_CODES.iter().find(is_newer).map_or(code, |(.., older)| older.code())
    }
}

impl KafkaCode for ProduceError {
    fn code(&self) -> Code {
        let error = match self {
            ProduceError::UnknownPartition => ResponseError::UnknownTopicOrPartition,
            ProduceError::NotLeader | ProduceError::Unexpected => ResponseError::NotLeaderOrFollower,
            // Producers retry this code, so they can move here just before the promotion.
            ProduceError::NotEnoughReplicas | ProduceError::Importing => ResponseError::NotEnoughReplicas,
            ProduceError::NotEnoughReplicasAfterAppend => ResponseError::NotEnoughReplicasAfterAppend,
            ProduceError::Corrupt => ResponseError::CorruptMessage,
            ProduceError::TimedOut => ResponseError::RequestTimedOut,
            ProduceError::OutOfOrderSequence => ResponseError::OutOfOrderSequenceNumber,
            ProduceError::InvalidProducerEpoch => ResponseError::InvalidProducerEpoch,
            ProduceError::InvalidTransactionState => ResponseError::InvalidTxnState,
            ProduceError::Storage => ResponseError::KafkaStorageError,
            // Producers would not repeat a batch after an error about coordinators.
            ProduceError::NotEnlisted(EnlistError::Unavailable | EnlistError::Ending) => {
                ResponseError::NotEnoughReplicas
            }
            ProduceError::NotEnlisted(EnlistError::Fenced) => ResponseError::InvalidProducerEpoch,
            ProduceError::NotEnlisted(EnlistError::WrongProducer) => ResponseError::InvalidProducerIdMapping,
            ProduceError::NotEnlisted(EnlistError::NotAdded | EnlistError::OverLimit)
            | ProduceError::UncertainSequence
            | ProduceError::TooManyTransactions => ResponseError::TransactionAbortable,
            ProduceError::CoordinatorFenced => ResponseError::TransactionCoordinatorFenced,
        };
        error.code()
    }
}

impl KafkaCode for FetchError {
    fn code(&self) -> Code {
        let error = match self {
            FetchError::UnknownPartition => ResponseError::UnknownTopicOrPartition,
            FetchError::NotLeader => ResponseError::NotLeaderOrFollower,
            FetchError::FencedLeaderEpoch => ResponseError::FencedLeaderEpoch,
            FetchError::UnknownLeaderEpoch => ResponseError::UnknownLeaderEpoch,
            FetchError::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
            // On CORRUPT_MESSAGE Java's consumer throws. On a storage error it asks another replica.
            FetchError::Corrupt | FetchError::Storage => ResponseError::KafkaStorageError,
        };
        error.code()
    }
}

impl KafkaCode for ShareError {
    fn code(&self) -> Code {
        let error = match self {
            ShareError::Fetch(error) => return error.code(),
            ShareError::NotHeld | ShareError::RenewalDisabled => ResponseError::InvalidRecordState,
            ShareError::TimedOut => ResponseError::RequestTimedOut,
            // These may end a fetch, where Java's consumer throws on the more exact codes.
            ShareError::UnknownGroup => ResponseError::UnknownTopicOrPartition,
            ShareError::Fenced => ResponseError::NotLeaderOrFollower,
            ShareError::OverBudget => ResponseError::KafkaStorageError,
        };
        error.code()
    }
}

impl KafkaCode for ListOffsetsError {
    fn code(&self) -> Code {
        match self {
            ListOffsetsError::Fetch(error) => error.code(),
            ListOffsetsError::OffsetNotAvailable => ResponseError::OffsetNotAvailable.code(),
        }
    }
}

impl KafkaCode for DeleteRecordsError {
    fn code(&self) -> Code {
        match self {
            DeleteRecordsError::Fetch(error) => error.code(),
            DeleteRecordsError::TimedOut => ResponseError::RequestTimedOut.code(),
            DeleteRecordsError::WrongWriter => ResponseError::PolicyViolation.code(),
        }
    }
}

impl KafkaCode for ImportError {
    fn code(&self) -> Code {
        match self {
            ImportError::Produce(error) => error.code(),
            ImportError::NotImporting => ResponseError::PolicyViolation.code(),
            ImportError::EndsElsewhere(_) => ResponseError::OffsetOutOfRange.code(),
        }
    }
}

impl KafkaCode for ImportedError {
    fn code(&self) -> Code {
        match self {
            ImportedError::Batch(error) => error.code(),
            ImportedError::Offsets { .. }
            | ImportedError::NotEmpty(_)
            | ImportedError::OwnProducer(_)
            | ImportedError::NoProducer
            | ImportedError::NoMarker => ResponseError::InvalidRecord.code(),
        }
    }
}

impl KafkaCode for BatchError {
    fn code(&self) -> Code {
        let error = match self {
            BatchError::Truncated { .. } | BatchError::Length(_) | BatchError::Crc { .. } => {
                ResponseError::CorruptMessage
            }
            BatchError::Magic(_) | BatchError::Count { .. } => ResponseError::InvalidRecord,
            BatchError::Codec(_) => ResponseError::UnsupportedCompressionType,
        };
        error.code()
    }
}

impl KafkaCode for AccessError {
    fn code(&self) -> Code {
        let error = match self {
            AccessError::InvalidRequest(_) | AccessError::Retired => ResponseError::InvalidRequest,
            AccessError::OverLimit(_) => ResponseError::PolicyViolation,
            AccessError::UnacceptableCredential(_) => ResponseError::UnacceptableCredential,
            AccessError::DuplicateUser => ResponseError::DuplicateResource,
            AccessError::NoCredential => ResponseError::ResourceNotFound,
        };
        error.code()
    }
}

impl KafkaCode for ProducedError {
    fn code(&self) -> Code {
        let error = match self {
            ProducedError::Batch(error) => return error.code(),
            ProducedError::Several(_)
            | ProducedError::Gaps { .. }
            | ProducedError::Control
            | ProducedError::NotTransactional
            | ProducedError::Records(_)
            | ProducedError::NoKey(_)
            | ProducedError::Producer(_) => ResponseError::InvalidRecord,
            ProducedError::TooLarge { .. } | ProducedError::TooLargeDecompressed { .. } => {
                ResponseError::MessageTooLarge
            }
            ProducedError::Transactional => ResponseError::TransactionalIdAuthorizationFailed,
            ProducedError::Timestamp { .. } | ProducedError::LogAppendTime => ResponseError::InvalidTimestamp,
        };
        error.code()
    }
}

impl KafkaCode for MembersError {
    fn code(&self) -> Code {
        let error = match self {
            MembersError::Later(_) | MembersError::IsController(_) => ResponseError::RequestTimedOut,
            MembersError::Level(_) => ResponseError::UnsupportedVersion,
            MembersError::Refused(_) => ResponseError::InvalidRequest,
            MembersError::NoMember(_) => ResponseError::BrokerIdNotRegistered,
            MembersError::NoVoter(_) => ResponseError::VoterNotFound,
            MembersError::AlreadyVoter(_) => ResponseError::DuplicateVoter,
        };
        error.code()
    }
}

impl KafkaCode for SubmitError {
    fn code(&self) -> Code {
        let error = match self {
            // Admin clients retry by themselves only on this code. Kafka's controller also sends it when it loses its
            // leadership before a change is committed. If the change was committed after all, the second request gets
            // TOPIC_ALREADY_EXISTS.
            SubmitError::NotController { .. } | SubmitError::Busy | SubmitError::Stopping | SubmitError::Unknown => {
                ResponseError::NotController
            }
            SubmitError::TooLarge(_) => ResponseError::PolicyViolation,
        };
        error.code()
    }
}

impl KafkaCode for CreateTopicError {
    fn code(&self) -> Code {
        let error = match self {
            CreateTopicError::AlreadyExists(_) => ResponseError::TopicAlreadyExists,
            CreateTopicError::InvalidName(_) => ResponseError::InvalidTopicException,
            CreateTopicError::InvalidPartitions => ResponseError::InvalidPartitions,
            CreateTopicError::InvalidReplicationFactor(_) => ResponseError::InvalidReplicationFactor,
            CreateTopicError::InvalidReplicaAssignment(_) => ResponseError::InvalidReplicaAssignment,
            CreateTopicError::InvalidConfig(_) => ResponseError::InvalidConfig,
            CreateTopicError::InvalidRequest(_) => ResponseError::InvalidRequest,
            CreateTopicError::TooManyPartitions | CreateTopicError::OverBudget(_) => ResponseError::PolicyViolation,
        };
        error.code()
    }
}

impl KafkaCode for DeleteTopicError {
    fn code(&self) -> Code {
        let error = match self {
            DeleteTopicError::UnknownName => ResponseError::UnknownTopicOrPartition,
            DeleteTopicError::UnknownId => ResponseError::UnknownTopicId,
            DeleteTopicError::InvalidRequest(_) => ResponseError::InvalidRequest,
        };
        error.code()
    }
}

impl KafkaCode for CreatePartitionsError {
    fn code(&self) -> Code {
        let error = match self {
            CreatePartitionsError::UnknownTopic => ResponseError::UnknownTopicOrPartition,
            CreatePartitionsError::InvalidPartitions(_) => ResponseError::InvalidPartitions,
            CreatePartitionsError::InvalidReplicaAssignment(_) => ResponseError::InvalidReplicaAssignment,
            CreatePartitionsError::InvalidReplicationFactor(_) => ResponseError::InvalidReplicationFactor,
            CreatePartitionsError::InvalidRequest(_) => ResponseError::InvalidRequest,
            CreatePartitionsError::TooManyPartitions | CreatePartitionsError::OverBudget(_) => {
                ResponseError::PolicyViolation
            }
        };
        error.code()
    }
}

impl KafkaCode for ElectLeaderError {
    fn code(&self) -> Code {
        let error = match self {
            ElectLeaderError::UnknownPartition(_) => ResponseError::UnknownTopicOrPartition,
            ElectLeaderError::NotNeeded => ResponseError::ElectionNotNeeded,
            ElectLeaderError::PreferredLeaderNotAvailable => ResponseError::PreferredLeaderNotAvailable,
            ElectLeaderError::EligibleLeadersNotAvailable | ElectLeaderError::Unanswered(_) => {
                ResponseError::EligibleLeadersNotAvailable
            }
        };
        error.code()
    }
}

impl KafkaCode for ReassignError {
    fn code(&self) -> Code {
        let error = match self {
            ReassignError::UnknownPartition => ResponseError::UnknownTopicOrPartition,
            ReassignError::InvalidReplicaAssignment(_) => ResponseError::InvalidReplicaAssignment,
            ReassignError::NotInProgress => ResponseError::NoReassignmentInProgress,
            ReassignError::CountChanges { .. } => ResponseError::InvalidReplicationFactor,
            ReassignError::Duplicate => ResponseError::InvalidRequest,
            ReassignError::OverBudget(_) => ResponseError::PolicyViolation,
        };
        error.code()
    }
}

impl KafkaCode for AlterConfigsError {
    fn code(&self) -> Code {
        let error = match self {
            AlterConfigsError::UnknownTopic(_) => ResponseError::UnknownTopicOrPartition,
            AlterConfigsError::BrokerNotRegistered(_) => ResponseError::BrokerIdNotRegistered,
            AlterConfigsError::InvalidConfig(_) => ResponseError::InvalidConfig,
            AlterConfigsError::InvalidRequest(_) => ResponseError::InvalidRequest,
        };
        error.code()
    }
}
