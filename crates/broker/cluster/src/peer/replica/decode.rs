//! Decodes entries one by one. All input is validated.

use bytes::{Buf, Bytes};
use model::replication::{
    Confirmation, ReadNotice, ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest, TombstoneOffsets, WindowGrant,
};
use model::{LeaderEpoch, PartitionEpoch, PartitionId, TopicId};
use uuid::Uuid;

use super::{
    ACK, ANSWER, CLOSED, CONFIRMED, DATA, DELETE_BELOW, DELETED, DataEntry, EVICT_BELOW, Entry, FULL, GRANT,
    HAS_READERS, LEAVE, Message, NEED, OBEYED, OBJECT, OBJECT_REASSIGNED, OPEN, OPEN_REASSIGNED, PRODUCERS, QUESTION,
    Remedy, TOMBSTONES, UNREADABLE,
};

/// A frame that does not consist of valid entries. The caller must close the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadEntry {
    #[error("a frame ends within an entry")]
    Short,
    #[error("unknown entry kind {0}")]
    Kind(u8),
    #[error("unknown answer kind {0}")]
    Answer(u8),
    /// An offset, an epoch or a partition is negative.
    #[error("a negative {0}")]
    Negative(&'static str),
}

/// An iterator over the entries of a frame's body. It ends after an error.
#[derive(Clone, Debug)]
pub struct Entries {
    body: Bytes,
}

impl Entries {
    /// The entries of this body. Their batches are slices of it, not copies.
    pub fn of(body: Bytes) -> Entries {
        Entries { body }
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.body.len()
    }

    fn entry(&mut self) -> Result<Entry, BadEntry> {
        let body = &mut self.body;
        let kind = body.try_get_u8()?;
        let topic_id = TopicId(Uuid::from_u128(body.try_get_u128()?));
        let partition = PartitionId { topic_id, partition: i32_of(body, "partition")? };
        let message = match kind {
            OPEN | OBJECT | OPEN_REASSIGNED | OBJECT_REASSIGNED => Message::Open(SessionRequest {
                leader_epoch: LeaderEpoch(i32_of(body, "leader epoch")?),
                session: body.try_get_u32()?,
                end_offset: i64_of(body, "log end offset")?,
                last_epoch: Some(body.try_get_i32()?).filter(|epoch| *epoch >= 0).map(LeaderEpoch),
                objects: matches!(kind, OBJECT | OBJECT_REASSIGNED),
                reassigned_epoch: match kind {
                    OPEN | OBJECT => PartitionEpoch(0),
                    _ => PartitionEpoch(i32_of(body, "partition epoch")?),
                },
            }),
            ACK => Message::Ack(ReplicaAck {
                leader_epoch: LeaderEpoch(i32_of(body, "leader epoch")?),
                session: body.try_get_u32()?,
                flushed_end_offset: i64_of(body, "flushed end offset")?,
            }),
            DELETED => Message::Deleted(ReplicaLogStart {
                leader_epoch: LeaderEpoch(i32_of(body, "leader epoch")?),
                session: body.try_get_u32()?,
                log_start_offset: i64_of(body, "log start offset")?,
            }),
            FULL => Message::Full(Remedy::Refuse),
            DELETE_BELOW => Message::Full(Remedy::DeleteBelow(i64_of(body, "offset")?)),
            EVICT_BELOW => Message::Full(Remedy::EvictBelow(i64_of(body, "offset")?)),
            HAS_READERS => Message::Read { session: body.try_get_u32()?, notice: ReadNotice::HasReaders },
            UNREADABLE => Message::Read { session: body.try_get_u32()?, notice: ReadNotice::Unreadable },
            QUESTION => {
                Message::Read { session: body.try_get_u32()?, notice: ReadNotice::Question(body.try_get_u64()?) }
            }
            CONFIRMED => Message::Confirmed {
                session: body.try_get_u32()?,
                confirmation: Confirmation {
                    question: body.try_get_u64()?,
                    high_watermark: Some(body.try_get_i64()?).filter(|offset| *offset >= 0),
                },
            },
            LEAVE => Message::Leave,
            ANSWER => Message::Answer { session: body.try_get_u32()?, answer: answer(body)? },
            DATA => Message::Data(DataEntry {
                leader_epoch: LeaderEpoch(i32_of(body, "leader epoch")?),
                session: body.try_get_u32()?,
                high_watermark: i64_of(body, "high watermark")?,
                log_start_offset: i64_of(body, "log start offset")?,
                records: records(body)?,
            }),
            CLOSED => Message::Closed { session: body.try_get_u32()? },
            TOMBSTONES => Message::Tombstones {
                session: body.try_get_u32()?,
                offsets: TombstoneOffsets {
                    everywhere_end: i64_of(body, "offset")?,
                    complete_from: i64_of(body, "offset")?,
                },
            },
            PRODUCERS => Message::Producers { session: body.try_get_u32()?, snapshot: records(body)? },
            GRANT => Message::Grant(WindowGrant { number: body.try_get_u32()?, bytes: body.try_get_u32()? }),
            NEED => Message::Need { bytes: body.try_get_u32()? },
            OBEYED => Message::Obeyed { grant_number: body.try_get_u32()? },
            other => return Err(BadEntry::Kind(other)),
        };
        Ok(Entry { partition, message })
    }
}

impl Iterator for Entries {
    type Item = Result<Entry, BadEntry>;

    fn next(&mut self) -> Option<Result<Entry, BadEntry>> {
        if self.body.is_empty() {
            return None;
        }
        let entry = self.entry();
        if entry.is_err() {
            self.body.clear();
        }
        Some(entry)
    }
}

impl From<bytes::TryGetError> for BadEntry {
    fn from(_: bytes::TryGetError) -> BadEntry {
        BadEntry::Short
    }
}

fn answer(body: &mut Bytes) -> Result<SessionAnswer, BadEntry> {
    let (kind, epoch, offset) = (body.try_get_u8()?, body.try_get_i32()?, body.try_get_i64()?);
    let offset_of = || if offset >= 0 { Ok(offset) } else { Err(BadEntry::Negative("offset")) };
    match kind {
        0 => Ok(SessionAnswer::Agreed),
        1 | 5 if epoch < 0 => Err(BadEntry::Negative("leader epoch")),
        1 => Ok(SessionAnswer::Diverging { leader_epoch: LeaderEpoch(epoch), end_offset: offset_of()? }),
        2 => Ok(SessionAnswer::BeginAt(offset_of()?)),
        3 => Ok(SessionAnswer::NotYet),
        4 => Ok(SessionAnswer::Fenced),
        5 => Ok(SessionAnswer::Shorter {
            leader_epoch: LeaderEpoch(epoch),
            end_offset: offset_of()?,
            log_start_offset: i64_of(body, "log start offset")?,
        }),
        other => Err(BadEntry::Answer(other)),
    }
}

fn records(body: &mut Bytes) -> Result<Bytes, BadEntry> {
    let length = body.try_get_u32()? as usize;
    if length > body.len() {
        return Err(BadEntry::Short);
    }
    Ok(body.split_to(length))
}

fn i32_of(body: &mut Bytes, what: &'static str) -> Result<i32, BadEntry> {
    Some(body.try_get_i32()?).filter(|number| *number >= 0).ok_or(BadEntry::Negative(what))
}

fn i64_of(body: &mut Bytes, what: &'static str) -> Result<i64, BadEntry> {
    Some(body.try_get_i64()?).filter(|number| *number >= 0).ok_or(BadEntry::Negative(what))
}
