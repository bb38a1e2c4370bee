//! Recompresses a producer's batch with the topic's codec (`compression.type`).
//!
//! *Which core*: any thread where it does not block other tasks, because 1 MiB takes about 10 ms.
//! *Invariants*: offsets, producer and sequence stay the same, and so do the records, byte for byte.
//! *Not here*: deciding whether a batch is recompressed.

use super::{BatchHeader, CODEC, Compression, DECOMPRESSED_BYTES_MAX, HEADER_BYTES, ProducedError, ProducedLimits};
use crate::compression::{Codec, compress, decompress};

/// Returns `batch` compressed with `codec`, and its new header. `header` is what a [`RecordCheck`](super::RecordCheck)
/// returned for `batch` under the same `limits`; the new batch must be within them, too.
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
    let records = decompress(header.compression()?, &batch[HEADER_BYTES..], decompressed_bytes_max)?;
    let compressed = compress(codec, &records);
    let batch_bytes = HEADER_BYTES + compressed.len();
    if batch_bytes > limits.batch_bytes_max {
        return Err(ProducedError::TooLarge { bytes: batch_bytes, max: limits.batch_bytes_max });
    }
    let mut header =
        BatchHeader { batch_bytes, attributes: header.attributes & !CODEC | codec.compression as i16, ..*header };
    let mut stored = Vec::with_capacity(batch_bytes);
    header.crc = header.write(&compressed, &mut stored);
    Ok((stored, header))
}
