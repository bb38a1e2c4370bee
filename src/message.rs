//! All messages between cores. Cores exchange nothing else.
//!
//! *Which core*: made on one executor, consumed on another; all of it is `Send` and owned.
//! *Invariants*: one message per (request, shard), never one per partition.
//! *Not here*: Kafka's wire structs (they stop at `api`), and how messages travel (`mesh`).

mod directories;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::peer::hello::Hello;
use cluster::publish::Publication;
use config::running::Throttles;
use metadata::controller::balancer::{DiskSpace, PartitionLoad};
use metadata::image::Image;
use metadata::request as metadata_request;
use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId, ShardId};
use replication::{Acknowledged, Acks};
use storage::batch::BatchHeader;
use storage::data_dir::places::Places;
use storage::log::OldSegment;
use uuid::Uuid;

use crate::damage::DamagedOffsets;
use crate::limits::MemoryLeft;

pub(crate) use directories::{
    CheckDirectories, DirectoryMove, DirectoryStart, DirectoryState, FreeSpace, ListMoves, MoveError, MoveReplicas,
    OldestSegments, PauseFollowing, ResumeFollowing, TakeOver,
};

/// A call to an executor, from another or from itself. Its type determines the receiver and the type of the reply.
pub trait Call: 'static {
    /// The enum of all requests that the receiver serves.
    type To: Into<Request>;
    type Reply: 'static;
    /// Wraps the call as one of the receiver's requests.
    fn into_request(self) -> Self::To;
    /// Wraps a reply before it is sent.
    fn into_reply(reply: Self::Reply) -> Reply;
    /// Unwraps a received reply. `None`: it belongs to a call of another type.
    fn from_reply(reply: Reply) -> Option<Self::Reply>;
}

