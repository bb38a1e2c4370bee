//! What the leader of a partition and the coordinator of a share group (KIP-932) tell each other.
//!
//! Locks live at the leader. The durable [`Progress`] lives with the group, like a committed offset, so that a reset or
//! a deletion is one append.
//! *Invariants*: the encoding of these types is part of the protocol between brokers.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{LeaderEpoch, PartitionId};

/// The durable state of one share group in one partition: which records are finished, and which were delivered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Every record below it is finished: accepted, rejected, given up or deleted.
    pub start_offset: i64,
    /// No record from here on has been delivered.
    pub end_offset: i64,
    /// The records between the two that are not finished, in order and without overlaps. All others there are finished.
    pub unfinished: Vec<Unfinished>,
    /// The latest leader epochs, newest first, of the log in which this progress was recorded. A new leader compares
    /// them with its own epochs, to notice if its log has other records at these offsets, as after an unclean election.
    /// The list is empty if the group starts at offset 0 of a partition that was added to its topic later.
    pub lineage: Vec<Ancestor>,
}

/// The most entries of [`Progress::lineage`].
pub const ANCESTORS_MAX: usize = 8;

/// An entry of [`Progress::lineage`]: a leader epoch of the log in which the progress was recorded. Below `end_offset`,
/// that log has the same records as the leader of `leader_epoch` had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    pub leader_epoch: LeaderEpoch,
    pub end_offset: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    pub offsets: Range<i64>,
    /// How many deliveries of each of these records have ended.
    pub deliveries: u16,
}

impl Progress {
    pub fn starting_at(offset: i64) -> Progress {
        Progress { start_offset: offset, end_offset: offset, ..Progress::default() }
    }

    /// A start at `offset` in the log that the leader of `leader_epoch` has.
    pub fn reset_to(offset: i64, leader_epoch: LeaderEpoch) -> Progress {
        Progress { lineage: vec![Ancestor { leader_epoch, end_offset: offset }], ..Progress::starting_at(offset) }
    }

    /// The latest leader epoch of the log in which this progress was recorded; `None` if no epoch is known.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.lineage.first().map(|latest| latest.leader_epoch)
    }

    /// Whether the unfinished ranges are in order, not empty, and between the start and the end.
    pub fn has_ordered_ranges(&self) -> bool {
        let bounds = self.unfinished.iter().flat_map(|range| [range.offsets.start, range.offsets.end]);
        self.unfinished.iter().all(|range| !range.offsets.is_empty())
            && [self.start_offset].into_iter().chain(bounds).chain([self.end_offset]).is_sorted()
    }

    /// How many of the log's offsets are not finished.
    pub fn lag(&self, log: Range<i64>) -> i64 {
        let within = |offsets: &Range<i64>| (offsets.end.min(log.end) - offsets.start.max(log.start)).max(0);
        self.unfinished.iter().map(|it| within(&it.offsets)).sum::<i64>() + within(&(self.end_offset..log.end))
    }
}

/// The offset of the coordinator's record that has created or reset a group's progress in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateEpoch(pub i64);

/// Reads the progress. The coordinator first records the leader epoch durably, which fences earlier leaders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadProgress {
    pub group_id: String,
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    pub state_epoch: StateEpoch,
    /// That of the last [`StoreProgress`] that was applied.
    pub number: u64,
    /// `None`: the start is undecided. The leader chooses and stores it before the first delivery.
    pub progress: Option<Progress>,
}

/// Replaces the progress. It succeeds once it is replicated, and may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreProgress {
    pub group_id: String,
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub state_epoch: StateEpoch,
    /// Rises with each attempt. One that is not above the stored number is fenced, so a late write undoes nothing.
    pub number: u64,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgressError {
    /// Another attempt may succeed. This one may have had its effect.
    Unavailable,
    /// The group does not exist, or has no progress in this partition.
    Unknown,
    /// There has been a later leader, a later write or a reset.
    Fenced,
}

/// Asks the leaders of partitions at which offsets a share group should begin. The leaders store nothing for this call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindStarts(pub Vec<(PartitionId, StartQuery)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartQuery {
    /// The group has not consumed this partition before, so the leader looks up the offset that `first_offset`
    /// describes.
    First { first_offset: FirstOffset, reads_committed: bool },
    /// An operator resets the group to `offset`. The leader need not search for an offset: it answers with `offset` and
    /// the leader epochs of its log.
    Reset { offset: i64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    Found(Progress),
    /// The start offset is not known yet, and the leader will choose it at the group's first fetch. This happens if the
    /// leader's search by timestamp takes too long.
    Deferred,
}

/// Where a share group begins in each partition. A partition is left out if its leader has not answered, or does not
/// know its end offset yet.
pub type Starts = BTreeMap<PartitionId, Start>;

/// The configs that are in force for a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub lock_duration_ms: i32,
    pub delivery_limit: u16,
    /// The most records of a partition that are delivered, but not finished.
    pub locks_max: usize,
    pub first_offset: FirstOffset,
    pub reads_committed: bool,
    pub allows_renewal: bool,
}

/// Where a group begins in a topic that is new to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FirstOffset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    Age {
        ms: i64,
    },
}
