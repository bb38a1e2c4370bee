//! Reads the durable data of a partition and of the metadata log directly from a machine's disk, bypassing the broker.
//!
//! *Invariants*: only data that survives a power cut is read.
//! *Why* partitions are not read with the broker's own recovery: it could overlook or repair the errors that the checks
//! look for.

pub(crate) mod journal;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use chronik::metadata::image::Image;
use chronik::metadata::raft_log::open;
use chronik::metadata::raft_log::record::{HeaderBytes, LogRecord, RecordHeader};
use kafka_protocol::records::RecordBatchDecoder;
use storage::batch::validate;
use storage::disk::{Disk, SimDisk, SimDiskOptions, sim_block_on};

use crate::client::TOPIC;

/// The length of a record's header in the raft log.
const RAFT_HEADER_BYTES: usize = 32;
const METADATA_DIR: &str = "/data/metadata";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaLog {
    /// The log's batches, concatenated.
    pub bytes: Vec<u8>,
    /// The record values in those batches, by offset.
    pub values: BTreeMap<i64, Vec<u8>>,
}

impl ReplicaLog {
    /// Returns the log's bytes, starting at the first batch whose end offset is above `offset`.
    pub(crate) fn bytes_after(&self, offset: i64) -> &[u8] {
        let mut rest = &self.bytes[..];
        while let Some((_, length)) = whole_batch(rest).filter(|(header, _)| header.end_offset() <= offset) {
            rest = &rest[length..];
        }
        rest
    }
}

/// A partition's log, from its first segment up to the first batch that is missing or damaged.
pub(crate) fn durable_log(disk: &SimDisk, partition: i32) -> Result<ReplicaLog> {
    let dir = format!("/data/partitions/{TOPIC}-{partition}");
    let mut files = disk.durable_files(Path::new(&dir));
    for piece in journal::durable_pieces(disk, partition) {
        let name = Path::new(&dir).join(format!("{:020}.log", piece.segment));
        if let Some(bytes) = files.get_mut(&name) {
            let end = piece.position + piece.bytes.len();
            bytes.resize(bytes.len().max(end), 0);
            bytes[piece.position..end].copy_from_slice(&piece.bytes);
        }
    }
    let mut segments: BTreeMap<i64, Vec<u8>> = BTreeMap::new();
    for (path, bytes) in files {
        if path.extension().is_some_and(|extension| extension == "log")
            && let Ok(first) = storage::batch::BatchHeader::parse(&bytes)
        {
            // While a prepared file becomes a segment, it may exist under both names.
            segments.entry(first.base_offset).or_insert(bytes);
        }
    }
    let mut log = ReplicaLog::default();
    let mut end_offset = segments.first_key_value().map_or(0, |(first, _)| *first);
    for bytes in segments.into_values() {
        let mut rest = &bytes[..];
        while let Some((header, length)) = whole_batch(rest).filter(|(header, _)| header.base_offset == end_offset) {
            end_offset = header.end_offset();
            log.bytes.extend_from_slice(&rest[..length]);
            rest = &rest[length..];
        }
    }
    for set in RecordBatchDecoder::decode_all(&mut Bytes::from(log.bytes.clone()))? {
        for record in set.records {
            log.values.insert(record.offset, record.value.unwrap_or_default().to_vec());
        }
    }
    Ok(log)
}

/// The first batch and its length, if the batch is complete and valid.
fn whole_batch(bytes: &[u8]) -> Option<(storage::batch::BatchHeader, usize)> {
    let batch_length = i32::from_be_bytes(bytes.get(8..12)?.try_into().ok()?);
    let length = 12 + usize::try_from(batch_length).ok()?;
    let header = validate(bytes.get(..length)?).ok()?;
    Some((header, length))
}

/// An entry of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The term it was proposed in.
    pub term: u64,
    /// Whether the entry is a metadata change. If not, it is a Raft membership change or an empty entry.
    pub is_change: bool,
    pub data: Vec<u8>,
}

/// A machine's metadata, as far as its broker knows it.
pub(crate) struct Committed {
    /// The metadata as of the newest snapshot.
    pub image: Image,
    /// The entries after the snapshot that the broker knows to be committed, by index.
    pub entries: BTreeMap<u64, Entry>,
    /// The entries that follow `entries`. They may be committed too, or may be replaced later.
    pub tail: BTreeMap<u64, Entry>,
}

/// Reads a machine's metadata. None: its broker has not created the metadata log yet.
pub(crate) fn committed(disk: &SimDisk) -> Result<Option<Committed>> {
    let files = disk.durable_files(Path::new(METADATA_DIR));
    let Some(log) = files.get(&Path::new(METADATA_DIR).join("raft.log")) else { return Ok(None) };
    let HeaderBytes::Header(header) = RecordHeader::read(log) else { return Ok(None) };
    let payload = log.get(RAFT_HEADER_BYTES..RAFT_HEADER_BYTES + header.payload_bytes).unwrap_or_default();
    let Some(start) = LogRecord::read(payload).ok().and_then(|record| record.start) else { return Ok(None) };
    // Opening the log may write to it, so this opens a copy.
    let copy = SimDisk::new(0, SimDiskOptions::default());
    for (path, bytes) in &files {
        copy.set_file_bytes(path, bytes);
    }
    let opening =
        async { open::open(&Disk::Sim(copy.clone()), Path::new(METADATA_DIR), &start.identity(), None).await };
    let opened = sim_block_on(&copy, opening)?;
    let commit = opened.tail.hard_state().commit;
    let above = opened.tail.entries_above(opened.image.version());
    let entries = above.into_iter().map(|entry| {
        let is_change = entry.entry_type == Default::default() && !entry.data.is_empty();
        (entry.index, Entry { term: entry.term, is_change, data: entry.data.to_vec() })
    });
    let (entries, tail) = entries.partition(|(index, _)| *index <= commit);
    Ok(Some(Committed { image: opened.image, entries, tail }))
}
