//! All calls between cores. Cores exchange nothing else, except for the reports of a `feed`.
//!
//! *Which core*: made on one executor, consumed on another; all of it is `Send` and owned.
//! *Invariants*: one message per shard for each step of a request, never one per partition.
//! *Not here*: Kafka's wire structs (they stop at `api`), and how messages travel (the crate's root).

mod connections;
mod directories;
mod imports;
mod records;
mod shares;
mod subscriptions;
mod transactions;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster::peer::hello::Hello;
use cluster::publish::Publication;
use config::running::Throttles;
use extensions::damage::DamagedOffsets;
use extensions::set_aside::{AsideCommand, SetAside};
use limits::MemoryLeft;
use metadata::controller::balancer::PartitionLoad;
use metadata::image::Image;
use metadata::request as metadata_request;
use model::share::{FindStarts, Starts};
use model::{BrokerId, PartitionId, ShardId};
use storage::data_dir::places::Places;
use storage::log::OldSegment;
use uuid::Uuid;

pub use connections::*;
pub use directories::{
    Assigned, CheckDirectories, ContinueAssigning, DirectoryMove, DirectoryStart, DirectoryState, FreeSpace, ListAside,
    ListMoves, MoveError, MoveReplicas, OldestSegments, PauseFollowing, Paused, ReplaceLost, ResumeFollowing, TakeOver,
};
pub use imports::*;
pub use records::*;
pub use shares::*;
pub use subscriptions::*;

