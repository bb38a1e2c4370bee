//! Says in plain words what each of Kafka's error codes means.
//!
//! *Invariants*: the table has no catch-all arm, so a new code does not compile without a sentence.

use kafka_protocol::ResponseError;

/// Messages of Chronik's brokers that say less than the table.
const TERSE: [&str; 4] = ["storage error", "timed out", "unknown partition", "not the leader"];

/// The broker's own message, unless that only names the error.
pub(crate) fn reason(error: ResponseError, message: Option<&str>) -> String {
    let message = message.unwrap_or_default().trim();
    let after_class = message.split_once("Exception: ").filter(|(class, _)| !class.contains(' '));
    let message = after_class.map_or(message, |(_, rest)| rest);
    if message.contains(' ') && !TERSE.contains(&message) { message.to_owned() } else { sentence(error) }
}

fn sentence(error: ResponseError) -> String {
    use ResponseError::*;
    let sentence = match error {
        UnknownServerError => "the broker has met an unexpected error; its log says more",
        OffsetOutOfRange => "the partition does not have that offset",
        CorruptMessage => "a record batch is damaged",
        UnknownTopicOrPartition => "the broker knows no such topic or partition",
        UnknownTopicId | InconsistentTopicId | FetchSessionTopicIdError => {
            "the topic was deleted, or the broker does not know it yet"
        }
        LeaderNotAvailable => "the partition has no leader; see `chronik health`",
        NotLeaderOrFollower | FencedLeaderEpoch | UnknownLeaderEpoch | NewLeaderElected => {
            "the partition's leader is changing"
        }
        OffsetNotAvailable => "the partition's new leader does not know its end until its followers have caught up",
        RequestTimedOut => "the cluster has not finished the work in time; see `chronik health`",
        BrokerNotAvailable | ReplicaNotAvailable => "a broker that is needed is down; see `chronik health`",
        NetworkException => "a connection between brokers has failed",
        KafkaStorageError => {
            "the broker's disk is full, its disk or store has failed, or records are damaged; see `chronik health`"
        }
        LogDirNotFound => "the broker has no such data directory",
        OffsetMovedToTieredStorage => "only the object store has that offset",
        MessageTooLarge => "a record batch exceeds the topic's max.message.bytes",
        RecordListTooLarge => "a record batch exceeds the topic's segment.bytes",
        NotEnoughReplicas => "fewer replicas are in sync than min.insync.replicas; see `chronik health`",
        NotEnoughReplicasAfterAppend => {
            "the leader has the records, but too few other replicas do; see `chronik health`"
        }
        InvalidTimestamp => "a timestamp is further from the broker's clock than the topic allows",
        InvalidRecord => "the topic refuses a record; a compacted topic needs a key in each",
        UnsupportedForMessageFormat => "the topic's record format is too old for this",
        UnsupportedCompressionType => "the broker does not take this compression",
        OutOfOrderSequenceNumber | UnknownProducerId => "the leader lacks earlier records of this producer",
        DuplicateSequenceNumber => "the leader has these records already",
        InvalidProducerEpoch | ProducerFenced => "a newer producer has taken the place of this one",
        InvalidTxnState => "the state of the transaction does not allow this",
        InvalidProducerIdMapping => "the transactional id belongs to another producer, or has expired",
        InvalidTransactionTimeout => "the transaction's timeout exceeds transaction.max.timeout.ms",
        ConcurrentTransactions => "the previous transaction is still ending",
        TransactionAbortable => "the transaction has failed, and must be aborted",
        TransactionalIdNotFound => "there is no such transactional id",
        CoordinatorLoadInProgress => "the coordinator is still loading its groups and transactions",
        CoordinatorNotAvailable => "no broker can act as the coordinator at present; see `chronik health`",
        NotCoordinator | TransactionCoordinatorFenced | FencedStateEpoch => "another broker has become the coordinator",
        OffsetMetadataTooLarge | InvalidCommitOffsetSize => "the commit is too large",
        UnstableOffsetCommit => "an open transaction holds offsets of the group; see `chronik transaction list`",
        IllegalGeneration | FencedMemberEpoch | StaleMemberEpoch => "the group has rebalanced without this member",
        UnknownMemberId | MemberIdRequired => "only a member of the group may do this",
        RebalanceInProgress => "the group is rebalancing",
        InconsistentGroupProtocol => {
            "the group's members use another protocol or assignor; stop them, or use another group"
        }
        UnsupportedAssignor => "the broker has no such assignor",
        InvalidGroupId => "no group may have that name",
        InvalidSessionTimeout => "the broker does not allow this session timeout; see group.min.session.timeout.ms",
        NonEmptyGroup => "the group has members; stop them first",
        GroupSubscribedToTopic => "members of the group read the topic; stop them first",
        GroupIdNotFound => "there is no such group",
        GroupMaxSizeReached => "the group has as many members as it may have",
        FencedInstanceId | UnreleasedInstanceId => "another member has the same group.instance.id",
        InvalidRegularExpression => "the regular expression is not valid",
        InvalidTopicException => "the topic is internal, or no topic may have that name",
        TopicAlreadyExists => "the topic exists already",
        TopicDeletionDisabled => "delete.topic.enable is off",
        InvalidPartitions => "the topic cannot have that number of partitions",
        InvalidReplicationFactor => "the replication factor must be between 1 and the number of brokers",
        InvalidReplicaAssignment => "the replicas must be different brokers of this cluster",
        InvalidConfig => "a config has an unknown name or an invalid value",
        PolicyViolation => "a limit or a rule of the cluster forbids this",
        ThrottlingQuotaExceeded => "this client has used up its quota",
        ReassignmentInProgress => "the partition is being moved",
        NoReassignmentInProgress => "the partition is not being moved",
        PreferredLeaderNotAvailable => "the preferred leader is down, demoted or not in sync",
        EligibleLeadersNotAvailable | IneligibleReplica => "no suitable replica is running",
        ElectionNotNeeded => "the partition has the right leader already",
        NotController | StaleControllerEpoch | UnknownControllerId => {
            "the controller is changing, or there is none; see `chronik health`"
        }
        StaleBrokerEpoch => "the broker has restarted meanwhile",
        DuplicateBrokerRegistration => "another broker has that id",
        BrokerIdNotRegistered => "the cluster has no such broker",
        InvalidRegistration => "the controller refuses the broker",
        InconsistentClusterId => "the broker belongs to another cluster",
        InconsistentVoterSet | InvalidVoterKey => "the brokers disagree about the voters",
        DuplicateVoter => "the broker is a voter already",
        VoterNotFound => "the broker is not a voter",
        InvalidUpdateVersion | FeatureUpdateFailed => "the cluster cannot change to that level",
        SnapshotNotFound | PositionOutOfRange => "the controller does not have that part of the metadata",
        ListenerNotFound => "the leader lacks this listener; connect to one that all brokers have",
        MismatchedEndpointType | UnsupportedEndpointType => {
            "this port is not for such requests; give the address of a broker"
        }
        RebootstrapRequired => "the cluster's brokers have changed; run the command again",
        TopicAuthorizationFailed
        | GroupAuthorizationFailed
        | ClusterAuthorizationFailed
        | TransactionalIdAuthorizationFailed
        | DelegationTokenAuthorizationFailed => "this user lacks an ACL",
        SecurityDisabled => "the cluster does not check ACLs",
        UnsupportedSaslMechanism => "the broker does not have this SASL mechanism",
        IllegalSaslState => "the listener expects no login now; check security.protocol",
        SaslAuthenticationFailed => "the user, the password or the token is wrong",
        UnacceptableCredential => "the broker does not take this user name or credential",
        InvalidPrincipalType | PrincipalDeserializationFailure => "the broker does not understand the principal",
        DelegationTokenAuthDisabled | DelegationTokenRequestNotAllowed => "delegation tokens cannot be used here",
        DelegationTokenNotFound | DelegationTokenOwnerMismatch | DelegationTokenExpired => {
            "the delegation token is not valid"
        }
        ResourceNotFound => "it does not exist",
        DuplicateResource => "it is named twice",
        OperationNotAttempted => "it was not tried, because another part of the request has failed",
        UnsupportedVersion => "the cluster does not support this; upgrade it, or finish its upgrade",
        InvalidRequest | InvalidFetchSize | InvalidRequiredAcks => {
            "the broker finds the request invalid; its log may say why"
        }
        FetchSessionIdNotFound
        | InvalidFetchSessionEpoch
        | ShareSessionNotFound
        | InvalidShareSessionEpoch
        | ShareSessionLimitReached => "the broker has no session for this reader",
        InvalidRecordState => "this reader no longer holds the record",
        UnknownSubscriptionId | TelemetryTooLarge => "the broker refuses this client's metrics",
        StreamsInvalidTopology
        | StreamsInvalidTopologyEpoch
        | StreamsTopologyFenced
        | StreamsTopologyDescriptionUpdateFailed => "the group refuses the application's topology",
        GroupDeletionFailed => "the group could not be deleted",
        ControllerIdNotRegistered => "the cluster has no such controller",
        Unknown(code) => return format!("the broker answers with error {code}, which is newer than this program"),
    };
    sentence.to_owned()
}

#[cfg(test)]
mod tests {
    use crate::{check, text, wire::error_name};

    #[test]
    fn no_failure_shows_the_name_of_its_code() {
        for code in (-1..200).filter(|code| *code != 0) {
            let said = |message: &str| check("it", code, Some(&text(message))).unwrap_err().to_string();
            assert!(!said("").contains(&error_name(code)), "{}", said(""));
            assert_eq!(["PolicyViolation", "NOT_COORDINATOR", "storage error"].map(said), [""; 3].map(said));
            assert_eq!(said("org.example.OddException: no room"), said("no room"));
        }
    }
}
