//! Encoding of records, and of raft's types as our own messages.
//!
//! *Which core*: metadata. *Invariants*: a header with a valid CRC was written completely, by this software.
//! *Why* our own messages: see `raft_log`.

use bytes::Bytes;
use metadata::change::Change;
use model::{BrokerId, Id};
use prost::Message as _;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};

use super::{Identity, RECORD_BYTES_MAX};

/// Size of a record's header in bytes; records are aligned to it.
pub const RECORD_ALIGN: usize = 32;
/// The unit that a device writes completely or not at all. No header crosses the boundary of a sector.
pub(crate) const SECTOR_BYTES: u64 = 512;
const MAGIC: u32 = u32::from_le_bytes(*b"CkRL");
const LAST_OF_WRITE: u64 = 1 << 63;
/// The version of the format that this build writes, and the newest that it reads.
const LOG_FORMAT: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// Size of the payload, without padding.
    pub payload_bytes: usize,
    /// The record's number in its file, from 0.
    pub number: u64,
    /// The sequence number of the write that the record was part of, starting at 1.
    pub write: u64,
    /// Whether this is the last record of that write.
    pub ends_write: bool,
    pub payload_crc: u32,
}

/// The result of decoding the 32 bytes where a header is expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderBytes {
    /// Nothing was written here.
    Zeros,
    Header(RecordHeader),
    Garbage,
}

impl RecordHeader {
    pub fn of(payload: &[u8], number: u64, write: u64, ends_write: bool) -> RecordHeader {
        let payload_crc = crc32c::crc32c(payload);
        RecordHeader { payload_bytes: payload.len(), number, write, ends_write, payload_crc }
    }