pub use self::transactions::*;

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
        /// Append batches at their own offsets, and reply when they are replicated. One outcome for each part, in order.
        Import(ShardImport) -> Vec<ImportOutcome>,
        /// Read the records that are available now. One outcome for each part, in order.
        Fetch(ShardFetch) -> Vec<FetchOutcome>,
        /// Reply when the replicas have everything that was acknowledged before the call. False: that is not proven.
        ConfirmReads(ConfirmReads) -> Vec<bool>,
        /// Stop delivering the new records of partitions to a fetch session.
        Unsubscribe(Unsubscribe) -> (),
        /// Apply a share session's acknowledgements, and reply when they are stored. One outcome for each part, in order.
        AcknowledgeShares(AcknowledgeShares) -> Vec<Result<(), ShareError>>,
        /// Lock records for a share session. One outcome for each partition, in order.
        AcquireShares(AcquireShares) -> Vec<Result<Acquired, ShareError>>,
        /// Reply when the session may acquire records or would get an error, or when the caller has stopped waiting.
        AwaitShares(AwaitShares) -> (),
        /// Estimate the bytes that a share session could acquire. `None`: a partition has an error, which
        /// [`AcquireShares`] reports.
        MeasureShares(MeasureShares) -> Option<usize>,
        ProlongShares(ProlongShares) -> (),
        /// Release a share session's records, and reply when that is stored or has failed.
        CloseShare(CloseShare) -> (),
        /// Find offsets by timestamp, or the start or end of a log.
        ListOffsets(ListOffsets) -> Vec<ListOffsetsOutcome>,
        /// Find the end offsets of leader epochs.
        EpochEnds(EpochEnds) -> Vec<EpochEndOutcome>,
        /// Reply with the offset up to which a former leader's records are committed, once that is final. `None`: unknown.
        AwaitInherited(AwaitInherited) -> Option<i64>,
        /// Pass a request to the coordinator of a consumer group.
        CoordinateGroup(CoordinateGroup) -> Result<groups::Response, groups::Error>,
        /// List the members of a consumer group, for the status page.
        ListMembers(ListMembers) -> Result<Vec<groups::MemberStatus>, groups::Error>,
        /// List the consumer groups that this shard coordinates, for their lag.
        ListGroups(ListGroups) -> GroupStatuses,
        /// Report the offsets of partitions; `None` for one that this shard does not lead.
        ListEnds(ListEnds) -> Vec<Option<extensions::lag::Ends>>,
        /// Find the start offsets of a share group in partitions that this shard leads.
        FindStarts(FindStarts) -> Starts,
        /// Find the first record that a consumer would get from each offset on.
        FindNext(FindNext) -> Vec<Option<extensions::lag::Next>>,
        /// Pass a commit of offsets to the coordinator of a group, once its partition belongs to the open transaction.
        CommitInTransaction(CommitInTransaction) -> Result<Result<groups::Response, groups::Error>, ProduceError>,
        /// Pass a request to the coordinator of a transactional id.
        CoordinateTransaction(CoordinateTransaction) -> Result<::transactions::Response, ::transactions::Error>,
        /// End a transaction in one partition, and reply when the marker is replicated.
        WriteMarker(WriteMarker) -> Result<(), ProduceError>,
        /// List the producers that leaders know.
        DescribeProducers(DescribeProducers) -> Vec<Result<Vec<storage::producers::ProducerState>, FetchError>>,
        /// Report the sizes of this shard's logs.
        DescribeLogs(DescribeLogs) -> Vec<LogSize>,
        /// Report the sizes and the traffic of this shard's logs, and the disk space.
        DescribeLoad(DescribeLoad) -> ShardLoad,
        /// Report the damage that repairs have got stuck on.
        DescribeDamage(DescribeDamage) -> Vec<DamagedOffsets>,
        /// Raise log start offsets, and wait for the other replicas until the timeout. The reply has the new log start
        /// offsets.
        DeleteRecords(DeleteRecords) -> Vec<Result<i64, DeleteRecordsError>>,
        /// The metadata has changed. The shard replies once its open replicas have their new roles.
        Publish(Publication) -> Assigned,
        /// Open or give up some more of the logs that publications have left.
        ContinueAssigning(ContinueAssigning) -> Assigned,
        /// Says regularly whether the shard's metadata may be outdated. The reply shows that the shard's thread runs.
        MetadataHealth(MetadataHealth) -> (),
        /// The shard replies once each of its drives has completed a write.
        ProbeDisks(ProbeDisks) -> (),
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
        /// Stop following a partition's leaders.
        PauseFollowing(PauseFollowing) -> Option<Paused>,
        /// Follow again. If the replica's directory has changed, it begins there with an empty log.
        ResumeFollowing(ResumeFollowing) -> (),
        /// Open replicas that have lost their data directories in the new ones, with empty logs.
        ReplaceLost(ReplaceLost) -> (),
        /// Report where the logs of partitions without a leader end.
        DescribeReplicas(metadata_request::DescribeReplicas) -> Vec<metadata::controller::ReplicaLog>,
        /// The shard takes over a follower's replication stream, or a connection for repairs or calls, and replies when it ends.
        ReplicaStream(ReplicaStream) -> (),
    }

    /// Requests to the executor on which a shard runs.
    ShardCore: ShardCoreRequest {
        /// Start the shard. This is the first request to the executor.
        Begin(Box<ShardStart>) -> (),
        /// The shard takes over a client's connection, and replies when the connection ends, or moves to another shard.
        Connection(ClientConnection) -> Option<(Destination, ClientConnection)>,
        /// Whether the shard has room for a connection of another shard.
        HasRoom(MoveQuestion) -> bool,
        /// Close connections that are slow to log in, to make room for new ones, and report the number closed.
        MakeRoom(MakeRoom) -> usize,
        /// Report the requests, bytes and records of each of the shard's clients since the last such request.
        TakeClientUsage(TakeClientUsage) -> crate::tally::ShardTally,
        /// Finish what is in flight, flush, write checkpoints, then reply.
        Stop(Stop) -> (),
    }

    /// Requests to the metadata core.
    Metadata: MetadataRequest {
        Controller(metadata_request::Request) -> Result<metadata_request::Reply, metadata_request::SubmitError>,
        /// Reply when all shards have applied what was committed before the call. False: that is not proven.
        AwaitCurrent(AwaitCurrent) -> bool,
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
        /// List the directories that are set aside.
        ListAside(ListAside) -> Result<Vec<SetAside>, String>,
        AsideCommand(AsideCommand) -> Result<(), String>,
    }
}

