//! Recompresses a batch whose topic has another codec, or that cannot be stored as it was sent.
//!
//! *Which core*: a thread of the blocking pool, while the connection waits.
//! *Invariants*: the batch does not grow beyond the largest request. The work begins only when the budget `recompression`
//! has room for its growth, and when it has its turn among the large batches (`broker::batch_checks`).

use bytes::Bytes;
use records::batch::{self, BatchHeader, Checked, Compression, ProducedError, ProducedLimits};
use records::compression::Codec;
use runtime::local::Permit;

use super::handover::Handover;
use crate::broker::Broker;

/// The batch to store in place of the one that was sent.
pub(super) struct Recompressed {
    pub(super) batch: Bytes,
    pub(super) header: BatchHeader,
    /// Pays for what the batch has grown by.
    pub(super) growth: Option<Permit>,
}

/// `codec` is the topic's, if it has one.
pub(super) async fn recompress(
    broker: &Broker,
    handover: &mut Handover<'_>,
    sent: Bytes,
    Checked { header, uncompressed_bytes, .. }: Checked,
    codec: Option<Codec>,
    mut allowed: ProducedLimits,
) -> Result<Recompressed, ProducedError> {
    let codec = with_bounded_tables(codec.unwrap_or(Compression::Gzip.into()), uncompressed_bytes);
    allowed.batch_bytes_max = allowed.batch_bytes_max.min(broker.shard.cx.memory.produce_request_max);
    let sent_bytes = sent.len();
    // This leaves out the few bytes that a codec adds to data that does not shrink.
    let growth_bytes_max = uncompressed_bytes.min(allowed.batch_bytes_max).saturating_sub(sent_bytes);
    let mut growth = handover.reserve_growth(growth_bytes_max).await;

    let (_turn, turn_in_broker) =
        broker.batch_checks.await_turn(is_large_to_recompress(uncompressed_bytes, codec)).await;
    let work = move || {
        // The work goes on if the connection ends.
        let _turn = turn_in_broker;
        batch::recompress(&sent, &header, codec, &allowed)
    };
    let (outcome, time) = broker.rt.unblock_timed(work).await;
    broker.metrics.recompressing_ns.add(time.as_nanos() as u64);
    let (batch, header) = outcome?;
    if let Some(growth) = &mut growth {
        growth.resize(batch.len().saturating_sub(sent_bytes));
    }
    Ok(Recompressed { batch: batch.into(), header, growth })
}

/// Up to level 19, the tables of zstd's encoder stop growing at an input of 8 MiB. At level 22 they would reach 640 MiB.
fn with_bounded_tables(codec: Codec, uncompressed_bytes: usize) -> Codec {
    let is_bounded = uncompressed_bytes <= limits::USUAL_BATCH_DECOMPRESSED_BYTES;
    if is_bounded { codec } else { Codec { level: codec.level.map(|level| level.min(19)), ..codec } }
}

/// Above level 6, the tables of zstd's encoder take up to sixteen times the size of its input.
fn is_large_to_recompress(uncompressed_bytes: usize, codec: Codec) -> bool {
    let has_large_tables = codec.compression == Compression::Zstd && codec.level.is_some_and(|level| level > 6);
    uncompressed_bytes > limits::USUAL_BATCH_DECOMPRESSED_BYTES / if has_large_tables { 8 } else { 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_above_8_mib_gets_at_most_level_19() {
        for (level, bytes, used) in [(22, 8 << 20, 22), (22, 9 << 20, 19), (3, 9 << 20, 3)] {
            let codec = Codec { compression: Compression::Zstd, level: Some(level) };
            assert_eq!(with_bounded_tables(codec, bytes).level, Some(used));
        }
    }

    #[test]
    fn a_high_level_of_zstd_makes_a_smaller_batch_large() {
        for (compression, level, usual_bytes_max) in [
            (Compression::Zstd, None, 8 << 20),
            (Compression::Zstd, Some(6), 8 << 20),
            (Compression::Zstd, Some(7), 1 << 20),
            (Compression::Gzip, Some(9), 8 << 20),
        ] {
            let is_large = |bytes| is_large_to_recompress(bytes, Codec { compression, level });
            assert!(!is_large(usual_bytes_max) && is_large(usual_bytes_max + 1), "{compression:?} {level:?}");
        }
    }
}
