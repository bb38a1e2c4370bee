//! Copies closed segments to the store.
//!
//! *Invariants*: every batch is checked as for a consumer. The log's files are held only during a read, never while the
//! store is awaited.
//!
//! While a disk has producers, a shard's uploads read one block at a time, and then pause twice as long. A partition
//! with a second closed segment in its backlog does not pause, so the pauses never make a backlog grow beyond that.

use std::ops::Range;

use futures_util::stream::{self, TryStreamExt};
use storage::drive::Work;
use storage::log::{NewBlock, ReadError};
use tier::{Attempt, Entry, Kind, List, Part, Place, TierError};

use super::Tiering;
use super::job::{Failure, Job};
use crate::log_dir::Step;
use crate::replicas::TierStep;

pub(super) const PARTS_AT_ONCE: usize = 4;
/// Small uploads share a step and its commit, up to this number and size.
pub(super) const STEP_UPLOADS_MAX: usize = 16;
pub(super) const STEP_BYTES: u64 = 256 << 20;
/// How often a write is repeated, and the longest pause before that in task intervals.
const REPEATS_MAX: u32 = 12;
const INTERVALS_BETWEEN_REPEATS_MAX: u64 = 6;

impl Job<'_> {
    pub(super) async fn upload(&self) -> Result<(), Failure> {
        if self.tier.number == 0 {
            // Commit an empty tier first. It makes the replicas announce themselves in the store.
            return self.commit(|tier, _| Some(tier.clone())).await;
        }
        let mut manifest = self.folder()?.manifest_of(&self.tier).await?;
        let attempt = self.begin_write_attempt().await?;
        let mut bytes = 0;
        for segment in self.ready().take(STEP_UPLOADS_MAX) {
            // Replicas roll at different offsets, so an earlier leader may have uploaded the segment's beginning.
            let offsets =
                segment.offsets.start.max(self.tier.end_offset).max(self.log_start_offset)..segment.offsets.end;
            let block_at = async |offset| self.read_block(offset..segment.offsets.end).await;
            let written = self.write_upload(
                (TierStep::Upload, attempt),
                &manifest.entries,
                (offsets, segment.newest_ms),
                &block_at,
            );
            match written.await {
                Ok(entry) => manifest.entries.push(entry),
                Err(failure) if bytes == 0 => return Err(failure),
                // Commit what is uploaded. The next step reports the failure.
                Err(_) => break,
            }
            if self.tiering.cx.config.injected.evict_before_commit.is_on() {
                self.tiering.replicas.trim(self.id, segment.offsets.end);
            }
            bytes += segment.bytes;
            if bytes >= STEP_BYTES {
                break;
            }
        }
        self.publish(TierStep::Upload, attempt, manifest).await
    }

    /// Writes the upload that follows the entries `earlier`. Its age counts from `newest_ms`.
    pub(super) async fn write_upload(
        &self,
        (step, attempt): (TierStep, Attempt),
        earlier: &[Entry],
        (offsets, newest_ms): (Range<i64>, i64),
        block_at: &impl AsyncFn(i64) -> Result<NewBlock, Failure>,
    ) -> Result<Entry, Failure> {
        let cx = &self.tiering.cx;
        let remote = self.remote;
        let folder = &self.folder()?;
        let end_offset = offsets.end;
        let block_bytes = remote.block_bytes();
        let part_bytes = remote.part_bytes();
        let name = attempt.name(Kind::Upload, end_offset);
        let preceding = folder.preceding(earlier).await?;
        let parts = stream::try_unfold((0, offsets.start), |(number, mut offset)| async move {
            if offset >= end_offset {
                return Ok(None);
            }
            let mut memory = remote.upload_memory.acquire(part_bytes).await;
            let mut part = Part::new(number);
            while offset < end_offset && part.bytes() + block_bytes <= part_bytes {
                let block = block_at(offset).await?;
                offset = block.offsets.end;
                part.push(block, newest_ms);
            }
            memory.resize(part.bytes());
            Ok::<_, Failure>(Some(((part, memory), (number + 1, offset))))
        });
        let written = parts.map_ok(|(part, memory)| async move {
            remote.upload_rate.admit(cx, part.bytes()).await;
            let entries = self.persist(step, || folder.write_part(name, &part)).await?;
            self.has_uploaded.set(true);
            self.metrics.tier.uploaded.add(memory.bytes() as u64);
            Ok(entries)
        });
        let entries: Vec<Entry> = written.try_buffered(PARTS_AT_ONCE).try_concat().await?;
        // A replacement may have records that no disk has. Without an index, it is never used.
        if step == TierStep::Mend {
            let places = Vec::from_iter(entries.iter().map(|block| Place::new(&name.to_string(), block)));
            self.persist(step, || self.tiering.check_blocks(folder, &places)).await?;
        }
        let index = List { entries, preceding, ..List::default() };
        self.persist(step, || folder.write_list(name, &index)).await
    }

    /// Repeats a failed write if the step has uploaded records, which would otherwise be sent again.
    pub(super) async fn persist<T, F>(&self, step: TierStep, write: impl Fn() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, TierError>>,
    {
        let tiering = self.tiering;
        let begun = tiering.cx.rt.now();
        for repeats in 0..REPEATS_MAX {
            match write().await {
                // An eviction may be waiting for this step's memory.
                Err(error @ TierError::Store(_))
                    if self.has_uploaded.get() && tiering.short_of_space_at.get() < Some(begun) =>
                {
                    self.report(step, &error.into());
                }
                written => return Ok(written?),
            }
            tiering.cx.rt.sleep(tiering.backoff(INTERVALS_BETWEEN_REPEATS_MAX).after(repeats)).await;
            self.state(|_| ())?;
        }
        Ok(write().await?)
    }

    pub(super) async fn read_block(&self, offsets: Range<i64>) -> Result<NewBlock, Failure> {
        let Tiering { cx, replicas, .. } = self.tiering;
        let start = offsets.start;
        let failed = |error: ReadError| {
            replicas.on_read_failed(self.id, &error);
            if error == ReadError::OutOfRange { Failure::Outdated } else { Failure::Log(error) }
        };
        let led = || replicas.led(self.id, Some(self.leader_epoch)).map_err(|_| Failure::Outdated);
        let dir = led()?.dir.clone();
        // A second segment in the backlog shows that the uploads' share of the processor does not keep up with the producers.
        let is_urgent = self.ready().nth(1).is_some() || !dir.has_producers();
        let _turn = if is_urgent { None } else { Some(replicas.remote.upload_turn.acquire(1).await) };
        let begun = cx.rt.now();
        replicas.load_aborts(self.id, start).await.map_err(|_| Failure::Log(ReadError::Offline))?;
        let planned = {
            let replica = &mut *led()?;
            let end = replica.log.end_within_aborts(offsets, limits::ABORTS_PER_READ);
            let aborts = replica
                .log
                .abort_entries(start..if cx.config.injected.upload_without_aborts.is_on() { start } else { end });
            replica.plan_read(start..end, self.remote.block_bytes(), true).map(|read| (read, aborts))
        };
        let (read, aborts) = planned.map_err(failed)?;
        let mut done = read.execute_as(Work::Upload).await.map_err(failed)?;
        led()?.log.apply_read(&done);
        done.ahead.take().filter(|_| is_urgent).into_iter().for_each(|ahead| dir.read_ahead(ahead));
        let step = Step { time: cx.rt.now().since(begun), bytes: done.records.len(), is_urgent };
        dir.pace(Work::Upload, step, |_| Some(f64::INFINITY)).await;
        NewBlock::of(start, &done, &aborts).await.ok_or(Failure::Outdated)
    }
}
