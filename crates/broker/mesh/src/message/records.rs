//! The calls that write, read, find and delete records for clients, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;
use metrics::PartitionMetrics;
use model::transaction::EnlistError;
use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId};
use records::batch::{BatchHeader, ForConsumers, SharedBatches};
use replication::{AckError, Acknowledged, Acks};
use storage::log::{Aborted, AppendError};
use storage::producers::SequenceError;

/// Batches for partitions of one shard.
pub struct ShardProduce {
    /// How durable the batches must be before the shard replies.
    pub acks: Acks,
    /// Deadline for waiting on other replicas, derived from the request's timeout.
    pub deadline: Monotonic,
    pub arrival: Arrival,
    pub parts: Vec<ProducePart>,
}

/// See [`super::ShardRequest::AwaitInherited`]. It also goes between brokers.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct AwaitInherited {
    pub partition: PartitionId,
    /// The former leader's.
    pub leader_epoch: LeaderEpoch,
    /// The end of the records about which it asks.
    pub end_offset: i64,
}

/// Where a produce request came from, and when.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub connection: ConnectionId,
    /// When the request's last byte was read.
    pub received: Monotonic,
}

/// Tells the connections of one producer apart, by when their first produce requests were received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub Monotonic);

/// One validated batch for one partition.
pub struct ProducePart {
    pub partition: PartitionId,
    /// The batch as its producer sent it, or recompressed. Outside a transaction, its CRC may be unchecked.
    pub batch: Bytes,
    /// The header with which the batch is stored.
    pub header: BatchHeader,
    /// Set exactly if the batch is transactional.
    pub transaction: Option<super::InTransaction>,
    /// The connection has refused its previous batch for this partition, and no shard has seen that.
    pub follows_refusal: bool,
}

pub type ProduceOutcome = Result<Acknowledged, ProduceError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    /// The partition does not exist, or this broker does not know it yet.
    #[error("unknown partition")]
    UnknownPartition,
    #[error("not the leader")]
    NotLeader,
    /// The batch may have overtaken an earlier one of its producer, which must send both again.
    #[error("an earlier batch may be missing: send the batches again, in their order")]
    Unexpected,
    /// Fewer replicas are in sync than `min.insync.replicas`; nothing was written.
    #[error("too few replicas are in sync")]
    NotEnoughReplicas,
    /// The batch was appended, but then fewer replicas were in sync than `min.insync.replicas`.
    #[error("appended, but too few replicas are in sync")]
    NotEnoughReplicasAfterAppend,
    /// The batch was appended, but the other replicas did not flush it within the request's timeout, or this broker did
    /// not flush it for a long time.
    #[error("timed out")]
    TimedOut,
    #[error("out of order sequence number")]
    OutOfOrderSequence,
    #[error("the leader lacks the earlier batches of this producer: abort the transaction, and repeat it")]
    UncertainSequence,
    /// A producer with the same id and a newer producer epoch has already written to the partition.
    #[error("fenced by a newer producer epoch")]
    InvalidProducerEpoch,
    /// A batch outside its producer's open transaction, or an operator's marker without an open transaction.
    #[error("invalid transaction state")]
    InvalidTransactionState,
    #[error("the batch's CRC does not match its bytes")]
    Corrupt,
    /// The disk is full, or the log is offline.
    #[error("storage error")]
    Storage,
    /// The coordinator has not confirmed that the partition belongs to the batch's transaction; nothing was written.
    #[error(transparent)]
    NotEnlisted(#[from] EnlistError),
    #[error("the partition has too many open transactions; it allows few while the memory budget \"aborts\" is full")]
    TooManyTransactions,
    /// A marker comes from an earlier coordinator than the producer's last one.
    #[error("fenced by a newer coordinator")]
    CoordinatorFenced,
    #[error("the topic is being copied from another cluster, and takes records only after `chronik take-over promote`")]
    Importing,
}

/// A read of partitions of one shard.
pub struct ShardFetch {
    /// The parts, in the client's order. Earlier parts take priority when `bytes_max` is not enough for all.
    pub parts: Vec<FetchPart>,
    /// The limit for all parts together, with their aborted transactions.
    pub bytes_max: usize,
    /// The first part's first batch may exceed all other limits, up to this size (KIP-74).
    pub first_batch_bytes_max: Option<usize>,
    /// Whether parts wait for the disk at the same time. Their own limits must then keep them within `bytes_max`.
    pub is_concurrent: bool,
    pub reader: Reader,
    pub subscribe: Option<super::Subscribe>,
}

/// The settings of a consumer that decide what it may read, and from which replica.
#[derive(Clone, PartialEq, Eq)]
pub struct Reader {
    pub isolation: Isolation,
    /// Set if the consumer may read from followers (KIP-392).
    pub location: Option<Location>,
}

