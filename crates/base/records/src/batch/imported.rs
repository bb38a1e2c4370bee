//! Checks a batch that another cluster has stored, and that is imported as it is.
//!
//! *Not here*: its records, which are never decompressed. The source has checked them, and the CRC covers them.
//!
//! The broker checks each batch's CRC, format and offsets, and that a control batch is a marker or empty. A producer
//! id must be -1 or have bit 62 set. Sequences and the topic's limits on size, timestamps and codec are ignored.

use std::ops::Range;

use model::ProducerId;

use super::{BatchError, BatchHeader, HEADER_BYTES, read_marker, validate};

/// Why an imported batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportedError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("the batch has the offsets {found:?}, but only {left:?} are left of the span")]
    Offsets { found: Range<i64>, left: Range<i64> },
    #[error("the batch has no records, but {0} bytes after its header")]
    NotEmpty(usize),
    #[error("producer id {0} is neither -1 nor has bit 62 set")]
    OwnProducer(i64),
    #[error("the batch is part of a transaction, but has no producer id, epoch or sequence")]
    NoProducer,
    #[error("the control batch is no marker of a transaction")]
    NoMarker,
}

/// Checks the batch at the start of `bytes`, which must lie within `left`. `accepts_own_ids` is an injected fault.
pub fn check_imported(bytes: &[u8], left: Range<i64>, accepts_own_ids: bool) -> Result<BatchHeader, ImportedError> {
    let header = validate(bytes)?;
    let BatchHeader { batch_bytes, producer_id, record_count, .. } = header;
    if header.base_offset < left.start || header.end_offset() > left.end {
        return Err(ImportedError::Offsets { found: header.base_offset..header.end_offset(), left });
    }
    if record_count == 0 && batch_bytes > HEADER_BYTES {
        return Err(ImportedError::NotEmpty(batch_bytes - HEADER_BYTES));
    }
    if producer_id != ProducerId(-1) && !producer_id.is_imported() && !accepts_own_ids {
        return Err(ImportedError::OwnProducer(producer_id.0));
    }
    let has_producer =
        producer_id.0 >= 0 && header.producer_epoch >= 0 && (header.base_sequence >= 0 || header.is_control());
    if (header.is_transactional() || header.is_control()) && !has_producer {
        return Err(ImportedError::NoProducer);
    }
    // Kafka's compaction leaves the header of a producer's last marker.
    let is_marker =
        || record_count == 1 && header.last_offset_delta == 0 && read_marker(&bytes[..batch_bytes]).is_some();
    if header.is_control() && record_count > 0 && !is_marker() {
        return Err(ImportedError::NoMarker);
    }
    Ok(header)
}
