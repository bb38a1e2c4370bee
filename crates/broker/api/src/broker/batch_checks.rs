//! Checks the records of produced batches, and recompresses batches, without stalling the shard.
//!
//! *Which core*: the connection's. A check pauses after each time slice, so that the shard serves its other clients.
//! *Invariants*: a shard decompresses at most two batches at once: one of usual size and one large one. All shards
//! together take only as many large ones as the broker's memory allows. The check of a usual batch never waits for a
//! large one.
//! *Why* slices and no other thread: a usual batch takes less time than waking a thread, and the disk needs the threads
//! of the blocking pool.
//!
//! A slice takes 0.25 ms, and a batch is large above 8 MiB after decompression. A check usually needs 64 KiB plus the
//! zstd window. In the worst case, the usual batch needs 16 MiB and the large one 68 MiB.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use metrics::ShardMetrics;
use model::Monotonic;
use records::batch::{
    self, BatchHeader, Checked, Compression, HEADER_BYTES, Produced, ProducedError, ProducedLimits, RecordCheck,
};
use records::compression::{Codec, Decoder};
use runtime::Rt;
use runtime::local::Budget;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Checking this much takes a part of a time slice, even in the smallest batches.
const UNWATCHED_BYTES_MAX: usize = 16 << 10;
/// The recompression of a large batch takes up to a quarter of this.
const MEMORY_BYTES_PER_LARGE_BATCH: u64 = 1 << 30;

/// Limits how many large batches the shards of a broker decompress at once. One may need more than a shard's whole share
/// of the memory.
#[derive(Clone)]
pub struct LargeBatches(Arc<Semaphore>);

impl LargeBatches {
    pub fn new(memory_bytes: u64, shards: usize) -> LargeBatches {
        let count = (memory_bytes / MEMORY_BYTES_PER_LARGE_BATCH).clamp(1, shards.max(1) as u64);
        LargeBatches(Arc::new(Semaphore::new(count as usize)))
    }

    async fn acquire(&self) -> OwnedSemaphorePermit {
        self.0.clone().acquire_owned().await.expect("it is never closed")
    }
}

pub(crate) struct BatchChecks {
    /// `record.validation.enable`.
    checks_all: bool,
    /// The permit to use `decoder`.
    usual: Budget,
    decoder: Cell<Decoder>,
    /// The permit to check a large batch or to recompress a batch. Both use a lot of memory.
    large: Budget,
    large_in_broker: LargeBatches,
    metrics: Arc<ShardMetrics>,
}

/// A batch that has passed its checks.
pub(crate) struct Admitted {
    pub(crate) header: BatchHeader,
    /// `None`: the batch is stored as it was sent.
    pub(crate) recompression: Option<Recompression>,
}

#[derive(Clone, Copy)]
pub(crate) struct Recompression {
    pub(crate) codec: Codec,
    /// The most that the batch can grow by, apart from the few bytes that a codec adds to data that does not shrink.
    pub(crate) growth_bytes_max: usize,
    is_large: bool,
}

/// The time for which the checks of one request may go on without a pause.
pub(crate) struct TimeSlice<'a> {
    rt: &'a Rt,
    end: Monotonic,
    /// The size of the batches since [`TimeSlice::is_worth_a_look`] last said so.
    unwatched_bytes: usize,
}

impl<'a> TimeSlice<'a> {
    pub(crate) fn new(rt: &'a Rt, begun: Monotonic) -> Self {
        TimeSlice { rt, end: begun.after(limits::BATCH_CHECK_SLICE), unwatched_bytes: 0 }
    }

    /// Whether to read the clock before a batch of this size.
    fn is_worth_a_look(&mut self, bytes: usize) -> bool {
        let is_worth = self.unwatched_bytes >= UNWATCHED_BYTES_MAX;
        self.unwatched_bytes = bytes.max(HEADER_BYTES) + if is_worth { 0 } else { self.unwatched_bytes };
        is_worth
    }

    pub(crate) async fn pause_if_used_up(&mut self) {
        if self.rt.now() >= self.end {
            self.rt.poll_io().await;
            self.end = self.rt.now().after(limits::BATCH_CHECK_SLICE);
        }
    }

    /// `None`: the check needs more than `steps_max` steps.
    async fn run(&mut self, mut check: RecordCheck<'_>, steps_max: usize) -> Result<Option<Checked>, ProducedError> {
        for _ in 0..steps_max {
            self.pause_if_used_up().await;
            if let Some(checked) = check.step()? {
                return Ok(Some(checked));
            }
        }
        Ok(None)
    }
}