/// How far a consumer may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
}

/// Where a consumer is.
#[derive(Clone, PartialEq, Eq)]
pub struct Location {
    pub rack: Arc<str>,
    /// The index of its listener in this broker's settings. It reaches only brokers with a listener of that name.
    pub listener: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchPart {
    pub partition: PartitionId,
    pub offset: i64,
    pub bytes_max: usize,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Leader epoch of the last record that the client has, if it sent one (KIP-320).
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The policy is `safe`, and the replica could not prove that it is current.
    pub is_in_doubt: bool,
}

pub type FetchOutcome = Result<Fetched, FetchError>;

/// Whole batches, and the partition's offsets.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// First offset the client may not see.
    pub high_watermark: i64,
    /// First offset that may belong to an open transaction.
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// Whole batches; they may begin before the requested offset.
    pub records: SharedBatches,
    /// Under `read_committed`: the transactions whose records the client must drop, by their first offsets. KafkaJS
    /// shows aborted records if they come in another order.
    pub aborted: Vec<Aborted>,
    /// The offset at which the read began.
    pub first_offset: i64,
    /// Where the next read continues; `first_offset` if nothing was read.
    pub next_offset: i64,
    pub obstacle: Option<Obstacle>,
    /// Whether the records are older than the log's tail in memory.
    pub is_backlog: bool,
    /// Whether the requested offset was still in the log's tail in memory. If so, compaction has removed nothing from
    /// that offset on.
    pub begins_in_tail: bool,
    /// Whether the replica is a follower that is behind its leader. Such a follower may stop serving consumers, which
    /// only a read would notice. So each fetch must read the partition again, instead of waiting for deliveries.
    pub is_lagging_follower: bool,
    /// The partition's metrics, in which the records are counted once they are sent.
    pub metrics: Option<Arc<PartitionMetrics>>,
}

/// Why a read has not returned the records at `next_offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The client's log has diverged, and the client must truncate it to the end of this leader epoch (KIP-595).
    Diverged { leader_epoch: LeaderEpoch, end_offset: i64 },
    /// The consumer must read from this other replica (KIP-392).
    PreferredReplica(BrokerId),
    /// The records are on their way from the store. Their arrival wakes the fetch.
    Loading,
    /// The next batch was to be the first of the response, and needs more memory than the fetch has reserved.
    BatchTooLarge { bytes: usize },
    /// The call had no room for records. It has only asked whether there are any.
    NoRoom(Unread),
}

/// The records that a consumer has yet to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    InMemory { bytes: usize },
    OnDisk { bytes_max: usize },
}

impl Fetched {
    /// A result without records, for a read at `offset`. Clients take -1 for an offset that the broker does not know.
    pub fn unknown(offset: i64) -> Fetched {
        Fetched {
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            records: SharedBatches::default(),
            aborted: Vec::new(),
            first_offset: offset,
            next_offset: offset,
            obstacle: None,
            is_backlog: false,
            begins_in_tail: false,
            is_lagging_follower: false,
            metrics: None,
        }
    }

    pub fn stopped_by(self, obstacle: Obstacle) -> Fetched {
        Fetched { obstacle: Some(obstacle), ..self }
    }

    /// Appends the result of a `later` read, which began where this one ended.
    pub fn joined_with(mut self, later: Fetched) -> Fetched {
        debug_assert_eq!(self.next_offset, later.first_offset, "only adjacent reads are joined");
        if !later.aborted.is_empty() {
            self.aborted.extend(later.aborted);
            self.aborted.sort_by_key(|aborted| (aborted.first_offset, aborted.producer_id));
            self.aborted.dedup();
        }
        Fetched {
            records: ForConsumers::join(self.records, later.records),
            aborted: self.aborted,
            first_offset: self.first_offset,
            is_backlog: self.is_backlog || later.is_backlog,
            metrics: self.metrics.or(later.metrics),
            ..later
        }
    }

    /// What the records and their aborted transactions take in a response.
    pub fn bytes(&self) -> usize {
        self.records.len() + self.aborted.len() * size_of::<Aborted>()
    }

    /// The memory that they keep alive.
    pub fn held_bytes(&self) -> usize {
        self.bytes() - self.records.len() + self.records.held_bytes()
    }