/// See [`ShardRequest::ListOffsets`].
pub struct ListOffsets(pub Vec<ListOffsetsPart>);
/// See [`ShardRequest::ConfirmReads`].
pub struct ConfirmReads(pub Vec<PartitionId>);
/// See [`MetadataRequest::AwaitCurrent`].
pub struct AwaitCurrent;
/// See [`ShardRequest::EpochEnds`].
pub struct EpochEnds(pub Vec<EpochEndPart>);
/// See [`ShardRequest::DescribeLoad`].
pub struct DescribeLoad;

pub struct ShardLoad {
    /// Each replica, with whether it leads. Its traffic is counted from its opening.
    pub replicas: Vec<(bool, PartitionLoad)>,
}

/// See [`ShardRequest::DescribeLogs`].
pub struct DescribeLogs;
/// See [`ShardRequest::DescribeDamage`].
pub struct DescribeDamage;

/// The size and the lag of a replica's log, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSize {
    pub partition: PartitionId,
    pub directory: Uuid,
    /// The size of the log's records.
    pub bytes: u64,
    /// The number of records below the high watermark that the replica lacks.
    pub offset_lag: i64,
    /// From the log start to the end of the flushed records.
    pub flushed: std::ops::Range<i64>,
}

/// See [`ShardRequest::ProbeDisks`].
#[derive(Clone, Copy, Debug)]
pub struct ProbeDisks;

/// See [`ShardRequest::MetadataHealth`].
#[derive(Clone, Copy, Debug, Default)]
pub struct MetadataHealth {
    /// The metadata core waits for the disk, and sends no new metadata.
    pub stalls: bool,
    /// The other brokers may be a majority, and so may elect leaders without this broker.
    pub others_may_elect: bool,
    /// The controller has newer metadata, which does not arrive here.
    pub is_outdated: bool,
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
pub type GroupRequest =
    Box<dyn FnOnce(&mut groups::Groups, &Image, groups::Now, groups::Ticket, &mut groups::Effects) + Send + Sync>;

/// See [`ShardRequest::ListGroups`].
pub struct ListGroups;

/// Asks a shard to close connections that are slow to log in. The variant says which limit of connections is reached,
/// and so among which connections to choose.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MakeRoom {
    InBroker,
    AtListener(usize),
    ForAddress(IpAddr),
}

/// Asks a shard for the usage of its clients since the last such request.
pub struct TakeClientUsage;

/// One list for each partition of `__consumer_offsets`.
pub type GroupStatuses = Vec<Arc<Vec<groups::GroupStatus>>>;

/// See [`ShardRequest::ListEnds`].
pub struct ListEnds(pub Vec<PartitionId>);

/// See [`ShardRequest::FindNext`].
pub struct FindNext(pub Vec<(PartitionId, i64)>);

/// See [`ShardRequest::ListMembers`].
pub struct ListMembers {
    /// The partition of `__consumer_offsets` that stores the group.
    pub partition: PartitionId,
    pub group_id: Arc<str>,
}

/// See [`ShardRequest::ReplicaStream`].
pub struct ReplicaStream {
    /// The connection, positioned just after the follower's hello message. The welcome reply has already been sent.
    pub connection: net::stream::Accepted,
    /// The follower's broker, and the two shards that the stream connects.
    pub hello: Hello,
}

pub struct ShardStart {
    /// The data directories that could be opened. The first holds the metadata.
    pub dirs: Vec<DirectoryStart>,
    /// The metadata at the start. The first publication says which partitions to open.
    pub image: SharedImage,
}

/// An executor of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Core {
    Metadata,
    Shard(ShardId),
}

/// The cluster's metadata, shared by all cores.
pub type SharedImage = Arc<Image>;
