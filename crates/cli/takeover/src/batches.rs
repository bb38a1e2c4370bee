//! Turns the source's batches into those of the copy. Records are never decompressed.
//!
//! *Invariants*: a batch gets a new checksum only after its old one was checked.

use std::collections::BTreeSet;

use model::ProducerId;
use records::Records;
use records::batch::{self, BatchError, BatchHeader, HEADER_BYTES};

/// The producer ids of each earlier take-over are higher by this amount.
const TAKE_OVER_STEP: i64 = 1 << 56;

/// The id that a producer of the source has in the copy.
///
/// Both clusters count ids from 0. A new producer that met an imported id could be fenced, or have its first batch
/// taken for a duplicate. If the source is a copy itself, its imported ids move on, and stay apart from its own.
pub fn imported_id(ProducerId(id): ProducerId) -> ProducerId {
    ProducerId(match id {
        ..0 => id,
        0..ProducerId::IMPORTED => id | ProducerId::IMPORTED,
        ProducerId::IMPORTED.. => (id - ProducerId::IMPORTED + TAKE_OVER_STEP) | ProducerId::IMPORTED,
    })
}

/// The checked batches of a fetch response. Kafka cuts a response in the middle of a batch, which is left out. An error
/// comes with the offset that its batch states.
pub fn whole(mut rest: &[u8]) -> impl Iterator<Item = Result<(BatchHeader, &[u8]), (i64, BatchError)>> {
    std::iter::from_fn(move || {
        let bytes = rest.split_off(..batch::stated_bytes(rest)?)?;
        let stated_offset = i64::from_be_bytes(*bytes.first_chunk()?);
        Some(batch::validate(bytes).map(|header| (header, bytes)).map_err(|error| (stated_offset, error)))
    })
}

/// Tells which batches of a response with read_committed belong to aborted transactions.
pub struct Aborts {
    /// The first offset and the producer id of each transaction that has not begun yet.
    ahead: BTreeSet<(i64, i64)>,
    producers: BTreeSet<i64>,
}

impl Aborts {
    /// Takes the first offsets and producer ids that the response lists, in any order.
    pub fn new(listed: impl IntoIterator<Item = (i64, i64)>) -> Aborts {
        Aborts { ahead: listed.into_iter().collect(), producers: BTreeSet::new() }
    }

    /// Must see every batch, in order. A marker does not count as aborted.
    pub fn is_aborted(&mut self, header: &BatchHeader) -> bool {
        while self.ahead.first().is_some_and(|(first_offset, _)| *first_offset < header.end_offset()) {
            self.producers.extend(self.ahead.pop_first().map(|(_, producer)| producer));
        }
        if header.is_control() {
            self.producers.remove(&header.producer_id.0);
        }
        header.is_transactional() && self.producers.contains(&header.producer_id.0)
    }
}

/// Appends a batch to `out` under another producer id, and returns its new header.
pub(crate) fn write_as(producer_id: ProducerId, header: &BatchHeader, bytes: &[u8], out: &mut Vec<u8>) -> BatchHeader {
    let mut moved = BatchHeader { producer_id, ..*header };
    if producer_id == header.producer_id {
        out.extend_from_slice(bytes);
    } else {
        moved.crc = moved.write(&bytes[HEADER_BYTES..], out);
    }
    moved
}

/// Whether this is a control batch that ends no transaction, as Redpanda writes them. No consumer gets its records.
pub(crate) fn is_foreign_control(header: &BatchHeader, bytes: &[u8]) -> bool {
    let is_foreign = |records: Records<'_>| {
        // A key has a version and a type. The types 0 and 1 are the markers.
        records.iter().all(|record| record.is_ok_and(|it| !matches!(it.key, Some([_, _, 0, 0 | 1, ..]))))
    };
    header.is_control() && Records::of(bytes, bytes.len()).is_ok_and(is_foreign)
}

/// Whether compaction has removed records from the batch.
pub(crate) fn is_thinned(header: &BatchHeader) -> bool {
    header.record_count <= header.last_offset_delta
}

/// Whether two headers stem from the same append, although either log may have been compacted since.
pub(crate) fn is_same_append(one: &BatchHeader, other: &BatchHeader) -> bool {
    let kept =
        |it: &BatchHeader| (it.base_offset, it.last_offset(), it.producer_id, it.producer_epoch, it.base_sequence);
    let is_rewritten = is_thinned(one) || is_thinned(other) || one.attributes != other.attributes;
    // Each cluster sets a delete horizon of its own.
    let has_horizon = one.attributes & other.attributes & batch::DELETE_HORIZON != 0;
    kept(one) == kept(other) && (one.crc == other.crc || is_rewritten || has_horizon)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_stay_apart_when_a_copy_is_copied_again() {
        let own = || (0..100).map(ProducerId);
        let mut ids = BTreeSet::from_iter(own());
        for take_overs in 1..=10 {
            ids = ids.into_iter().map(imported_id).chain(own()).collect();
            assert_eq!(ids.len(), 100 * (take_overs + 1));
        }
        assert_eq!(imported_id(ProducerId(-1)), ProducerId(-1));
        assert!(imported_id(ProducerId(i64::MAX)).0 >= ProducerId::IMPORTED);
    }
}
