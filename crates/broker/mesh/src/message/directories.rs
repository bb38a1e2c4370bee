//! The messages about data directories: what they hold at a start, their state and space, and replicas that move.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{LeaderEpoch, PartitionId};
use storage::checkpoints::Checkpoint;
use storage::data_dir::identity::Identity;
use storage::data_dir::places::Places;
use storage::disk::FsFacts;
use storage::drive::Drive;
use storage::epoch_journal::EpochChanges;
use storage::log::OldSegment;
use uuid::Uuid;

/// What a shard needs to know of a data directory.
pub struct DirectoryStart {
    pub path: PathBuf,
    /// The ids of the cluster, the broker and the data directory.
    pub identity: Identity,
    /// Properties of the data directory's file system, detected at startup.
    pub facts: FsFacts,
    /// The state of the drive under this directory. All shards share it, and so do all data directories on the same
    /// file system.
    pub drive: Arc<Drive>,
    /// The shard's partitions that have a directory.
    pub found: BTreeSet<PartitionId>,
    /// The file number of this run's checkpoint file, and the last checkpoints of the shard's partitions.
    pub checkpoints: (u64, BTreeMap<PartitionId, Checkpoint>),
    /// The file number of this run's epoch journal, and the changes that earlier journals recorded for the shard's
    /// partitions.
    pub epochs: (u64, EpochChanges),
}

/// See [`super::ShardRequest::TakeOver`]. Has the id of a data directory.
pub struct TakeOver(pub Uuid);
/// See [`super::ShardRequest::CheckDirectories`].
pub struct CheckDirectories(pub Vec<DirectoryState>);

/// What the metadata core knows of a data directory.
pub struct DirectoryState {
    pub id: Uuid,
    pub failure: Option<String>,
    /// Whether its disk is so full that producers are refused.
    pub refuses: bool,
    /// Whether its disk is so full that deleted topics are purged early.
    pub needs_space: bool,
    /// Whether its disk is too full to keep deleted segments for reuse.
    pub is_filling_up: bool,
}

/// See [`super::ShardRequest::OldestSegments`].
#[derive(Clone)]
pub struct OldestSegments {
    /// The data directories on one file system.
    pub directories: Vec<Uuid>,
    pub bytes: u64,
}

impl OldestSegments {
    /// The oldest of `segments`, as many as it takes to have the wanted bytes.
    pub fn oldest_of(&self, mut segments: Vec<(OldSegment, PartitionId)>) -> Vec<(OldSegment, PartitionId)> {
        segments.sort_unstable();
        let mut sum = 0;
        segments.retain(|(segment, _)| {
            sum += segment.bytes;
            sum - segment.bytes < self.bytes
        });
        segments
    }
}

/// See [`super::ShardRequest::PauseFollowing`].
pub struct PauseFollowing(pub PartitionId);
/// See [`super::ShardRequest::ResumeFollowing`].
pub struct ResumeFollowing(pub PartitionId, pub Arc<Places>);
/// See [`super::ShardRequest::ReplaceLost`].
pub struct ReplaceLost(pub Vec<PartitionId>, pub Arc<Places>);
/// See [`super::MetadataRequest::MoveReplicas`]. The partition is `None` if it does not exist.
pub struct MoveReplicas(pub Vec<(Option<PartitionId>, Arc<Path>)>);
/// See [`super::MetadataRequest::ListMoves`].
pub struct ListMoves;
/// See [`super::MetadataRequest::ListAside`].
pub struct ListAside;

/// What a replica had done when it stopped following.
#[derive(Clone, Copy)]
pub enum Paused {
    /// It is new on this broker, and has not asked any leader for a session.
    BeforeFollowing,
    /// It may have followed up to this leader epoch.
    In(LeaderEpoch),
}

/// The ids of a replica's old and new data directory.
#[derive(Clone, Copy)]
pub struct DirectoryMove {
    pub from: Uuid,
    pub to: Uuid,
    /// Whether the replica is being copied, and no longer waits for its turn.
    pub has_begun: bool,
}

/// Why a replica does not move to a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    #[error("it is no data directory of this broker")]
    NoDirectory,
    /// The replica goes to the directory if it comes later.
    #[error("this broker has no replica of the partition")]
    NoReplica,
    #[error("the directory has failed or is at its limit, or the replica is offline")]
    Storage,
    #[error("a replica is copied from its leader, so the partition needs more replicas than min.insync.replicas")]
    TooFewReplicas,
}

/// See [`super::ShardRequest::FreeSpace`].
pub struct FreeSpace(pub BTreeMap<PartitionId, OldSegment>);

#[derive(Debug)]
pub struct ContinueAssigning;

/// How far a shard has come with its publications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The version of the newest publication that has taken full effect, as have all before it.
    pub version: u64,
    /// If not, the shard needs a [`ContinueAssigning`] or another publication to go on.
    pub is_complete: bool,
}
