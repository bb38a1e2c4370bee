//! The lists that locate a partition's records in the store. A *manifest* lists volumes, then pages, then the newest
//! uploads. A *volume* lists pages, a *page* lists uploads, and an upload's *index* lists its blocks. All have rising
//! offsets, and together form a tree.
//!
//! ```text
//! manifest -> volume -> page -> index of an upload -> block
//! object:  List (protobuf) | its CRC-32C, big-endian | the same two again
//! ```
//!
//! *Why* twice: one wrong bit in a manifest would otherwise hide a partition's whole history.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use prost::Message;

use crate::{Kind, Name};

#[derive(Clone, PartialEq, Eq, Message)]
pub struct List {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
    /// The records below this offset are deleted. Only in a manifest.
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    /// Only in a manifest.
    #[prost(message, optional, tag = "3")]
    pub origin: Option<Origin>,
    /// Only in an index: see [`crate::Folder::preceding`].
    #[prost(message, optional, boxed, tag = "4")]
    pub preceding: Option<Box<Entry>>,
}

/// What a restore must know of the topic.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Origin {
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    #[prost(int32, tag = "3")]
    pub partitions: i32,
    #[prost(btree_map = "string, string", tag = "4")]
    pub configs: BTreeMap<String, String>,
    #[prost(int64, tag = "5")]
    pub written_ms: i64,
    /// The owners from which the writer has inherited records of the topic.
    #[prost(message, repeated, tag = "6")]
    pub ancestors: Vec<Ancestor>,
    /// Whether an operator has said that the ancestors are gone.
    #[prost(bool, tag = "7")]
    pub has_adopted: bool,
    /// The other partitions that still had the manifest of an ancestor.
    #[prost(int32, repeated, tag = "8")]
    pub inherited_partitions: Vec<i32>,
    /// False for a build of metadata level 9, which leaves the three fields above empty.
    #[prost(bool, tag = "9")]
    pub tells_descent: bool,
}

/// A cluster's topic that wrote to this folder before the current writer took over, for example by a restore. Only
/// `owner` is set if this partition has none of the ancestor's records.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Ancestor {
    #[prost(fixed64, tag = "1")]
    pub owner: u64,
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    #[prost(string, tag = "3")]
    pub topic: String,
    #[prost(int64, tag = "4")]
    pub written_ms: i64,
    /// The records that this partition has taken over from the ancestor end at this offset. What the ancestor has
    /// uploaded beyond it is not part of this partition.
    #[prost(int64, tag = "5")]
    pub end_offset: i64,
}

/// A volume, a page, an upload or a block.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Entry {
    /// Empty for a block.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    #[prost(int64, tag = "3")]
    pub end_offset: i64,
    /// The size of the batches.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// -1: no record has a timestamp.
    #[prost(int64, tag = "5")]
    pub max_timestamp: i64,
    /// The time from which retention counts the age; at least `max_timestamp`.
    #[prost(int64, tag = "6")]
    pub newest_ms: i64,
    #[prost(int32, tag = "7")]
    pub last_epoch: i32,
    #[prost(message, optional, tag = "8")]
    pub block: Option<Location>,
}

/// Where a block is within its upload.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Location {
    #[prost(uint32, tag = "1")]
    pub part: u32,
    #[prost(uint32, tag = "2")]
    pub position: u32,
    #[prost(uint32, tag = "3")]
    pub bytes: u32,
    #[prost(fixed32, tag = "4")]
    pub crc: u32,
}

impl Entry {
    pub fn offsets(&self) -> Range<i64> {
        self.start_offset..self.end_offset
    }

    /// Whether this upload was never written, but stands for lost ones whose names are not known.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.bytes == 0 && self.kind() == Kind::Upload
    }

    /// Not for a block.
    pub(crate) fn kind(&self) -> Kind {
        self.name.rsplit('.').next().and_then(Kind::of).unwrap_or(Kind::Upload)
    }

    /// Summarizes `entries` as one entry, which a higher list uses to refer to them.
    pub(crate) fn over(name: String, entries: &[Entry]) -> Entry {
        let max = |field: fn(&Entry) -> i64| entries.iter().map(field).max().unwrap_or(-1);
        Entry {
            name,
            start_offset: entries.first().map_or(0, |first| first.start_offset),
            end_offset: max(|entry| entry.end_offset),
            bytes: entries.iter().fold(0, |sum, entry| entry.bytes.saturating_add(sum)),
            max_timestamp: max(|entry| entry.max_timestamp),
            newest_ms: max(|entry| entry.newest_ms),
            last_epoch: entries.last().map_or(-1, |last| last.last_epoch),
            block: None,
        }
    }
}

impl List {
    pub(crate) fn to_pieces(&self) -> Vec<Bytes> {
        let mut copy = self.encode_to_vec();
        copy.extend(crc32c::crc32c(&copy).to_be_bytes());
        vec![copy.into(); 2]
    }

    /// Returns `None` if the object is damaged, or does not fit its name.
    pub fn from_bytes(name: Name, bytes: &[u8]) -> Option<List> {
        let intact = bytes
            .chunks(bytes.len().div_ceil(2).max(1))
            .find_map(|copy| copy.split_last_chunk().filter(|(body, crc)| crc32c::crc32c(body).to_be_bytes() == **crc));
        List::decode(intact?.0).ok().filter(|list| list.fits(name))
    }

    /// Whether the list is consistent with its name. It must name only lower levels, with rising offsets, so that every
    /// search ends.
    fn fits(&self, name: Name) -> bool {
        let is_valid = |entry: &Entry| {
            let is_lower = match entry.block {
                Some(_) => name.kind == Kind::Upload,
                None => {
                    Name::parse(&entry.name).is_some_and(|it| it.kind > name.kind && it.end_offset == entry.end_offset)
                }
            };
            is_lower && (0..entry.end_offset).contains(&entry.start_offset)
        };
        let is_earlier = |entry: &Entry| {
            Name::parse(&entry.name).is_some_and(|it| it.kind == name.kind && it.end_offset == entry.end_offset)
                && entry.end_offset <= self.entries[0].start_offset
        };
        self.entries.iter().all(is_valid)
            && self.entries.is_sorted_by(|one, next| one.end_offset <= next.start_offset)
            && self.entries.last().is_some_and(|last| last.end_offset == name.end_offset)
            && (0..self.entries[0].end_offset).contains(&self.start_offset)
            && self.preceding.as_deref().is_none_or(is_earlier)
    }

    /// The entries with records at or above `offset`.
    pub fn from(&self, offset: i64) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.end_offset <= offset)..]
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<List>() + self.entries.capacity() * size_of::<Entry>() + self.encoded_len()
    }
}
