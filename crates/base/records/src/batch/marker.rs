//! Markers: the control batches that end a transaction in one partition.
//!
//! ```text
//! one record; attributes 0x30, base sequence -1
//! key:   version i16 = 0 | type i16 (0 abort, 1 commit)
//! value: version i16 = 0 | coordinator_epoch i32
//! ```

use model::transaction::{Marker, Outcome, Producer};

use super::{BatchBuilder, BatchHeader, CONTROL, NewRecord, TRANSACTIONAL};
use crate::Records;

/// No marker is larger. One takes 78 bytes, and a few more once compaction has given it a delete horizon.
pub(crate) const MARKER_BYTES_MAX: usize = 1024;

/// The batch for `marker`, with the timestamp `now_ms`.
pub fn marker(marker: &Marker, now_ms: i64) -> Vec<u8> {
    let key = [0, 0, 0, u8::from(marker.outcome == Outcome::Commit)];
    let value = [&[0, 0][..], &marker.coordinator_epoch.to_be_bytes()].concat();
    BatchBuilder::new(now_ms)
        .in_transaction(marker.producer)
        .attributes(TRANSACTIONAL | CONTROL)
        .with(NewRecord { key: Some(&key), value: Some(&value), ..NewRecord::default() })
        .build()
}

/// The marker in the batch at the start of `batch`; `None` for any other batch. Does not check the checksum.
pub fn read_marker(batch: &[u8]) -> Option<Marker> {
    let header = BatchHeader::parse(batch).ok().filter(BatchHeader::may_be_marker)?;
    let records = Records::of(batch, MARKER_BYTES_MAX).ok()?;
    let record = records.iter().next()?.ok()?;
    // Later versions may only add fields.
    let outcome = match record.key?.get(2..4)? {
        [0, 0] => Outcome::Abort,
        [0, 1] => Outcome::Commit,
        _ => return None,
    };
    let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
    Some(Marker {
        producer: Producer { id: header.producer_id, epoch: header.producer_epoch },
        coordinator_epoch,
        outcome,
    })
}

impl BatchHeader {
    pub fn may_be_marker(&self) -> bool {
        self.is_control() && self.producer_id.0 >= 0 && self.batch_bytes <= MARKER_BYTES_MAX
    }

    /// The header of this batch once its transaction no longer matters to any reader.
    pub fn outside_transaction(&self) -> BatchHeader {
        BatchHeader { attributes: self.attributes & !TRANSACTIONAL, ..*self }
    }
}

#[cfg(test)]
mod tests {
    use model::ProducerId;

    use super::*;
    use crate::batch::validate;

    #[test]
    fn a_marker_has_kafkas_bytes_and_no_other_batch_is_taken_for_one() {
        let producer = Producer { id: ProducerId(7), epoch: 3 };
        for (outcome, kind) in [(Outcome::Abort, 0), (Outcome::Commit, 1)] {
            let written = Marker { producer, coordinator_epoch: 258, outcome };
            let batch = marker(&written, 5_000);
            let header = validate(&batch).unwrap();
            assert_eq!((header.attributes, header.base_sequence, header.max_timestamp), (0x30, -1, 5_000));
            assert_eq!(batch[61..], [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 0, 0, 1, 2, 0]);
            assert_eq!(read_marker(&batch), Some(written));
            assert!((0..batch.len()).all(|cut| read_marker(&batch[..cut]).is_none()));
        }
        let record = |key| NewRecord { key: Some(key), value: Some(&[0; 6]), ..NewRecord::default() };
        let data = BatchBuilder::new(0).in_transaction(producer);
        assert_eq!(read_marker(&data.clone().with(record(&[0, 0, 0, 1])).build()), None);
        assert_eq!(read_marker(&data.attributes(0x30).with(record(&[0, 0, 0, 2])).build()), None);
    }
}
