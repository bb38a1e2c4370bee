//! Cuts batches down to the records that a fetch has locked.
//!
//! *Why*: a producer's batch can have more records than a partition has locks. Each of dozens of fetches would otherwise
//! get all of it, and so would each retry. Locking whole batches instead would leave most consumers idle.
//! *Invariants*: a batch keeps its codec, and never grows. One that cannot be cut is sent whole. A shard cuts one
//! compressed batch at a time, so the disk keeps a thread of the blocking pool.

use records::batch::{self, BatchHeader, Compression, DecompressedRecords, SharedBatches};
use runtime::local::Permit;

use super::Queues;
use super::stock::{Portion, Stock};

/// Cutting a batch up to this size saves too little.
const WHOLE_BATCH_BYTES_MAX: usize = 2 << 10;
/// For the locked records of one batch, and again for those after them.
const UNPACKED_BYTES_MAX: usize = 16 << 20;
/// Below that bound, the limit is this many times the budget `queues`: a sixteenth of the shard's memory. A cut needs three
/// times the limit for the codec, the decompressed records and the new batch. With the freed buffers that the allocator
/// keeps, cuts take about ten times the limit. So the limit has no minimum, and a very small shard sends zstd whole.
const UNPACKED_BYTES_PER_BUDGET_BYTE: usize = 2;
/// More than this is compressed on another thread.
const PACKED_HERE_BYTES_MAX: usize = 32 << 10;

/// Records of a stock's batch that were decompressed for the next fetches.
pub(super) struct KeptRecords {
    records: DecompressedRecords,
    /// The records have their own charge, because no share pays for the stock of a retry.
    _memory: Permit,
}

impl Queues {
    pub(super) async fn batches_of(&self, stock: &Stock, portions: &[Portion]) -> SharedBatches {
        let mut batches = SharedBatches::default();
        let is_whole = |portion: &Portion| codec_to_cut(stock, portion).is_none();
        let are_joined = |one: &Portion, next: &Portion| {
            one.positions.end == next.positions.start && is_whole(one) && is_whole(next)
        };
        for run in portions.chunk_by(are_joined) {
            let first = &run[0];
            let positions = first.positions.start..run[run.len() - 1].positions.end;
            let cut = match codec_to_cut(stock, first) {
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

    async fn cut_compressed(&self, stock: &Stock, portion: &Portion, codec: Compression) -> Option<Vec<u8>> {
        let _decoder = self.decoders.acquire(1).await;
        let position = Some(portion.positions.start);
        if stock.uncut_position.get() == position {
            return None;
        }
        let Some(narrowed) = self.unpack(stock, portion).await else {
            stock.uncut_position.set(position);
            return None;
        };
        match narrowed.len() {
            _ if self.cx.config.injected.shares.omit_trimmed_batch => Some(Vec::new()),
            ..=PACKED_HERE_BYTES_MAX => batch::compress_fast(&narrowed, codec),
            _ => self.cx.rt.unblock(move || batch::compress_fast(&narrowed, codec)).await,
        }
    }

    /// Returns an uncompressed batch with the portion's records.
    async fn unpack(&self, stock: &Stock, portion: &Portion) -> Option<Vec<u8>> {
        let wanted = portion.offsets.first()?.start..portion.offsets.last()?.end;
        let has_all = |records: &&DecompressedRecords| {
            records.complete_offsets.start <= wanted.start && wanted.end <= records.complete_offsets.end
        };
        if let Some(records) = stock.unpacked.borrow().as_ref().map(|kept| &kept.records).filter(has_all) {
            return records.to_batch(&portion.offsets);
        }
        // A retry must not displace the new records.
        stock.unpacked.borrow_mut().take_if(|kept| kept.records.complete_offsets.end < wanted.end);
        let keeps = stock.unpacked.borrow().is_none();
        let bytes_max = unpacked_bytes_max(self.memory.total());
        // The other half of the room is for other partitions.
        let ahead_bytes = if keeps { bytes_max.min(self.room_to_keep() / 2) } else { 0 };
        let packed = stock.bytes.slice(portion.positions.clone());
        let offsets = portion.offsets.clone();
        let records =
            self.cx.rt.unblock(move || batch::decompress_offsets(&packed, &offsets, ahead_bytes, bytes_max)).await?;
        let narrowed = records.to_batch(&portion.offsets);
        if keeps
            && self.may_keep(records.held_bytes())
            && let Some(memory) = self.memory.try_acquire(records.held_bytes())
        {
            stock.unpacked.replace(Some(KeptRecords { records, _memory: memory }));
        }
        narrowed
    }
}

fn unpacked_bytes_max(budget_bytes: usize) -> usize {
    budget_bytes.saturating_mul(UNPACKED_BYTES_PER_BUDGET_BYTE).min(UNPACKED_BYTES_MAX)
}

/// The codec of the portion's batch; `None`: the batch is small, or the portion has two thirds of its records.
fn codec_to_cut(stock: &Stock, portion: &Portion) -> Option<Compression> {
    if portion.positions.len() <= WHOLE_BATCH_BYTES_MAX {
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
        let bytes_max = unpacked_bytes_max(StoredMemory::new(shard_mib << 20, 1).queues);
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
