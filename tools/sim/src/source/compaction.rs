//! Compacts the source as Kafka does: with real gaps, thinned batches, and delete horizons (KIP-534).
//!
//! *Invariants*: a tombstone stays for `delete.retention.ms` after the pass that removed its key's values, and a marker
//! for as long after its transaction's last record has gone.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;
use records::batch::{BatchHeader, DELETE_HORIZON, HEADER_BYTES};

use super::{Batch, Kind, Source};
use crate::check::keys::Table;

impl Source {
    /// Compacts all but the newest few batches, or all of them.
    pub(crate) fn compact(&mut self, dice: &mut SmallRng, now_ms: i64, delete_retention_ms: i64) {
        let (start, end) = (self.offsets.start, self.last_stable_offset() - dice.random_range(0..3) * 5);
        let is_stable = |it: &&mut Batch| it.header.end_offset() <= end;
        let mut sealed = Vec::from_iter(self.batches.iter_mut().take_while(is_stable));
        sealed.retain(|it| it.header.end_offset() > start && !it.kept.is_empty());
        let (mut newest, mut needed_markers) = (Table::default(), BTreeSet::new());
        let committed = sealed.iter().filter(|it| it.is_committed()).flat_map(|it| &it.records);
        committed.for_each(|(offset, record)| newest.add(*offset, record));
        for batch in sealed {
            let before = (batch.kept.len(), batch.horizon_ms);
            let (is_expired, mut has_deletion) = (batch.horizon_ms.is_some_and(|it| it <= now_ms), false);
            for (offset, record) in &batch.records {
                let (is_kept, is_deletion) = match batch.kind {
                    Kind::Marker => (true, !needed_markers.contains(offset)),
                    _ => (batch.is_committed() && newest.last_of(record) == Some(*offset), record.value.is_none()),
                };
                if !is_kept || is_deletion && is_expired {
                    batch.kept.remove(offset);
                }
                has_deletion |= is_kept && is_deletion;
            }
            if has_deletion {
                batch.horizon_ms.get_or_insert(now_ms + delete_retention_ms);
            }
            if let (Kind::Ended(_, marker), false) = (batch.kind, batch.kept.is_empty()) {
                needed_markers.insert(marker);
            }
            // Kafka keeps the headers of some empty batches, for their producers' sake.
            if batch.kept.is_empty() && dice.random_ratio(2, 3) {
                batch.bytes.clear();
            } else if before != (batch.kept.len(), batch.horizon_ms) {
                batch.rewrite();
            }
            self.compacted_end = self.compacted_end.max(batch.header.end_offset());
        }
    }
}

impl Batch {
    /// The broker's own compaction is not used: it leaves no real gaps, and could share an error with the broker.
    fn rewrite(&mut self) {
        let base_timestamp = self.horizon_ms.unwrap_or(self.header.base_timestamp);
        let mut records = Vec::new();
        for (offset, record) in self.records.iter().filter(|(offset, _)| self.kept.contains(offset)) {
            let mut fields = vec![0];
            put_varint(&mut fields, record.timestamp_ms - base_timestamp);
            put_varint(&mut fields, offset - self.header.base_offset);
            put_bytes(&mut fields, record.key.as_ref());
            put_bytes(&mut fields, record.value.as_ref());
            put_varint(&mut fields, 0);
            put_bytes(&mut records, Some(&fields.into()));
        }
        let header = BatchHeader {
            batch_bytes: HEADER_BYTES + records.len(),
            attributes: self.header.attributes | self.horizon_ms.map_or(0, |_| DELETE_HORIZON),
            base_timestamp,
            record_count: self.kept.len() as i32,
            ..self.header
        };
        self.bytes.clear();
        header.write(&records, &mut self.bytes);
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&Bytes>) {
    put_varint(out, bytes.map_or(-1, |it| it.len() as i64));
    out.extend(bytes.into_iter().flatten());
}

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
