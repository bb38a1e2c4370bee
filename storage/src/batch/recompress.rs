//! Recompresses a producer's batch with the topic's codec (`compression.type`).
//!
//! *Which core*: any thread where it does not block other tasks, because 1 MiB takes about 10 ms.
//! *Invariants*: offsets, producer and sequence stay the same, and so do the records, byte for byte. All records are
//! checked, since they are decompressed anyway.
//! *Not here*: deciding whether a batch is recompressed.

use super::produced::check_timestamps;
use super::{BatchHeader, CODEC, Compression, DECOMPRESSED_BYTES_MAX, HEADER_BYTES, ProducedError, ProducedLimits};
use crate::compression::{Codec, DecompressError, compress};
use crate::records::{Records, RecordsError};

/// Returns `batch` compressed with `codec`, and its new header. `header` is what
/// [`validate_produced`](super::validate_produced) returned for `batch` under the same `limits`; the new batch must be
/// within them, too.
pub fn recompress(
    batch: &[u8],
    header: &BatchHeader,
    codec: Codec,
    limits: &ProducedLimits,
) -> Result<(Vec<u8>, BatchHeader), ProducedError> {
    // Records that are stored uncompressed must fit the topic's maximum batch size, so stop decompressing at that size.
    let decompressed_bytes_max = match codec.compression {
        Compression::None => limits.batch_bytes_max.saturating_sub(HEADER_BYTES),
        _ => DECOMPRESSED_BYTES_MAX.max(batch.len()),
    };
    let records = Records::under(*header, batch, decompressed_bytes_max).map_err(|error| match error {
        RecordsError::Decompress(DecompressError::TooLarge { bytes_max: max }) => {
            ProducedError::TooLargeDecompressed { max }
        }
        other => ProducedError::Records(other),
    })?;
    let newest = records.newest().map_err(ProducedError::Records)?;
    let compressed = compress(codec, records.as_bytes());
    let batch_bytes = HEADER_BYTES + compressed.len();
    if batch_bytes > limits.batch_bytes_max {
        return Err(ProducedError::TooLarge { bytes: batch_bytes, max: limits.batch_bytes_max });
    }
    let mut header = BatchHeader {
        batch_bytes,
        attributes: header.attributes & !CODEC | codec.compression as i16,
        max_timestamp: newest.map_or(header.max_timestamp, |(_, timestamp)| timestamp.max(header.base_timestamp)),
        ..*header
    };
    check_timestamps(&header, limits)?;
    let mut stored = Vec::with_capacity(batch_bytes);
    header.crc = header.write(&compressed, &mut stored);
    Ok((stored, header))
}