    pub fn to_bytes(self) -> [u8; RECORD_ALIGN] {
        let bytes = u32::try_from(self.payload_bytes).expect("bounded by RECORD_BYTES_MAX");
        let mut out = [0; RECORD_ALIGN];
        out[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        out[4..8].copy_from_slice(&bytes.to_le_bytes());
        out[8..16].copy_from_slice(&self.number.to_le_bytes());
        let write = self.write | if self.ends_write { LAST_OF_WRITE } else { 0 };
        out[16..24].copy_from_slice(&write.to_le_bytes());
        out[24..28].copy_from_slice(&self.payload_crc.to_le_bytes());
        let crc = crc32c::crc32c(&out[..28]);
        out[28..].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a header; input shorter than 32 bytes is padded with zeros.
    pub fn read(bytes: &[u8]) -> HeaderBytes {
        let mut head = [0; RECORD_ALIGN];
        let have = bytes.len().min(RECORD_ALIGN);
        head[..have].copy_from_slice(&bytes[..have]);
        if head == [0; RECORD_ALIGN] {
            return HeaderBytes::Zeros;
        }
        let word = |at: usize| u32::from_le_bytes(head[at..at + 4].try_into().expect("four bytes"));
        let long = |at: usize| u64::from_le_bytes(head[at..at + 8].try_into().expect("eight bytes"));
        let payload_bytes = word(4) as usize;
        if word(0) != MAGIC || word(28) != crc32c::crc32c(&head[..28]) || payload_bytes > RECORD_BYTES_MAX {
            return HeaderBytes::Garbage;
        }
        HeaderBytes::Header(RecordHeader {
            payload_bytes,
            number: long(8),
            write: long(16) & !LAST_OF_WRITE,
            ends_write: long(16) & LAST_OF_WRITE != 0,
            payload_crc: word(24),
        })
    }

    /// Size of the record in the file, with header and padding.
    pub fn record_bytes(&self) -> u64 {
        record_bytes(self.payload_bytes)
    }
}

/// Size of a record in the file, with header and padding.
pub fn record_bytes(payload_bytes: usize) -> u64 {
    (RECORD_ALIGN + payload_bytes.next_multiple_of(RECORD_ALIGN)) as u64
}

/// A record's payload: the content of one `Ready`. An empty payload only marks the end of a write that was torn.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogRecord {
    /// Only in the first record of a file.
    #[prost(message, optional, tag = "1")]
    pub start: Option<LogStart>,
    /// Term, vote and commit index from here on.
    #[prost(message, optional, tag = "2")]
    pub hard_state: Option<HardStateRecord>,
    /// Index of the first entry. The record's entries replace all earlier ones from this index on.
    #[prost(uint64, tag = "3")]
    pub first_index: u64,
    #[prost(message, repeated, tag = "4")]
    pub entries: Vec<EntryRecord>,
}

/// The log's owner, and the last entry before the log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogStart {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    #[prost(int32, tag = "3")]
    pub node_id: i32,
    #[prost(message, required, tag = "4")]
    pub directory_id: Id,
    #[prost(uint64, tag = "5")]
    pub raft_id: u64,
    /// Index of the last entry before this log.
    #[prost(uint64, tag = "6")]
    pub truncated_index: u64,
    #[prost(uint64, tag = "7")]
    pub truncated_term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HardStateRecord {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The raft id that this node voted for in this term; 0: it has not voted.
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// One entry. Its index is not stored: it follows from its position in the record.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntryRecord {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// 0: a normal entry, which carries a `Change` or is empty; 1 and 2: raft membership changes, whose context is
    /// a `Change`.
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub context: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ConfRecord {
    #[prost(uint64, repeated, tag = "1")]
    pub voters: Vec<u64>,
    /// Members without a vote.
    #[prost(uint64, repeated, tag = "2")]
    pub learners: Vec<u64>,
    /// During a joint consensus: the voters of the outgoing configuration.
    #[prost(uint64, repeated, tag = "3")]
    pub voters_outgoing: Vec<u64>,
    /// Voters of the outgoing configuration that become learners.
    #[prost(uint64, repeated, tag = "4")]
    pub learners_next: Vec<u64>,
    /// Whether raft ends the joint consensus automatically.
    #[prost(bool, tag = "5")]
    pub auto_leave: bool,
}

impl LogRecord {
    /// A record with the hard state and consecutive entries, if any.
    pub fn of(hard_state: &HardState, entries: &[Entry]) -> LogRecord {
        LogRecord {
            start: None,
            hard_state: Some(hard_state.into()),
            first_index: entries.first().map_or(0, |entry| entry.index),
            entries: entries.iter().map(EntryRecord::from).collect(),
        }
    }

    pub(crate) fn to_payload(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Reads a payload.
    ///
    /// # Errors
    /// The bytes are not a protobuf message of this type, or an entry is of an unknown kind.
    pub fn read(payload: &[u8]) -> Result<LogRecord, String> {
        LogRecord::decode(payload).map_err(|error| error.to_string())?.checked()
    }

    /// Checks that this build knows the kind of every entry, and returns the record unchanged.
    ///
    /// # Errors
    /// An entry is of an unknown kind.
    pub fn checked(self) -> Result<LogRecord, String> {
        match self.entries.iter().find(|entry| entry.kind > 2) {
            Some(entry) => Err(format!("an entry of kind {}, which this build does not know", entry.kind)),
            None => Ok(self),
        }
    }

    /// The entries, converted to raft's type.
    pub(crate) fn raft_entries(self) -> impl Iterator<Item = Entry> {
        (self.first_index..).zip(self.entries).map(|(index, record)| {
            let mut entry = Entry::default();
            entry.set_entry_type(match record.kind {
                1 => EntryType::EntryConfChange,
                2 => EntryType::EntryConfChangeV2,
                _ => EntryType::EntryNormal,
            });
            entry.index = index;
            entry.term = record.term;
            entry.data = record.data;
            entry.context = record.context;
            entry
        })
    }
}

/// The change that an entry carries; `None` for the empty entry with which a leader begins.
///
/// # Errors
/// The change cannot be decoded, or does not fit the kind of the entry.
pub fn change_of(entry: &Entry) -> Result<Option<Change>, String> {
    let is_membership = entry.get_entry_type() != EntryType::EntryNormal;
    if !is_membership && entry.data.is_empty() {
        return Ok(None);
    }
    let change = Change::from_bytes(if is_membership { &entry.context } else { &entry.data });
    match change.map_err(|error| error.to_string())? {
        change if change.of_member().is_some() == is_membership => Ok(Some(change)),
        _ => Err("the change does not fit the kind of its entry".to_owned()),
    }
}

impl LogStart {
    /// The start of a log that begins after the entry `truncated` (index, term).
    pub fn new(identity: &Identity, raft_id: u64, truncated: (u64, u64)) -> LogStart {
        LogStart {
            format: LOG_FORMAT,
            cluster_id: identity.cluster_id.clone(),
            node_id: identity.node_id.0,
            directory_id: identity.directory_id.into(),
            raft_id,
            truncated_index: truncated.0,
            truncated_term: truncated.1,
        }
    }

    /// Whether this build can read the log.
    pub(crate) fn is_readable(&self) -> bool {
        self.format == LOG_FORMAT
    }

    /// The log's owner.
    pub fn identity(&self) -> Identity {
        Identity {
            cluster_id: self.cluster_id.clone(),
            node_id: BrokerId(self.node_id),
            directory_id: self.directory_id.into(),
        }
    }
}

impl From<&Entry> for EntryRecord {
    fn from(entry: &Entry) -> EntryRecord {
        let kind = match entry.get_entry_type() {
            EntryType::EntryNormal => 0,
            EntryType::EntryConfChange => 1,
            EntryType::EntryConfChangeV2 => 2,
        };
        EntryRecord { term: entry.term, kind, data: entry.data.clone(), context: entry.context.clone() }
    }
}

impl From<&HardState> for HardStateRecord {
    fn from(state: &HardState) -> HardStateRecord {
        HardStateRecord { term: state.term, vote: state.vote, commit: state.commit }
    }
}

impl From<HardStateRecord> for HardState {
    fn from(record: HardStateRecord) -> HardState {
        let mut state = HardState::default();
        (state.term, state.vote, state.commit) = (record.term, record.vote, record.commit);
        state
    }
}

impl From<&ConfState> for ConfRecord {
    fn from(state: &ConfState) -> ConfRecord {
        ConfRecord {
            voters: state.voters.clone(),
            learners: state.learners.clone(),
            voters_outgoing: state.voters_outgoing.clone(),
            learners_next: state.learners_next.clone(),
            auto_leave: state.auto_leave,
        }
    }
}

impl From<ConfRecord> for ConfState {
    fn from(record: ConfRecord) -> ConfState {
        ConfState {
            voters: record.voters,
            learners: record.learners,
            voters_outgoing: record.voters_outgoing,
            learners_next: record.learners_next,
            auto_leave: record.auto_leave,
            ..ConfState::default()
        }
    }
}
