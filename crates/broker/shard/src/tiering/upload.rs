//! Copies closed segments to the store.
//!
//! *Invariants*: every batch is checked as for a consumer. The log's files are held only during a read, never while the
//! store is awaited.

use std::ops::Range;

use futures_util::stream::{self, TryStreamExt};
use storage::log::{ClosedSegment, NewBlock, ReadError};
use tier::{Entry, Kind, List, Part, Writer};

use super::job::{Failure, Job};
use crate::log_dir::{Class, Step};

const BLOCKS_PER_PART: usize = 8;
const PARTS_AT_ONCE: usize = 4;
/// Small segments share a manifest and a commit, up to this number and size.
const STEP_SEGMENTS_MAX: usize = 16;
const STEP_BYTES: u64 = 256 << 20;

impl Job<'_> {
    pub(super) async fn upload(&self) -> Result<(), Failure> {
        if self.tier.number == 0 {
            // Commit an empty tier first. It makes the replicas announce themselves in the store.
            return self.commit(|tier, _| Some(tier.clone())).await;
        }
        if self.tier.stored.is_none() {
            self.tiering.await_presence(self.id, !self.has_tier_failed).await?;
        }
        let (mut manifest, writer, mut bytes) = (self.folder()?.manifest_of(&self.tier).await?, self.writer(), 0);
        for segment in self.backlog().take(STEP_SEGMENTS_MAX) {
            match self.upload_segment(writer, segment, &manifest).await {
                Ok(entry) => manifest.entries.push(entry),
                Err(failure) if bytes == 0 => return Err(failure),
                // Commit what is uploaded. The next step reports the failure.
                Err(_) => break,
            }
            if self.tiering.cx.config.injected.evict_before_commit {
                let (replicas, end_offset) = (&self.tiering.replicas, segment.offsets.end);
                replicas.update(|table, effects| table.get_mut(self.id).map(|it| it.trim(end_offset, effects)));
            }
            bytes += segment.bytes;
            if bytes >= STEP_BYTES {
                break;
            }
        }
        self.publish(writer, manifest).await
    }

    /// Uploads the part of a segment that the store lacks. Replicas roll at different offsets, so an earlier leader may
    /// have uploaded its beginning.
    async fn upload_segment(&self, writer: Writer, segment: &ClosedSegment, manifest: &List) -> Result<Entry, Failure> {
        let (cx, remote, folder) = (&self.tiering.cx, &self.tiering.replicas.remote, &self.folder()?);
        let start_offset = segment.offsets.start.max(self.tier.end_offset).max(self.log_start_offset);
        let (end_offset, block_bytes) = (segment.offsets.end, remote.block_bytes());
        let (name, preceding) = (writer.name(Kind::Upload, end_offset), folder.preceding(manifest).await?);
        let part_bytes = (BLOCKS_PER_PART * block_bytes).min(remote.upload_memory.total() / 2);
        let parts = stream::try_unfold((0, start_offset), |(number, mut offset)| async move {
            if offset >= end_offset {
                return Ok(None);
            }
            let (mut part, mut memory) = (Part::new(number), remote.upload_memory.acquire(part_bytes).await);
            while offset < end_offset && part.bytes() + block_bytes <= part_bytes {
                let block = self.read_block(offset..end_offset, block_bytes).await?;
                offset = block.offsets.end;
                part.push(block, segment.newest_ms);
            }
            memory.resize(part.bytes());
            Ok::<_, Failure>(Some(((part, memory), (number + 1, offset))))
        });
        let written = parts.map_ok(|(part, memory)| async move {
            remote.upload_rate.admit(cx, part.bytes()).await;
            let entries = folder.write_part(name, part).await?;
            self.has_uploaded.set(true);
            self.metrics.tier.uploaded.add(memory.bytes() as u64);
            Ok(entries)
        });
        let entries = written.try_buffered(PARTS_AT_ONCE).try_concat().await?;
        Ok(folder.write_list(name, &List { entries, preceding, ..List::default() }).await?)
    }

    async fn read_block(&self, offsets: Range<i64>, bytes_max: usize) -> Result<NewBlock, Failure> {
        let (cx, replicas, start) = (&self.tiering.cx, &self.tiering.replicas, offsets.start);
        let failed = |error: ReadError| {
            replicas.on_read_failed(self.id, &error);
            if error == ReadError::OutOfRange { Failure::Outdated } else { Failure::Log(error) }
        };
        let led = || replicas.led(self.id, Some(self.leader_epoch)).map_err(|_| Failure::Outdated);
        let dir = led()?.dir.clone();
        // A second segment in the backlog shows that the pacer's share does not keep up with the producers.
        let is_urgent = self.backlog().nth(1).is_some() || !dir.has_producers();
        let _turn = if is_urgent { None } else { Some(replicas.remote.upload_turn.acquire(1).await) };
        let begun = cx.rt.now();
        replicas.load_aborts(self.id, start).await.map_err(|_| Failure::Log(ReadError::Offline))?;
        let planned = {
            let replica = &mut *led()?;
            let end = replica.log.end_within_aborts(offsets, limits::ABORTS_PER_READ);
            let aborts =
                replica.log.abort_entries(start..if cx.config.injected.upload_without_aborts { start } else { end });
            replica.plan_read(start..end, bytes_max, true).map(|read| (read, aborts))
        };
        let (read, aborts) = planned.map_err(failed)?;
        let mut done = read.execute_paced().await.map_err(failed)?;
        led()?.log.apply_read(&done);
        done.ahead.take().filter(|_| is_urgent).into_iter().for_each(|ahead| dir.read_ahead(ahead, false));
        let step = Step { time: cx.rt.now().since(begun), bytes: done.records.len(), is_urgent };
        dir.pace(Class::Upload, step, |_| Some(f64::INFINITY)).await;
        NewBlock::of(start, &done, &aborts).await.ok_or(Failure::Outdated)
    }
}