impl BatchChecks {
    pub(crate) fn new(checks_all: bool, large_in_broker: LargeBatches, metrics: Arc<ShardMetrics>) -> Self {
        let (usual, large) = (Budget::new(1), Budget::new(1));
        BatchChecks { checks_all, usual, decoder: Cell::default(), large, large_in_broker, metrics }
    }

    /// Checks a batch. `codec` is the topic's, if it has one. With `may_leave_crc`, the log may be the first to check the
    /// CRC.
    pub(crate) async fn admit(
        &self,
        slice: &mut TimeSlice<'_>,
        sent: &[u8],
        allowed: &ProducedLimits,
        codec: Option<Codec>,
        may_leave_crc: bool,
    ) -> Result<Admitted, ProducedError> {
        let as_sent = |header| Admitted { header, recompression: None };
        if slice.is_worth_a_look(sent.len()) {
            slice.pause_if_used_up().await;
        }
        if may_leave_crc
            && codec.is_none_or(|codec| codec.compression == Compression::None)
            && let Some(header) = batch::accept_but_crc(sent, allowed)
        {
            return Ok(as_sent(header));
        }
        let batch = Produced::new(sent, allowed)?;
        let other_codec = codec.filter(|codec| codec.compression != batch.compression());
        let Checked { header, must_be_recompressed, uncompressed_bytes } = if batch.is_quick_to_check() {
            batch.check_quickly()?
        } else if self.checks_all || batch.must_be_read() || other_codec.is_some() {
            // Boxed, because the future of every request would otherwise have the size of this one.
            Box::pin(self.check_in_slices(slice, batch)).await?
        } else {
            return batch.trusted().map(as_sent);
        };
        if other_codec.is_none() && !must_be_recompressed {
            return Ok(as_sent(header));
        }
        let codec = with_bounded_tables(codec.unwrap_or(Compression::Gzip.into()), uncompressed_bytes);
        let growth_bytes_max = uncompressed_bytes.min(allowed.batch_bytes_max).saturating_sub(sent.len());
        let is_large = is_large_to_recompress(uncompressed_bytes, codec);
        Ok(Admitted { header, recompression: Some(Recompression { codec, growth_bytes_max, is_large }) })
    }

    /// Returns the batch to store in place of an admitted one, and its header.
    pub(crate) async fn recompress(
        &self,
        rt: &Rt,
        (sent, header): (Bytes, BatchHeader),
        Recompression { codec, is_large, .. }: Recompression,
        allowed: ProducedLimits,
    ) -> Result<(Bytes, BatchHeader), ProducedError> {
        let _permit = self.large.acquire(1).await;
        let in_broker = if is_large { Some(self.large_in_broker.acquire().await) } else { None };
        let recompress = move || {
            // The work goes on if the connection ends.
            let _in_broker = in_broker;
            batch::recompress(&sent, &header, codec, &allowed)
        };
        let (recompressed, time) = rt.unblock_timed(recompress).await;
        self.metrics.recompressing_ns.add(time.as_nanos() as u64);
        recompressed.map(|(batch, header)| (batch.into(), header))
    }

    async fn check_in_slices(&self, slice: &mut TimeSlice<'_>, batch: Produced<'_>) -> Result<Checked, ProducedError> {
        let permit = self.usual.acquire(1).await;
        let mut decoder = self.decoder.take();
        let usual = async {
            let check = RecordCheck::new(batch, &mut decoder, limits::USUAL_BATCH_DECOMPRESSED_BYTES)?;
            slice.run(check, limits::USUAL_BATCH_CHECK_STEPS).await
        };
        let outcome = usual.await;
        self.decoder.set(decoder);
        drop(permit);
        match outcome {
            Ok(Some(checked)) => return Ok(checked),
            Ok(None) | Err(ProducedError::TooLargeDecompressed { .. }) => {}
            Err(error) => return Err(error),
        }
        // The size shows only during the check, so a large batch starts again. Its decoder is freed afterwards.
        let _permits = (self.large.acquire(1).await, self.large_in_broker.acquire().await);
        let mut decoder = Decoder::default();
        let check = RecordCheck::new(batch, &mut decoder, limits::BATCH_DECOMPRESSED_BYTES_MAX)?;
        Ok(slice.run(check, usize::MAX).await?.expect("the steps are not limited"))
    }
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
