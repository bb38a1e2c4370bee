//! Messages between the leader and a follower of a partition.
//!
//! *Which core*: made on one replica's shard, read on the other's. *Not here*: frames and their checksums (`net`), the
//! bytes.
//!
//! ```text
//! follower  SessionRequest: its log end offset, and the leader epoch of its last record
//! leader    SessionAnswer: the logs agree, or truncate to this offset and ask again
//! leader    Data: batches from the follower's log end on, the leader's high watermark and log start offset
//! follower  ReplicaAck: its flushed end offset, in this session
//! follower  ReplicaLogStart: its log start offset, in this session
//! leader    TombstoneOffsets: which tombstones of a compacted log may go, and which may be gone
//! follower  ReadNotice: what consumers that read from it need
//! leader    Confirmation: its high watermark, for a `safe` read
//! ```

use crate::{LeaderEpoch, PartitionEpoch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The newest leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The session number, which the follower increases for each new session.
    pub session: u32,
    pub end_offset: i64,
    /// Leader epoch of the follower's last record; `None`: its log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower has refused to truncate its log after the last answer: the leader seems to have lost records.
    pub objects: bool,
    /// The partition epoch at which a replica was last added, in the follower's metadata; 0: none ever was.
    pub reassigned_epoch: PartitionEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionAnswer {
    /// The follower's log is a prefix of the leader's: data follows.
    Agreed,
    /// The logs diverge. `leader_epoch` is the largest epoch in the leader's log that is less than or equal to the
    /// follower's last epoch (KIP-279).
    Diverging {
        leader_epoch: LeaderEpoch,
        /// Where that epoch ends in the leader's log.
        end_offset: i64,
    },
    /// As `Diverging`, from a leader on probation whose log ends before the follower's. The follower objects if its log
    /// contains the leader's.
    Shorter {
        /// The epoch of the leader's last record.
        leader_epoch: LeaderEpoch,
        end_offset: i64,
        log_start_offset: i64,
    },
    /// The logs have nothing in common: the follower drops its log, and begins a new one at this offset.
    BeginAt(i64),
    /// The leader does not yet know about this leader epoch or this replica.
    NotYet,
    /// The follower's metadata is outdated, or this is a late request of an earlier session or broker epoch.
    Fenced,
}

/// A batch in a [`Data`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSpan {
    pub base_offset: i64,
    /// One past the batch's last offset.
    pub end_offset: i64,
    /// The epoch of the leader that wrote the batch.
    pub leader_epoch: LeaderEpoch,
}

/// Data from the leader. There are no batches if only the offsets have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data<'a> {
    pub leader_epoch: LeaderEpoch,
    pub session: u32,
    pub high_watermark: i64,
    pub log_start_offset: i64,
    /// In offset order, without gaps.
    pub batches: &'a [BatchSpan],
}

/// Reports a follower's log start offset. The follower has deleted all records below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaLogStart {
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The follower's newest session.
    pub session: u32,
    pub log_start_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaAck {
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The follower's newest session.
    pub session: u32,
    /// First offset that is not durable at the follower.
    pub flushed_end_offset: i64,
}

/// What the replicas of a compacted log must know about its tombstones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TombstoneOffsets {
    /// All replicas have flushed up to this offset, so the tombstones below it may go.
    pub everywhere_end: i64,
    /// The leader's log has every tombstone from this offset on.
    pub complete_from: i64,
}

/// What a follower tells its leader about consumers that read from it (KIP-392).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadNotice {
    /// There are some, so the follower needs each new high watermark at once.
    HasReaders,
    /// A read has failed: for a while, the leader must not send consumers here.
    Unreadable,
    /// Asks for a [`Confirmation`]. Later questions have higher numbers.
    Question(u64),
}

/// The answer to a [`ReadNotice::Question`], and to all before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Confirmation {
    pub question: u64,
    /// Above every record that was acknowledged with acks=-1 before the question arrived. `None`: the leader cannot
    /// prove that it still leads.
    pub high_watermark: Option<i64>,
}

/// From a follower: how many bytes the leader may have sent on their stream that are not acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowGrant {
    /// Counts the grants of a connection, so that the leader can say which one it obeys.
    pub number: u32,
    pub bytes: u32,
}
