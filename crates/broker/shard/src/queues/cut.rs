//! Cuts batches down to the records that a fetch has locked.
//!
//! *Why*: a producer's batch can have more records than a partition has locks. Each of dozens of fetches would otherwise
//! get all of it, and so would each retry. Locking whole batches instead would leave most consumers idle.
//! *Invariants*: a batch keeps its codec, and never grows. One that cannot be cut is sent whole. A shard cuts one
//! compressed batch at a time, so the disk keeps a thread of the blocking pool.

use records::batch::{self, BatchHeader, Compression, DecompressedRecords, SharedBatches};
use runtime::local::Permit;

use super::Queues;
use super::stock::{BatchStock, LockedPortion};

/// A batch up to this size is sent whole, because cutting it down to a fetch's locked records would save too little.
const UNCUT_BATCH_BYTES_MAX: usize = 2 << 10;
/// The most bytes that are decompressed for the locked records of one batch. The records after them, which are cached
/// for later fetches, may take as much again.
const DECOMPRESSED_PER_CUT_BYTES_MAX: usize = 16 << 20;
/// The limit for decompressing one batch is this many times the memory budget `queues`, which makes a sixteenth of the
/// shard's memory, but at most [`DECOMPRESSED_PER_CUT_BYTES_MAX`]. Cutting a batch takes up to ten times the limit:
/// three times for the codec, the decompressed records and the new batch, and the rest for freed buffers that the
/// allocator keeps. So the limit has no minimum, and a shard with very little memory sends zstd batches whole.
const DECOMPRESSED_BYTES_PER_BUDGET_BYTE: usize = 2;
/// A cut batch up to this size is compressed on the shard's own thread. A larger one goes to the blocking pool.
const INLINE_COMPRESSION_BYTES_MAX: usize = 32 << 10;

/// Decompressed records of one batch, kept so that the next fetches need not decompress the batch again.
pub(super) struct CachedDecompressedRecords {
    records: DecompressedRecords,
    /// Charges the records to the memory budget. They need their own charge, because a stock that was read only to
    /// redeliver records is not charged to any share-partition.
    _memory: Permit,
}

impl Queues {
    pub(super) async fn cut_to_portions(&self, stock: &BatchStock, portions: &[LockedPortion]) -> SharedBatches {
        let mut batches = SharedBatches::default();
        let is_whole = |portion: &LockedPortion| codec_if_worth_cutting(stock, portion).is_none();
        let are_joined = |one: &LockedPortion, next: &LockedPortion| {
            one.positions.end == next.positions.start && is_whole(one) && is_whole(next)
        };
        for run in portions.chunk_by(are_joined) {
            let first = &run[0];
            let positions = first.positions.start..run[run.len() - 1].positions.end;
            let cut = match codec_if_worth_cutting(stock, first) {
                None => None,
                Some(Compression::None) => batch::copy_with_offsets(&stock.bytes[positions.clone()], &first.offsets),
                // Boxed to keep the task of each fetch small.
                Some(codec) => Box::pin(self.cut_compressed(stock, first, codec)).await,
            };
            match cut.filter(|cut| cut.len() < positions.len()) {
                Some(cut) => batches.append(cut.into()),
                None => batches.push_part(&stock.bytes, positions),
            }
        }
        batches
    }

    async fn cut_compressed(&self, stock: &BatchStock, portion: &LockedPortion, codec: Compression) -> Option<Vec<u8>> {
        let _decoder = self.decoders.acquire(1).await;
        let position = Some(portion.positions.start);
        if stock.oversized_batch_position.get() == position {
            return None;
        }
        let Some(narrowed) = self.decompress_portion(stock, portion).await else {
            stock.oversized_batch_position.set(position);
            return None;
        };
        match narrowed.len() {
            _ if self.cx.config.injected.shares.omit_trimmed_batch.is_on() => Some(Vec::new()),
            ..=INLINE_COMPRESSION_BYTES_MAX => batch::compress_fast(&narrowed, codec),
            _ => self.cx.rt.unblock(move || batch::compress_fast(&narrowed, codec)).await,
        }
    }

