//! The wire format of replication streams: each frame has entries for many partitions.
//!
//! *Which core*: a shard of the follower at one end, a shard of the leader at the other.
//! *Invariants*: a frame consists of complete entries. A truncated entry, or one with an invalid number, is refused
//! with everything after it. The frame's CRC covers all that no batch's own CRC does, including the base offsets and
//! leader epochs of batches (`frame`).
//! *Not here*: length and CRC of a frame (`net::peer_frame`), what the entries mean (`model::replication`).
//! *Why* many entries per frame: one system call and one wake-up cost more than a hundred small entries.
//!
//! ```text
//! entry   kind u8 | topic id, 16 bytes | partition i32 |, and then by kind, integers big-endian:
//! 1 open    leader epoch i32 | session u32 | log end i64 | epoch of the last record i32, -1: none
//! 2 ack     leader epoch i32 | session u32 | flushed end i64
//! 3 leave
//! 4 answer  session u32 | 0 agreed, 1 diverging, 2 begin at, 3 not yet, 4 fenced, u8 | epoch i32 | offset i64
//!           or session u32 | 5 shorter, u8 | epoch i32 | log end i64 | log start i64
//! 5 data    leader epoch i32 | session u32 | high watermark i64 | log start i64 | length u32 | batches
//! 6 closed  session u32
//! 7 deleted leader epoch i32 | session u32 | log start i64
//! 8 tombstones  session u32 | flushed by all replicas i64 | tombstones complete from i64
//! 9 object  as open
//! 10, 11    as 1 and 9 | reassigned epoch i32, for a partition that has gained a replica (metadata level 6)
//! 12 full
//! 13 delete  offset i64
//! 14 has readers, 15 unreadable  session u32
//! 16 question   session u32 | number u64
//! 17 confirmed  session u32 | number u64 | high watermark i64, -1: none
//! 18 producers  session u32 | length u32 | a producer snapshot
//! 19 evict   offset i64, for a tiered partition (metadata level 9)
//! 20 grant   number u32 | bytes u32
//! 21 need    bytes u32
//! 22 obeyed  number u32
//! ```
//! Followers send kinds 1 to 3, 7, 9 to 16, 19 and 20, leaders the others. Kinds 20 to 22 are about the stream's window,
//! and have zeros for their partition. Every change of this format needs a new protocol version: see
//! [`super::supported`].

mod decode;
mod encode;
mod frame;

pub use decode::BadEntry;
pub use decode::Entries;
pub use encode::{DataHead, EntryWriter};
pub use frame::{LeaderFrame, checksum};

use bytes::Bytes;
use model::replication::{
    Confirmation, ReadNotice, ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest, TombstoneOffsets, WindowGrant,
};
use model::{LeaderEpoch, PartitionId};

/// Size of a data entry without its batches, in bytes.
#[cfg(test)]
pub(crate) const DATA_HEAD_BYTES: usize = 1 + 20 + 4 + 4 + 8 + 8 + 4;

const OPEN: u8 = 1;
const ACK: u8 = 2;
const LEAVE: u8 = 3;
const ANSWER: u8 = 4;
const DATA: u8 = 5;
const CLOSED: u8 = 6;
const DELETED: u8 = 7;
const TOMBSTONES: u8 = 8;
const OBJECT: u8 = 9;
const OPEN_REASSIGNED: u8 = 10;
const OBJECT_REASSIGNED: u8 = 11;
const FULL: u8 = 12;
const DELETE_BELOW: u8 = 13;
const HAS_READERS: u8 = 14;
const UNREADABLE: u8 = 15;
const QUESTION: u8 = 16;
const CONFIRMED: u8 = 17;
const PRODUCERS: u8 = 18;
const EVICT_BELOW: u8 = 19;
const GRANT: u8 = 20;
const NEED: u8 = 21;
const OBEYED: u8 = 22;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub partition: PartitionId,
    pub message: Message,
}

/// A message about one partition, or about the stream's window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// From the follower: asks for a session.
    Open(SessionRequest),
    /// From the follower: it has flushed up to this offset.
    Ack(ReplicaAck),
    /// From the follower: it has deleted the records below this offset.
    Deleted(ReplicaLogStart),
    /// From the follower: its disk is at its limit.
    Full(Remedy),
    /// From a follower that consumers read from.
    Read { session: u32, notice: ReadNotice },
    /// From the leader: answers a [`ReadNotice::Question`].
    Confirmed { session: u32, confirmation: Confirmation },
    /// From the follower: stop sending data for this partition.
    Leave,
    /// From the leader: answers the request for this session.
    Answer { session: u32, answer: SessionAnswer },
    /// From the leader: batches, or none if only the offsets have changed.
    Data(DataEntry),
    /// From the leader: this session has ended, and the follower should open another.
    Closed { session: u32 },
    /// From the leader of a compacted log.
    Tombstones { session: u32, offsets: TombstoneOffsets },
    /// From the leader, before the session's data: what it remembers of the batches that it has deleted.
    Producers { session: u32, snapshot: Bytes },
    /// From the follower: the stream's new window.
    Grant(WindowGrant),
    /// From the leader: the stream could use a window of this size.
    Need { bytes: u32 },
    /// From the leader: the bytes in flight fit this grant.
    Obeyed { grant_number: u32 },
}

/// What a follower whose disk is at its limit asks of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Refuse producers. The follower repeats this for as long as it applies.
    Refuse,
    DeleteBelow(i64),
    /// Drop the uploaded records below this offset from the disks. Only for a tiered partition.
    EvictBelow(i64),
}

/// A part of the leader's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataEntry {
    pub leader_epoch: LeaderEpoch,
    pub session: u32,
    pub high_watermark: i64,
    pub log_start_offset: i64,
    /// Complete batches, exactly as in the leader's log.
    pub records: Bytes,
}

#[cfg(test)]
mod tests;
