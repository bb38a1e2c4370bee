//! Checks the records of produced batches without stalling the shard.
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

use model::Monotonic;
use records::batch::{self, Checked, Compression, HEADER_BYTES, Produced, ProducedError, ProducedLimits, RecordCheck};
use records::compression::{Codec, Decoder};
use runtime::Rt;
use runtime::local::{Budget, Permit};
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
    pub(crate) fn new(checks_all: bool, large_in_broker: LargeBatches) -> Self {
        let (usual, large) = (Budget::new(1), Budget::new(1));
        BatchChecks { checks_all, usual, decoder: Cell::default(), large, large_in_broker }
    }

    /// Checks a batch. `codec` is the topic's, if it has one. With `may_leave_crc`, the log may be the first to check the
    /// CRC. The uncompressed size is reliable only for a batch that must be recompressed.
    pub(crate) async fn admit(
        &self,
        slice: &mut TimeSlice<'_>,
        sent: &[u8],
        allowed: &ProducedLimits,
        codec: Option<Codec>,
        may_leave_crc: bool,
    ) -> Result<Checked, ProducedError> {
        let as_sent = |header| Checked { header, must_be_recompressed: false, uncompressed_bytes: 0 };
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
        let has_other_codec = codec.is_some_and(|codec| codec.compression != batch.compression());
        let mut checked = if batch.is_quick_to_check() {
            batch.check_quickly()?
        } else if self.checks_all || batch.must_be_read() || has_other_codec {
            // Boxed, because the future of every request would otherwise have the size of this one.
            Box::pin(self.check_in_slices(slice, batch)).await?
        } else {
            as_sent(batch.trusted()?)
        };
        checked.must_be_recompressed |= has_other_codec;
        Ok(checked)
    }

    /// Waits for this shard's turn to check a large batch or to recompress one, and for the broker's if it `is_large`.
    pub(crate) async fn await_turn(&self, is_large: bool) -> (Permit, Option<OwnedSemaphorePermit>) {
        let in_shard = self.large.acquire(1).await;
        (in_shard, if is_large { Some(self.large_in_broker.acquire().await) } else { None })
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
        let _turn = self.await_turn(true).await;
        let mut decoder = Decoder::default();
        let check = RecordCheck::new(batch, &mut decoder, limits::BATCH_DECOMPRESSED_BYTES_MAX)?;
        Ok(slice.run(check, usize::MAX).await?.expect("the steps are not limited"))
    }
}