    /// Returns an uncompressed batch with the portion's records.
    async fn decompress_portion(&self, stock: &BatchStock, portion: &LockedPortion) -> Option<Vec<u8>> {
        let wanted = portion.offsets.first()?.start..portion.offsets.last()?.end;
        let has_all = |records: &&DecompressedRecords| {
            records.complete_offsets.start <= wanted.start && wanted.end <= records.complete_offsets.end
        };
        if let Some(records) = stock.decompressed.borrow().as_ref().map(|kept| &kept.records).filter(has_all) {
            return records.to_batch(&portion.offsets);
        }
        // Drop the cached records only if this fetch needs later offsets. A redelivery of earlier offsets leaves them,
        // because the next fetches will need them.
        stock.decompressed.borrow_mut().take_if(|kept| kept.records.complete_offsets.end < wanted.end);
        let keeps = stock.decompressed.borrow().is_none();
        let bytes_max = decompressed_bytes_max(self.memory.total());
        // Records decompressed for later fetches may take only half of the free cache, to leave room for other
        // partitions.
        let ahead_bytes = if keeps { bytes_max.min(self.cache_bytes_left() / 2) } else { 0 };
        let packed = stock.bytes.slice(portion.positions.clone());
        let offsets = portion.offsets.clone();
        let records =
            self.cx.rt.unblock(move || batch::decompress_offsets(&packed, &offsets, ahead_bytes, bytes_max)).await?;
        let narrowed = records.to_batch(&portion.offsets);
        if keeps
            && self.may_cache(records.held_bytes())
            && let Some(memory) = self.memory.try_acquire(records.held_bytes())
        {
            stock.decompressed.replace(Some(CachedDecompressedRecords { records, _memory: memory }));
        }
        narrowed
    }
}

fn decompressed_bytes_max(budget_bytes: usize) -> usize {
    budget_bytes.saturating_mul(DECOMPRESSED_BYTES_PER_BUDGET_BYTE).min(DECOMPRESSED_PER_CUT_BYTES_MAX)
}

/// Returns the codec of the portion's batch if the batch should be cut down to the locked records. Returns `None` if it
/// should be sent whole, because it is small or at least two thirds of its records are locked for this fetch.
fn codec_if_worth_cutting(stock: &BatchStock, portion: &LockedPortion) -> Option<Compression> {
    if portion.positions.len() <= UNCUT_BATCH_BYTES_MAX {
        return None;
    }
    let header = BatchHeader::parse(&stock.bytes[portion.positions.clone()]).ok()?;
    let locked: i64 = portion.offsets.iter().map(|it| it.end - it.start).sum();
    header.compression().ok().filter(|_| 3 * locked < 2 * i64::from(header.record_count))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use limits::StoredMemory;
    use records::batch::{BatchBuilder, NewRecord};
    use records::compression::{Codec, compress};

    use super::*;

    /// Whether a shard with this much memory cuts `offsets` out of 800 records of 10 KB.
    fn cuts(shard_mib: u64, zstd_level: i32, offsets: &[Range<i64>]) -> bool {
        let plain = (0..800).fold(BatchBuilder::new(0), |batch, _| batch.with(NewRecord::value(&[7; 10_000]))).build();
        let codec = Codec { compression: Compression::Zstd, level: Some(zstd_level) };
        let header = BatchHeader { attributes: Compression::Zstd as i16, ..BatchHeader::parse(&plain).unwrap() };
        let mut packed = Vec::new();
        header.write(&compress(codec, &plain[batch::HEADER_BYTES..]), &mut packed);
        let bytes_max = decompressed_bytes_max(StoredMemory::new(shard_mib << 20, 1).queues);
        batch::decompress_offsets(&packed, offsets, 0, bytes_max).is_some()
    }

    #[test]
    fn small_shards_have_room_for_the_usual_windows_of_zstd_and_for_a_default_poll() {
        let (two_records, poll) = ([0..1, 700..701], [0..499, 700..701]);
        assert!(cuts(64, 3, &two_records));
        assert!(!cuts(64, 9, &two_records) && !cuts(64, 3, &poll));
        assert!(cuts(128, 9, &poll));
    }

    #[test]
    fn a_very_small_shard_keeps_to_its_share_of_the_memory() {
        assert!(!cuts(32, 3, &[0..1, 700..701]));
    }
}
