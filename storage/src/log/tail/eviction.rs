//! Which flushed chunks a tail keeps, and what it tells the shard, which limits all tails together.
//!
//! *Invariants*: a chunk stays until the log's own file has all its batches. The partial last block always stays.
//! *Why* a log without readers keeps little: it leaves the memory to other logs, and reuses its buffers while they are
//! still in the processor's cache. Most followers have no readers.

use std::cell::Cell;
use std::collections::VecDeque;

use super::{Chunk, Tail};
use crate::disk::{BLOCK_BYTES, IoBuffer};
use crate::log::Log;

/// The memory of a log's tail. The partial last block does not count.
#[derive(Clone, Copy, Debug, Default)]
pub struct TailUsage {
    /// For batches that the log's own file lacks, even if the journal has them.
    pub pinned_bytes: usize,
    /// For batches that can be read from the file instead.
    pub cached_bytes: usize,
    /// The stamp of the oldest cached chunk, if there is one.
    pub oldest: Option<u64>,
    /// Whether a consumer or a follower has read the log lately.
    pub is_read: bool,
}

/// What a tail knows of its readers.
#[derive(Default)]
pub(super) struct Demand {
    was_ever_read: Cell<bool>,
    /// What has been appended since the last read.
    unread_bytes: Cell<usize>,
    /// See [`Log::take_missed_bytes`].
    missed_bytes: usize,
    high_watermark: Option<i64>,
}

impl Demand {
    pub(super) fn on_appended(&self, bytes: usize) {
        self.unread_bytes.update(|unread| unread + bytes);
    }
    /// Whether the log has grown so much without a read that no reader can be near its end.
    fn has_lapsed(&self, tail_bytes_max: usize) -> bool {
        self.unread_bytes.get() > 2 * tail_bytes_max
    }
}

impl Log {
    /// Gives `stamp` to the chunks that have got batches since the last call. Stamps must not fall.
    pub fn stamp_tail(&mut self, stamp: u64, high_watermark: i64) {
        let changed = self.tail.chunks.iter_mut().rev().take_while(|chunk| chunk.stamp.is_none());
        changed.for_each(|chunk| chunk.stamp = Some(stamp));
        self.tail.demand.high_watermark = Some(high_watermark);
    }
    pub fn tail_usage(&self) -> TailUsage {
        let Tail { chunks, demand, .. } = &self.tail;
        let pinned_bytes = self.tail.bytes_from(self.flushed_end_offset).saturating_sub(BLOCK_BYTES);
        let cached_bytes = self.tail_bytes() - pinned_bytes;
        TailUsage {
            pinned_bytes,
            cached_bytes,
            oldest: chunks.front().filter(|_| cached_bytes > 0).map(|chunk| chunk.stamp.unwrap_or(u64::MAX)),
            is_read: demand.was_ever_read.get() && !demand.has_lapsed(self.config.tail_cache_bytes),
        }
    }
    /// Memory used by the tail in bytes, not counting one block, because the partial last block cannot be freed.
    pub fn tail_bytes(&self) -> usize {
        self.tail.bytes().saturating_sub(BLOCK_BYTES)
    }
    /// Frees the oldest flushed chunks of the tail until it takes at most `bytes_max`. If that is not enough and
    /// everything is flushed, only the partial last block stays.
    pub fn shrink_tail(&mut self, bytes_max: usize) {
        self.tail.evict(self.flushed_end_offset, bytes_max);
        if self.tail.bytes() > bytes_max && self.tail.bytes_from(self.flushed_end_offset) == 0 {
            self.tail.shrink();
        }
    }
    /// Frees the chunk that [`TailUsage::oldest`] stands for.
    pub fn evict_oldest_chunk(&mut self) {
        self.shrink_tail(self.tail.bytes().saturating_sub(1));
    }
    /// About how much was read from the files since the last call, although a tail of full length would have had it.
    pub fn take_missed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.tail.demand.missed_bytes)
    }

    /// A read of up to `bytes_max` begins below the tail.
    pub(in crate::log) fn on_tail_missed(&mut self, offset: i64, bytes_max: usize) {
        let lag_bytes = self.readable_bytes(offset, self.log_end_offset);
        if lag_bytes <= self.config.tail_cache_bytes {
            self.tail.demand.missed_bytes += lag_bytes.min(bytes_max);
        }
    }
    /// Applies the limit of a single log.
    pub(in crate::log) fn limit_tail(&mut self) {
        let usual_bytes = self.config.tail_cache_bytes;
        let demand = &self.tail.demand;
        let bytes_max = match demand.high_watermark {
            _ if demand.has_lapsed(usual_bytes) => usual_bytes / 16,
            // Consumers read just below the high watermark, however far a slow follower holds it back.
            Some(offset) => usual_bytes.max(self.tail.bytes_from(offset) + usual_bytes / 2),
            None => usual_bytes,
        };
        self.tail.evict(self.flushed_end_offset, bytes_max);
    }
}

impl Tail {
    /// A consumer or a follower reads the log, at any offset.
    pub(in crate::log) fn on_read(&self) {
        self.demand.was_ever_read.set(true);
        self.demand.unread_bytes.set(0);
    }
    /// Drops the oldest flushed chunks until the tail takes at most `bytes_max`. The last chunk always stays, because
    /// the next one needs its partial last block.
    pub(super) fn evict(&mut self, flushed_end_offset: i64, bytes_max: usize) {
        while self.chunks.len() > 1 && self.bytes() > bytes_max && self.chunks[0].end_offset <= flushed_end_offset {
            self.chunks.pop_front();
        }
    }
    /// Drops the chunks of the sealed segments below `end_offset`, which a compaction has replaced. They would serve
    /// removed records, and keep the old files open.
    pub(in crate::log) fn forget_below(&mut self, end_offset: i64) {
        self.chunks.drain(..self.chunks_below(end_offset));
    }
    /// Drops everything except the partial last block. The log must be flushed to its end.
    pub(in crate::log) fn shrink(&mut self) {
        let Some(mut last) = self.chunks.pop_back() else { return };
        self.chunks = VecDeque::new();
        let partial_bytes = last.used % BLOCK_BYTES;
        if partial_bytes == 0 {
            return;
        }
        if last.capacity() > BLOCK_BYTES {
            let block = IoBuffer::padded(&last.memory.bytes()[last.used - partial_bytes..last.used]);
            last = Chunk::partial(&last.file, block, last.end_position(), last.end_offset);
        }
        self.chunks.push_back(last);
    }

    /// Memory that the tail takes, in bytes.
    pub(in crate::log) fn bytes(&self) -> usize {
        self.bytes_without(0)
    }
    /// The same as [`Tail::bytes`], but summed up from the chunks.
    #[cfg(test)]
    pub(in crate::log) fn counted_bytes(&self) -> usize {
        self.chunks.iter().map(Chunk::capacity).sum()
    }
    /// The memory of the chunks that have `offset` or later ones.
    fn bytes_from(&self, offset: i64) -> usize {
        self.bytes_without(self.chunks_below(offset))
    }
    fn bytes_without(&self, first_chunks: usize) -> usize {
        let ends = self.chunks.get(first_chunks).zip(self.chunks.back());
        ends.map_or(0, |(first, last)| last.memory_end() - first.memory_before)
    }
}
