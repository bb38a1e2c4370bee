//! Reads a partition's durable bytes from the shards' journals, along with their positions in the partition's segments.
//!
//! *Invariants*: in each journal file, only the initial run of consecutively numbered entries is valid.
//! *Why* this does not use the broker's own reader: see `replicas`. The format is drawn in
//! `storage/src/journal/entry.rs`.

use std::collections::BTreeMap;
use std::path::Path;

use chronik::limits::JournalBounds;
use storage::disk::SimDisk;

const DIR: &str = "/data/journal";
const MAGIC: &[u8] = b"CHRTURN1";
const HEADER_BYTES: usize = 32;
const SHARE_HEADER_BYTES: usize = 40;
const BLOCK_BYTES: usize = 4096;

/// A few dozen entries fill a file, so that the broker reuses files often.
pub(crate) const BOUNDS: JournalBounds = JournalBounds { logs_min: 2, file_bytes: (1 << 20) + (256 << 10) };

/// A chunk of a partition's data, and where it belongs in a segment.
pub(crate) struct Piece {
    /// The segment's base offset.
    pub segment: i64,
    /// The position in the segment's file.
    pub position: usize,
    pub bytes: Vec<u8>,
}

/// All durable bytes of a partition in the journals, oldest first.
pub(crate) fn durable_pieces(disk: &SimDisk, partition: i32) -> Vec<Piece> {
    let mut by_number = BTreeMap::new();
    for file in disk.durable_files(Path::new(DIR)).into_values() {
        let (mut at, mut last) = (0, None);
        while let Some((number, entry)) = whole_entry(&file[at..])
            && last.is_none_or(|last| number == last + 1)
        {
            by_number.insert(number, pieces(entry, partition));
            last = Some(number);
            at += match entry.len() {
                large if large > 64 << 10 => large.next_multiple_of(64 << 10),
                small => small.next_power_of_two().max(BLOCK_BYTES),
            };
        }
    }
    by_number.into_values().flatten().collect()
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + N].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn whole_entry(rest: &[u8]) -> Option<(u64, &[u8])> {
    if !rest.starts_with(MAGIC) {
        return None;
    }
    let entry = rest.get(..number::<4>(rest, 24) as usize)?;
    let crc = crc32c::crc32c(&[&entry[..28], &entry[HEADER_BYTES..]].concat());
    (u64::from(crc) == number::<4>(entry, 28)).then(|| (number::<8>(entry, 16), entry))
}

fn pieces(entry: &[u8], partition: i32) -> Vec<Piece> {
    let (mut found, mut at) = (Vec::new(), HEADER_BYTES);
    while at < entry.len() {
        let start = at + SHARE_HEADER_BYTES;
        let end = start + number::<4>(entry, at + 36) as usize;
        if number::<4>(entry, at + 16) == partition as u64 {
            found.push(Piece {
                segment: number::<8>(entry, at + 20) as i64,
                position: number::<8>(entry, at + 28) as usize,
                bytes: entry[start..end].to_vec(),
            });
        }
        at = end;
    }
    found
}