/// Declares the receivers, the calls that each of them serves, and the types of the replies.
macro_rules! calls {
    ($($(#[$of:meta])* $receiver:ident: $requests:ident { $($(#[$doc:meta])* $name:ident($call:ty) -> $reply:ty,)* })*) => {
        /// A request to an executor. The variant selects the receiver on that executor.
        pub enum Request {
            $($receiver($requests),)*
        }

        $(
            $(#[$of])*
            pub enum $requests {
                $($(#[$doc])* $name($call),)*
            }

            impl From<$requests> for Request {
                fn from(request: $requests) -> Request {
                    Request::$receiver(request)
                }
            }
        )*

        /// A reply to a call. The variant has the name of the call.
        pub enum Reply {
            $($($name($reply),)*)*
        }

        $($(
            impl Call for $call {
                type To = $requests;
                type Reply = $reply;
                fn into_request(self) -> $requests {
                    $requests::$name(self)
                }
                fn into_reply(reply: $reply) -> Reply {
                    Reply::$name(reply)
                }
                fn from_reply(reply: Reply) -> Option<$reply> {
                    match reply {
                        Reply::$name(reply) => Some(reply),
                        _ => None,
                    }
                }
            }
        )*)*
    };
}

calls! {
    /// Requests to a shard and its partitions.
    Shard: ShardRequest {
        /// Append batches, and reply when they are as durable as `acks` demands. One outcome for each part, in order.
        Produce(ShardProduce) -> Vec<ProduceOutcome>,
        /// Read the records that are available now. One outcome for each part, in order.
        Fetch(ShardFetch) -> Vec<FetchOutcome>,
        /// Reply as soon as more can be read, or at the deadline.
        Watch(ShardWatch) -> (),
        /// Find offsets by timestamp, or the start or end of a log.
        ListOffsets(ListOffsets) -> Vec<ListOffsetsOutcome>,
        /// Find the end offsets of leader epochs.
        EpochEnds(EpochEnds) -> Vec<EpochEndOutcome>,
        /// Pass a request to the coordinator of a consumer group.
        CoordinateGroup(CoordinateGroup) -> Result<groups::Response, groups::Error>,
        /// Report the sizes of this shard's logs.
        DescribeLogs(DescribeLogs) -> Vec<LogSize>,
        /// Report the sizes and the traffic of this shard's logs, and the disk space.
        DescribeLoad(DescribeLoad) -> ShardLoad,
        /// Report the damage that repairs have got stuck on.
        DescribeDamage(DescribeDamage) -> Vec<DamagedOffsets>,
        /// Raise log start offsets, and wait for the other replicas until the timeout. The reply has the new log start
        /// offsets.
        DeleteRecords(DeleteRecords) -> Vec<Result<i64, DeleteRecordsError>>,
        /// The metadata has changed. The shard replies once it has applied the change.
        Publish(Publication) -> (),
        /// Says regularly whether the shard's metadata may be outdated. The reply shows that the shard's thread runs.
        MetadataHealth(MetadataHealth) -> (),
        /// Fit the caches to the free memory. The reply says by how many bytes the read cache has grown in all.
        MemoryLeft(MemoryLeft) -> usize,
        /// Create the checkpoint file and epoch journal for this run of the broker, carrying over the state from
        /// earlier runs. Waits for space if the disk is full. The reply says whether the files are durable.
        TakeOver(TakeOver) -> bool,
        /// Says which data directory holds each replica. Comes before the publication that needs it.
        Places(Arc<Places>) -> (),
        /// Says regularly how the data directories are. The reply has those that have failed on this shard, and why.
        CheckDirectories(CheckDirectories) -> Vec<(Uuid, String)>,
        /// Name the oldest segments that may be deleted to free space.
        OldestSegments(OldestSegments) -> Vec<(OldSegment, PartitionId)>,
        /// Delete the records below these offsets, or ask their leaders to.
        FreeSpace(FreeSpace) -> (),
        /// Stop following a partition's leaders. The reply is the newest leader epoch in which the replica may have done so.
        PauseFollowing(PauseFollowing) -> Option<LeaderEpoch>,
        /// Follow again. If the replica's directory has changed, it begins there with an empty log.
        ResumeFollowing(ResumeFollowing) -> (),
        /// The shard takes over a follower's replication stream or a repair's connection, and replies when it ends.
        ReplicaStream(ReplicaStream) -> (),
    }

    /// Requests to the executor on which a shard runs.
    ShardCore: ShardCoreRequest {
        /// Start the shard. This is the first request to the executor.
        Begin(Box<ShardStart>) -> (),
        /// The shard takes over a client's connection, and replies when the connection ends.
        Connection(net::stream::Accepted) -> (),
        /// Finish what is in flight, flush, write checkpoints, then reply.
        Stop(Stop) -> (),
    }

    /// Requests to the metadata core.
    Metadata: MetadataRequest {
        Controller(metadata_request::Request) -> Result<metadata_request::Reply, metadata_request::SubmitError>,
        /// Reply when the shard may compact a log, with the number of shards that then compact. The shard repeats the
        /// call to keep its turn.
        CompactionTurn(CompactionTurn) -> usize,
        EndCompaction(EndCompaction) -> (),
        /// Count bytes against the replication throttles. The reply is the pause after which the shard must ask again;
        /// zero: it may copy more.
        Copied(Copied) -> Duration,
        /// Choose the data directories of replicas. One outcome for each, in order.
        MoveReplicas(MoveReplicas) -> Vec<Result<(), MoveError>>,
        /// List the replicas that are changing their data directories.
        ListMoves(ListMoves) -> BTreeMap<PartitionId, DirectoryMove>,
        /// Ask another broker which offsets consumers can read. One range for each partition, or none at all.
        AskLeader(AskLeader) -> Vec<Option<std::ops::Range<i64>>>,
    }
}

/// See [`ShardRequest::ListOffsets`].
pub struct ListOffsets(pub Vec<ListOffsetsPart>);
/// See [`ShardRequest::EpochEnds`].
pub struct EpochEnds(pub Vec<EpochEndPart>);
/// See [`ShardRequest::DescribeLoad`].
pub struct DescribeLoad;

pub struct ShardLoad {
    /// Of all data directories that work; only the first shard says.
    pub space: Option<DiskSpace>,
    /// Each replica, with whether it leads. Its traffic is counted from its opening.
    pub replicas: Vec<(bool, PartitionLoad)>,
}

/// See [`ShardRequest::DescribeLogs`].
pub struct DescribeLogs;
/// See [`ShardRequest::DescribeDamage`].
pub struct DescribeDamage;

/// The size and the lag of a replica's log, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSize {
    pub partition: PartitionId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The size of the log's records.
    pub bytes: u64,
    /// The number of records below the high watermark that the replica lacks.
    pub offset_lag: i64,
}

/// See [`ShardRequest::MetadataHealth`].
#[derive(Clone, Copy, Debug, Default)]
pub struct MetadataHealth {
    /// The metadata core waits for the disk, and sends no new metadata.
    pub stalls: bool,
    /// The other brokers may be a majority, and so may elect leaders without this broker.
    pub others_may_elect: bool,
}

/// See [`MetadataRequest::CompactionTurn`].
#[derive(Clone, Copy, Debug)]
pub struct CompactionTurn {
    pub shard: ShardId,
    /// The memory for the keys of this compaction.
    pub keys_bytes: usize,
    /// The memory for the keys of all compactions, by the settings in force.
    pub budget_bytes: usize,
}

/// See [`MetadataRequest::EndCompaction`].
pub struct EndCompaction(pub ShardId);

/// See [`MetadataRequest::AskLeader`].
pub struct AskLeader {
    pub leader: BrokerId,
    pub partitions: Vec<PartitionId>,
}

/// See [`MetadataRequest::Copied`].
#[derive(Clone, Copy, Debug)]
pub struct Copied {
    pub follower: BrokerId,
    pub bytes: usize,
    /// This broker's limit, and its share of the follower's.
    pub throttles: Throttles,
}

/// See [`ShardCoreRequest::Stop`].
pub struct Stop;

/// See [`ShardRequest::DeleteRecords`].
pub struct DeleteRecords {
    pub parts: Vec<DeleteRecordsPart>,
    /// How long to wait for the other replicas.
    pub timeout: Duration,
}

/// See [`ShardRequest::CoordinateGroup`].
pub struct CoordinateGroup {
    /// The partition of `__consumer_offsets` that stores the group.
    pub partition: PartitionId,
    pub ask: GroupRequest,
}

/// A request to a coordinator: a closure that owns the request's data and passes it to a method of [`groups::Groups`].
/// The image is that of the coordinator's shard.
pub(crate) type GroupRequest =
    Box<dyn FnOnce(&mut groups::Groups, &Image, groups::Now, groups::Ticket, &mut groups::Effects) + Send + Sync>;

/// See [`ShardRequest::ReplicaStream`].
pub struct ReplicaStream {
    /// The connection, positioned just after the follower's hello message. The welcome reply has already been sent.
    pub connection: net::stream::Accepted,
    /// The follower's broker, and the two shards that the stream connects.
    pub hello: Hello,
}

/// The state with which a shard starts.
pub struct ShardStart {
    /// The data directories that could be opened. The first holds the metadata.
    pub dirs: Vec<DirectoryStart>,
    /// The metadata at the start. The first publication says which partitions to open.
    pub image: SharedImage,
}

/// Batches for partitions of one shard.
pub struct ShardProduce {
    /// How durable the batches must be before the shard replies.
    pub acks: Acks,
    /// Deadline for waiting on other replicas, derived from the request's timeout.
    pub deadline: Monotonic,
    /// When the request's last byte was read, for the stage histograms.
    pub received: Monotonic,
    pub parts: Vec<ProducePart>,
}

/// One validated batch for one partition.
pub struct ProducePart {
    pub partition: PartitionId,
    /// The batch, already validated, as its producer sent it or recompressed.
    pub batch: Bytes,
    /// The header with which the batch is stored.
    pub header: BatchHeader,
}

/// The result of a produce request for one partition.
pub(crate) type ProduceOutcome = Result<Acknowledged, ProduceError>;

/// Why a batch was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    /// The partition does not exist, or this broker does not know it yet.
    #[error("unknown partition")]
    UnknownPartition,
    /// This broker does not lead the partition.
    #[error("not the leader")]
    NotLeader,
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
    /// A gap in an idempotent producer's sequence.
    #[error("out of order sequence number")]
    OutOfOrderSequence,
    /// A producer with the same id and a newer producer epoch has already written to the partition.
    #[error("fenced by a newer producer epoch")]
    InvalidProducerEpoch,
    /// The disk is full, or the log is offline.
    #[error("storage error")]
    Storage,
}

/// A read of partitions of one shard.
pub struct ShardFetch {
    /// The parts, in the client's order. Earlier parts take priority when `bytes_max` is not enough for all.
    pub parts: Vec<FetchPart>,
    /// The limit for all parts together; the first non-empty part may exceed it by one batch.
    pub bytes_max: usize,
    /// Whether the first batch is returned even if it exceeds `bytes_max`. True until a shard has returned records for
    /// the request.
    pub first_batch_always: bool,
}

/// A read of one partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchPart {
    pub partition: PartitionId,
    pub offset: i64,
    /// The limit for this part.
    pub bytes_max: usize,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Leader epoch of the last record that the client has, if it sent one (KIP-320).
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

/// The result of a fetch for one partition.
pub(crate) type FetchOutcome = Result<Fetched, FetchError>;

/// Whole batches, and the partition's offsets.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// First offset the client may not see.
    pub high_watermark: i64,
    /// First offset in the log.
    pub log_start_offset: i64,
    /// Whole batches; they may begin before the requested offset.
    pub records: Bytes,
    /// Where the next read continues; the requested offset if nothing was read.
    pub next_offset: i64,
    /// Set if the client's log has diverged: the leader epoch and the offset to which it must truncate (KIP-595).
    pub diverging: Option<(LeaderEpoch, i64)>,
    /// Whether the records are older than the log's tail in memory.
    pub is_backlog: bool,
}

/// Why a partition could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The partition does not exist, or this broker does not know it yet.
    #[error("unknown partition")]
    UnknownPartition,
    /// This broker does not lead the partition.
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
        /// First offset in the log.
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

/// Wait until partitions of one shard have more to read.
pub struct ShardWatch {
    /// The partitions to watch, each with the offset up to which it was read.
    pub parts: Vec<(PartitionId, i64)>,
    /// Reply as soon as this many more bytes can be read, over all parts.
    pub bytes_min: usize,
    /// Reply at this time at the latest.
    pub deadline: Monotonic,
}

/// The offset that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log's start (-2).
    Earliest,
    /// The high watermark (-1).
    Latest,
    /// The record with the largest timestamp (-3, KIP-734).
    MaxTimestamp,
    /// The first record at or after this time, ms since the Unix epoch.
    AtOrAfter(i64),
}

/// A query for an offset of one partition.
#[derive(Clone, Copy, Debug)]
pub struct ListOffsetsPart {
    pub partition: PartitionId,
    pub query: OffsetQuery,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// The result of a query for an offset. `None`: no record has that timestamp or a later one.
pub(crate) type ListOffsetsOutcome = Result<Option<FoundOffset>, ListOffsetsError>;

/// The offset that a query has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: i64,
    /// The record's timestamp, or -1 if the query was for the start or end of the log.
    pub timestamp: i64,
    /// Leader epoch of the record, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Why an offset was not found.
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
pub(crate) type EpochEndOutcome = Result<Option<(LeaderEpoch, i64)>, FetchError>;

/// Records to delete from one partition.
#[derive(Clone, Copy, Debug)]
pub struct DeleteRecordsPart {
    pub partition: PartitionId,
    /// Delete all records below this offset; `None`: below the high watermark.
    pub before_offset: Option<i64>,
}

/// Why records were not deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRecordsError {
    /// An error that a fetch could return, too.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The records are deleted on this broker, but not yet on every in-sync replica.
    #[error("not every replica has deleted the records in time")]
    TimedOut,
}

/// An executor of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Core {
    Metadata,
    Shard(ShardId),
}

/// The cluster's metadata, shared by all cores.
pub(crate) type SharedImage = Arc<Image>;
