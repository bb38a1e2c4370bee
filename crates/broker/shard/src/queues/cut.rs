//! Cuts batches down to the records that a fetch has locked.
//!
//! *Why*: a producer's batch can have more records than a partition has locks. Each of dozens of fetches would otherwise
//! get all of it, and so would each retry. Locking whole batches instead would leave most consumers idle.
//! *Invariants*: a batch keeps its codec, and never grows. One that cannot be cut is sent whole. A shard cuts one
//! compressed batch at a time, so the disk keeps a thread of the blocking pool.

use std::ops::Range;

use bytes::Bytes;
use records::batch::{self, BatchHeader, Compression, SharedBatches};
use runtime::local::Permit;

use super::Queues;
use super::stock::{Portion, Stock};

/// Cutting a batch up to this size saves too little.
const WHOLE_BATCH_BYTES_MAX: usize = 2 << 10;
/// For the locked records of one batch, and again for those after them.
const UNPACKED_BYTES_MAX: usize = 16 << 20;
/// Even a shard with little memory decompresses what producers send by default: zstd's window alone takes 2 MiB.
const UNPACKED_BYTES_MIN: usize = 4 << 20;
/// More than this is compressed on another thread.
const PACKED_HERE_BYTES_MAX: usize = 32 << 10;

/// Records of a stock's batch that were decompressed for the next fetches.
pub(super) struct Unpacked {
    batch: Bytes,
    /// No record in this range is left out.
    complete: Range<i64>,
    /// The batch has its own charge, because no share pays for the stock of a retry.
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
                Some(Compression::None) => batch::narrowed(&stock.bytes[positions.clone()], &first.offsets),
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
        let Some(unpacked) = self.unpack(stock, portion).await else {
            stock.uncut_position.set(position);
            return None;
        };
        let narrowed = batch::narrowed(&unpacked, &portion.offsets)?;
        match narrowed.len() {
            _ if self.cx.config.injected.shares.drop_cut_batch => Some(Vec::new()),
            ..=PACKED_HERE_BYTES_MAX => batch::packed(&narrowed, codec),
            _ => self.cx.rt.unblock(move || batch::packed(&narrowed, codec)).await,
        }
    }

    /// Returns an uncompressed batch with at least the portion's records.
    async fn unpack(&self, stock: &Stock, portion: &Portion) -> Option<Bytes> {
        let wanted = portion.offsets.first()?.start..portion.offsets.last()?.end;
        let has_all = |kept: &&Unpacked| kept.complete.start <= wanted.start && wanted.end <= kept.complete.end;
        if let Some(kept) = stock.unpacked.borrow().as_ref().filter(has_all) {
            return Some(kept.batch.clone());
        }
        // A retry must not displace the new records.
        stock.unpacked.borrow_mut().take_if(|kept| kept.complete.end < wanted.end);
        let keeps = stock.unpacked.borrow().is_none();
        let bytes_max = unpacked_bytes_max(self.memory.total());
        // The other half of the room is for other partitions.
        let ahead_bytes = if keeps { bytes_max.min(self.room_to_keep() / 2) } else { 0 };
        let packed = stock.bytes.slice(portion.positions.clone());
        let offsets = portion.offsets.clone();
        let unpacked = self.cx.rt.unblock(move || batch::unpacked(&packed, &offsets, ahead_bytes, bytes_max)).await?;
        let batch = Bytes::from(unpacked.batch);
        if keeps
            && self.may_keep(batch.len())
            && let Some(memory) = self.memory.try_acquire(batch.len())
        {
            stock.unpacked.replace(Some(Unpacked {
                batch: batch.clone(),
                complete: unpacked.complete,
                _memory: memory,
            }));
        }
        Some(batch)
    }
}

fn unpacked_bytes_max(budget_bytes: usize) -> usize {
    budget_bytes.clamp(UNPACKED_BYTES_MIN, UNPACKED_BYTES_MAX)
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
    use records::batch::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn a_small_budget_has_room_for_the_default_window_of_zstd() {
        let empty = BatchBuilder::new(0).compression(Compression::Zstd);
        let large = (0..800).fold(empty, |batch, _| batch.with(NewRecord::value(&[7; 10_000]))).build();
        let cut = |bytes_max| batch::unpacked(&large, &[0..1, 700..701], 0, bytes_max);
        let budget_bytes = 2 << 20;
        assert!(cut(budget_bytes).is_none() && cut(unpacked_bytes_max(budget_bytes)).is_some());
    }
}
