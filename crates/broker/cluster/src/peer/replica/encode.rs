//! Encodes entries: one buffer holds all entries of a frame. Large batches stay outside it (`frame`).

use model::replication::{
    Confirmation, ReadNotice, ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest, TombstoneOffsets, WindowGrant,
};
use model::{LeaderEpoch, PartitionId, TopicId};
use uuid::Uuid;

use super::{
    ACK, ANSWER, CLOSED, CONFIRMED, DATA, DELETE_BELOW, DELETED, EVICT_BELOW, FULL, GRANT, HAS_READERS, LEAVE, NEED,
    OBEYED, OBJECT, OBJECT_REASSIGNED, OPEN, OPEN_REASSIGNED, PRODUCERS, QUESTION, Remedy, TOMBSTONES, UNREADABLE,
};

/// Stands in the entries that are about the whole stream.
pub(super) const NO_PARTITION: PartitionId = PartitionId { topic_id: TopicId(Uuid::nil()), partition: 0 };

/// Collects the entries of a frame. The next frame reuses its memory.
#[derive(Debug, Default)]
pub struct EntryWriter {
    bytes: Vec<u8>,
}

/// The fields of a data entry before its batches; see [`EntryWriter::data`].
#[derive(Clone, Copy, Debug)]
pub struct DataHead {
    pub leader_epoch: LeaderEpoch,
    /// The session that this entry belongs to.
    pub session: u32,
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

impl EntryWriter {
    pub fn body(&self) -> &[u8] {
        &self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Clears the buffer for the next frame, and shrinks its capacity to at most `kept_bytes_max`.
    pub fn clear(&mut self, kept_bytes_max: usize) {
        self.bytes.clear();
        if self.bytes.capacity() > kept_bytes_max {
            self.bytes.shrink_to(kept_bytes_max);
        }
    }

    pub fn open(&mut self, partition: PartitionId, request: &SessionRequest) {
        let SessionRequest { leader_epoch, session, end_offset, last_epoch, objects, reassigned_epoch } = *request;
        let is_reassigned = reassigned_epoch.0 > 0;
        let (open, object) = if is_reassigned { (OPEN_REASSIGNED, OBJECT_REASSIGNED) } else { (OPEN, OBJECT) };
        self.head(if objects { object } else { open }, partition);
        self.i32(leader_epoch.0);
        self.u32(session);
        self.i64(end_offset);
        self.i32(last_epoch.map_or(-1, |epoch| epoch.0));
        if is_reassigned {
            self.i32(reassigned_epoch.0);
        }
    }

    /// The follower reports the offset up to which it has flushed.
    pub fn ack(&mut self, partition: PartitionId, ack: &ReplicaAck) {
        let ReplicaAck { leader_epoch, session, flushed_end_offset } = *ack;
        self.head(ACK, partition);
        self.i32(leader_epoch.0);
        self.u32(session);
        self.i64(flushed_end_offset);
    }

    /// The follower reports the offset below which it has deleted records.
    pub fn deleted(&mut self, partition: PartitionId, start: &ReplicaLogStart) {
        let ReplicaLogStart { leader_epoch, session, log_start_offset } = *start;
        self.head(DELETED, partition);
        self.i32(leader_epoch.0);
        self.u32(session);
        self.i64(log_start_offset);
    }

    pub fn full(&mut self, partition: PartitionId, remedy: Remedy) {
        match remedy {
            Remedy::Refuse => self.head(FULL, partition),
            Remedy::EvictBelow(offset) => {
                self.head(EVICT_BELOW, partition);
                self.i64(offset);
            }
            Remedy::DeleteBelow(offset) => {
                self.head(DELETE_BELOW, partition);
                self.i64(offset);
            }
        }
    }

    pub fn read(&mut self, partition: PartitionId, session: u32, notice: ReadNotice) {
        let kind = match notice {
            ReadNotice::HasReaders => HAS_READERS,
            ReadNotice::Unreadable => UNREADABLE,
            ReadNotice::Question(_) => QUESTION,
        };
        self.head(kind, partition);
        self.u32(session);
        if let ReadNotice::Question(number) = notice {
            self.bytes.extend_from_slice(&number.to_be_bytes());
        }
    }

    pub fn confirmed(&mut self, partition: PartitionId, session: u32, confirmation: Confirmation) {
        self.head(CONFIRMED, partition);
        self.u32(session);
        self.bytes.extend_from_slice(&confirmation.question.to_be_bytes());
        self.i64(confirmation.high_watermark.unwrap_or(-1));
    }

    /// The follower asks the leader to stop sending data for this partition.
    pub fn leave(&mut self, partition: PartitionId) {
        self.head(LEAVE, partition);
    }

    pub fn answer(&mut self, partition: PartitionId, session: u32, answer: SessionAnswer) {
        let (kind, epoch, offset) = match answer {
            SessionAnswer::Agreed => (0, -1, -1),
            SessionAnswer::Diverging { leader_epoch, end_offset } => (1, leader_epoch.0, end_offset),
            SessionAnswer::BeginAt(log_start) => (2, -1, log_start),
            SessionAnswer::NotYet => (3, -1, -1),
            SessionAnswer::Fenced => (4, -1, -1),
            SessionAnswer::Shorter { leader_epoch, end_offset, .. } => (5, leader_epoch.0, end_offset),
        };
        self.head(ANSWER, partition);
        self.u32(session);
        self.bytes.push(kind);
        self.i32(epoch);
        self.i64(offset);
        if let SessionAnswer::Shorter { log_start_offset, .. } = answer {
            self.i64(log_start_offset);
        }
    }

    /// The leader sends whole batches, or only its offsets.
    pub fn data(&mut self, partition: PartitionId, head: &DataHead, batches: &[u8]) {
        self.data_head(partition, head, batches.len());
        self.extend(batches);
    }

    pub(super) fn data_head(&mut self, partition: PartitionId, head: &DataHead, batch_bytes: usize) {
        self.head(DATA, partition);
        self.i32(head.leader_epoch.0);
        self.u32(head.session);
        self.i64(head.high_watermark);
        self.i64(head.log_start_offset);
        self.u32(u32::try_from(batch_bytes).expect("a frame is far below 4 GiB"));
    }

    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub fn closed(&mut self, partition: PartitionId, session: u32) {
        self.head(CLOSED, partition);
        self.u32(session);
    }

    /// The leader says which tombstones may go.
    pub fn tombstones(&mut self, partition: PartitionId, session: u32, offsets: TombstoneOffsets) {
        self.head(TOMBSTONES, partition);
        self.u32(session);
        self.i64(offsets.everywhere_end);
        self.i64(offsets.complete_from);
    }

    pub fn producers(&mut self, partition: PartitionId, session: u32, snapshot: &[u8]) {
        self.head(PRODUCERS, partition);
        self.u32(session);
        self.u32(u32::try_from(snapshot.len()).expect("a frame is far below 4 GiB"));
        self.bytes.extend_from_slice(snapshot);
    }

    pub fn grant(&mut self, grant: WindowGrant) {
        self.head(GRANT, NO_PARTITION);
        self.u32(grant.number);
        self.u32(grant.bytes);
    }

    pub fn need(&mut self, bytes: usize) {
        self.head(NEED, NO_PARTITION);
        self.u32(u32::try_from(bytes).expect("a window has some MiB"));
    }

    pub fn obeyed(&mut self, grant_number: u32) {
        self.head(OBEYED, NO_PARTITION);
        self.u32(grant_number);
    }

    fn head(&mut self, kind: u8, partition: PartitionId) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(partition.topic_id.0.as_bytes());
        self.i32(partition.partition);
    }
    fn i32(&mut self, number: i32) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }
    fn u32(&mut self, number: u32) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }
    fn i64(&mut self, number: i64) {
        self.bytes.extend_from_slice(&number.to_be_bytes());
    }
}
