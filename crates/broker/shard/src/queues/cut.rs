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
const UNPACKED_BYTES_MAX: usize = 16 << 20;
/// More than this is compressed on another thread.
const PACKED_HERE_BYTES_MAX: usize = 32 << 10;

/// A batch of a stock without its compression.
pub(super) struct Unpacked {
    position: usize,
    /// `None`: it is malformed or too large, and another attempt would be in vain.
    batch: Option<Bytes>,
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
        let narrowed = batch::narrowed(&self.unpack(stock, portion.positions.clone()).await?, &portion.offsets)?;
        match narrowed.len() {
            _ if self.cx.config.injected.shares.drop_cut_batch => Some(Vec::new()),
            ..=PACKED_HERE_BYTES_MAX => batch::packed(&narrowed, codec),
            _ => self.cx.rt.unblock(move || batch::packed(&narrowed, codec)).await,
        }
    }

    async fn unpack(&self, stock: &Stock, positions: Range<usize>) -> Option<Bytes> {
        let position = positions.start;
        if let Some(kept) = stock.unpacked.borrow().as_ref().filter(|kept| kept.position == position) {
            return kept.batch.clone();
        }
        let packed = stock.bytes.slice(positions);
        let bytes_max = UNPACKED_BYTES_MAX.min(self.memory.total());
        let batch = self.cx.rt.unblock(move || batch::unpacked(&packed, bytes_max)).await.map(Bytes::from);
        // A retry from an earlier batch must not displace the batch with the new records.
        let is_latest = stock.unpacked.borrow().as_ref().is_none_or(|kept| kept.position < position);
        if is_latest {
            drop(stock.unpacked.take());
            let bytes = batch.as_ref().map_or(0, Bytes::len);
            let memory = self.may_keep(bytes).then(|| self.memory.try_acquire(bytes)).flatten();
            stock.unpacked.replace(memory.map(|memory| Unpacked { position, batch: batch.clone(), _memory: memory }));
        }
        batch
    }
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