    /// The first offset that the client may not read.
    pub fn end_offset(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset,
        }
    }

    /// Whether another read would return more now.
    pub fn has_more(&self, isolation: Isolation) -> bool {
        self.next_offset < self.end_offset(isolation) && !self.is_loading()
    }

    /// Whether the read has reached the end of what the client may read here, so that it can only wait for new records.
    pub fn is_at_end(&self, isolation: Isolation) -> bool {
        !self.has_more(isolation) && !self.redirects()
    }

    /// Whether the client must go on at another offset, or with another replica.
    pub fn redirects(&self) -> bool {
        matches!(self.obstacle, Some(Obstacle::Diverged { .. } | Obstacle::PreferredReplica(_)))
    }

    pub fn is_loading(&self) -> bool {
        self.obstacle == Some(Obstacle::Loading)
    }

    /// The size of the batch of an [`Obstacle::BatchTooLarge`].
    pub fn withheld_bytes(&self) -> Option<usize> {
        if let Some(Obstacle::BatchTooLarge { bytes }) = self.obstacle { Some(bytes) } else { None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The partition does not exist, or this broker does not know it yet.
    #[error("unknown partition")]
    UnknownPartition,
    #[error("not the leader")]
    NotLeader,
    /// The client's leader epoch is older than this broker's.
    #[error("fenced leader epoch")]
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than this broker's.
    #[error("unknown leader epoch")]
    UnknownLeaderEpoch,
    /// The offset is below the log's start or above its end.
    #[error("offset out of range: the log is {log_start_offset}..{high_watermark}")]
    OffsetOutOfRange {
        log_start_offset: i64,
        /// First offset that consumers may not see.
        high_watermark: i64,
    },
    /// The disk did not return what was written.
    #[error("corrupt data")]
    Corrupt,
    /// The log is offline, or the disk failed to read.
    #[error("storage error")]
    Storage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log's start (-2).
    Earliest,
    /// The end of what the client may read (-1).
    Latest,
    /// The record with the largest timestamp (-3, KIP-734).
    MaxTimestamp,
    /// The first offset on the leader's disk (-4, KIP-405).
    EarliestLocal,
    /// The last offset in the store (-5, KIP-1005).
    LatestTiered,
    /// The first offset of a tiered partition that is not in the store (-6, KIP-1023).
    EarliestPendingUpload,
    /// The first record at or after this time, ms since the Unix epoch.
    AtOrAfter(i64),
}

#[derive(Clone, Copy, Debug)]
pub struct ListOffsetsPart {
    pub partition: PartitionId,
    pub query: OffsetQuery,
    pub isolation: Isolation,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// The result of a query for an offset. `None`: no record has that timestamp or a later one.
pub type ListOffsetsOutcome = Result<Option<FoundOffset>, ListOffsetsError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: i64,
    /// The record's timestamp, or -1 if the query was for the start or end of the log.
    pub timestamp: i64,
    /// Leader epoch of the record, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListOffsetsError {
    /// An error that a fetch could return, too.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// A new leader does not know its high watermark yet (KIP-207).
    #[error("offset not available yet")]
    OffsetNotAvailable,
}

/// A query for the end offset of a leader epoch in one partition (KIP-101).
#[derive(Clone, Copy, Debug)]
pub struct EpochEndPart {
    pub partition: PartitionId,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch whose end offset is requested.
    pub leader_epoch: LeaderEpoch,
}

/// The largest leader epoch up to the requested one, and its end offset; `None`: there is none.
pub type EpochEndOutcome = Result<Option<(LeaderEpoch, i64)>, FetchError>;

#[derive(Clone, Copy, Debug)]
pub struct DeleteRecordsPart {
    pub partition: PartitionId,
    /// Delete all records below this offset; `None`: below the high watermark.
    pub before_offset: Option<i64>,
    /// Whether the deletion follows the source of an importing topic.
    pub is_import: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRecordsError {
    /// An error that a fetch could return, too.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The records are deleted on this broker, but not yet on every in-sync replica.
    #[error("not every replica has deleted the records in time")]
    TimedOut,
    #[error("only an import deletes from an importing topic, and from no other")]
    WrongWriter,
}

impl From<SequenceError> for ProduceError {
    fn from(error: SequenceError) -> ProduceError {
        match error {
            SequenceError::OutOfOrderSequence { .. } => ProduceError::OutOfOrderSequence,
            SequenceError::Uncertain { .. } => ProduceError::UncertainSequence,
            SequenceError::InvalidProducerEpoch { .. } => ProduceError::InvalidProducerEpoch,
            SequenceError::InTransaction { .. } => ProduceError::InvalidTransactionState,
        }
    }
}

impl From<AppendError> for ProduceError {
    fn from(error: AppendError) -> ProduceError {
        match error {
            AppendError::NoSpace | AppendError::Offline => ProduceError::Storage,
            AppendError::Corrupt(_) => ProduceError::Corrupt,
        }
    }
}

impl From<AckError> for ProduceError {
    fn from(error: AckError) -> ProduceError {
        match error {
            AckError::NotEnoughReplicasAfterAppend => ProduceError::NotEnoughReplicasAfterAppend,
            AckError::TimedOut => ProduceError::TimedOut,
            AckError::NotLeader => ProduceError::NotLeader,
            AckError::Offline => ProduceError::Storage,
        }
    }
}
