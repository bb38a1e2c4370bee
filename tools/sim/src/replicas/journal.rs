//! Reads the durable bytes in the shards' journals, along with their positions in the partitions' segments.
//!
//! *Invariants*: in each journal file, only the initial run of consecutively numbered entries is valid, and only if
//! they have the secret that ends the file's name.
//! *Why* this does not use the broker's own reader: see `replicas`. The format is drawn in
//! `storage/src/journal/entry.rs`.

use std::collections::BTreeMap;
use std::path::Path;

use config::JournalBounds;
use model::PartitionId;
use storage::disk::SimDisk;

const MAGIC: &[u8] = b"CHRTURN1";
const HEADER_BYTES: usize = 32;
const SHARE_HEADER_BYTES: usize = 40;
const BLOCK_BYTES: usize = 4096;

/// A few dozen entries fill a file, so that the broker reuses files often. Small and large writes are both common.
pub(crate) const BOUNDS: JournalBounds = JournalBounds {
    writes_min: 2,
    file_cost_bytes: 1 << 10,
    commit_cost_bytes: 4 << 10,
    write_once_bytes: 768,
    file_bytes: (1 << 20) + (256 << 10),
    reused_bytes_min: 0,
    erasure_period: std::time::Duration::from_secs(20),
};

/// A chunk of a partition's data, and where it belongs in a segment.
pub(crate) struct Piece {
    pub segment: i64,
    /// The position in the segment's file.
    pub position: usize,
    pub bytes: Vec<u8>,
}

impl Piece {
    /// Writes the piece into its segment's file.
    pub(crate) fn apply(&self, file: &mut Vec<u8>) {
        let end = self.position + self.bytes.len();
        file.resize(file.len().max(end), 0);
        file[self.position..end].copy_from_slice(&self.bytes);
    }
}

/// A topic id and a partition.
type Owner = (u128, u64);

/// The pieces of each partition in the journals of one disk, oldest first.
pub(crate) struct Journal(BTreeMap<Owner, Vec<Piece>>);

impl Journal {
    pub(crate) fn durable(disk: &SimDisk, data_dir: &Path) -> Journal {
        let mut by_number = BTreeMap::new();
        for (path, file) in disk.durable_files(&data_dir.join("journal")) {
            let (mut at, mut last) = (0, None);
            while let Some((number, entry)) = file.get(at..).and_then(whole_entry)
                && path.to_string_lossy().ends_with(&secret_of(entry))
                && last.is_none_or(|last| number == last + 1)
            {
                by_number.insert((number, path.clone()), pieces(entry));
                last = Some(number);
                at += match entry.len() {
                    large if large > 64 << 10 => large.next_multiple_of(64 << 10),
                    small => small.next_power_of_two().max(BLOCK_BYTES),
                };
            }
        }
        let mut journal = Journal(BTreeMap::new());
        by_number.into_values().flatten().for_each(|(owner, piece)| journal.0.entry(owner).or_default().push(piece));
        journal
    }

    pub(crate) fn pieces_of(&self, id: PartitionId) -> &[Piece] {
        self.0.get(&(id.topic_id.0.as_u128(), id.partition.unsigned_abs().into())).map_or(&[], Vec::as_slice)
    }
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + N].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns the secret in an entry's header, formatted as it stands at the end of the journal file's name.
fn secret_of(entry: &[u8]) -> String {
    format!("-{:016x}", number::<8>(entry, 8))
}

fn whole_entry(rest: &[u8]) -> Option<(u64, &[u8])> {
    if !rest.starts_with(MAGIC) {
        return None;
    }
    let entry = rest.get(..number::<4>(rest, 24) as usize)?;
    let crc = crc32c::crc32c(&[&entry[..28], &entry[HEADER_BYTES..]].concat());
    (u64::from(crc) == number::<4>(entry, 28)).then(|| (number::<8>(entry, 16), entry))
}

fn pieces(entry: &[u8]) -> Vec<(Owner, Piece)> {
    let (mut found, mut at) = (Vec::new(), HEADER_BYTES);
    while at < entry.len() {
        let start = at + SHARE_HEADER_BYTES;
        let end = start + number::<4>(entry, at + 36) as usize;
        let topic_id = u128::from(number::<8>(entry, at)) << 64 | u128::from(number::<8>(entry, at + 8));
        let piece = Piece {
            segment: number::<8>(entry, at + 20) as i64,
            position: number::<8>(entry, at + 28) as usize,
            bytes: entry[start..end].to_vec(),
        };
        found.push(((topic_id, number::<4>(entry, at + 16)), piece));
        at = end;
    }
    found
}
