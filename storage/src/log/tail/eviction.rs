//! Decides which flushed chunks a log's tail keeps in memory. Also reports the tail's memory to the shard, which limits
//! the tails of all its logs together.
//!
//! *Invariants*: a chunk stays until the log's own file has all its batches. The partial last block always stays.
//! *Why* a log without readers keeps little: it leaves the memory to other logs, and reuses its buffers while they are
//! still in the processor's cache. Most followers have no readers.

use std::cell::Cell;
use std::collections::VecDeque;

use super::{Chunk, Tail};
use crate::disk::{BLOCK_BYTES, IoBuffer};
use crate::log::Log;

/// The memory that a log's tail, its newest batches in memory, takes. The last disk block does not count: while it is
/// partly filled, it must stay.
#[derive(Clone, Copy, Debug, Default)]
pub struct TailUsage {
    /// Memory that cannot be freed, because the log's own file lacks its batches. The journal may have them.
    pub pinned_bytes: usize,
    /// Memory that can be freed, because its batches can be read from the log's file instead.
    pub cached_bytes: usize,
    /// The stamp ([`Log::stamp_tail`]) of the oldest chunk that can be freed, if there is one.
    pub oldest_evictable_stamp: Option<u64>,
    pub has_recent_readers: bool,
}

/// How consumers and followers read a log. It decides how many flushed chunks the log's tail keeps.
#[derive(Default)]
pub(super) struct ReaderActivity {
    was_ever_read: Cell<bool>,
    bytes_since_last_read: Cell<usize>,
    /// The bytes that readers had to get from disk, because the tail was smaller than configured.
    /// [`Log::take_missed_bytes`] resets the count.
    cache_miss_bytes: usize,
    high_watermark: Option<i64>,
}

impl ReaderActivity {
    pub(super) fn on_appended(&self, bytes: usize) {
        self.bytes_since_last_read.update(|unread| unread + bytes);
    }
    /// Whether the log has grown so much without a read that no reader can be near its end.
    fn are_readers_far_behind(&self, tail_bytes_max: usize) -> bool {
        self.bytes_since_last_read.get() > 2 * tail_bytes_max
    }
}

impl Log {
    /// Marks the tail's chunks that have got batches since the last call with `stamp`, which must never decrease. The
    /// shard compares the stamps of all logs to evict the oldest chunks first. Also tells the tail the high watermark.
    pub fn stamp_tail(&mut self, stamp: u64, high_watermark: i64) {
        let changed = self.tail.chunks.iter_mut().rev().take_while(|chunk| chunk.last_append_stamp.is_none());
        changed.for_each(|chunk| chunk.last_append_stamp = Some(stamp));
        self.tail.readers.high_watermark = Some(high_watermark);
    }
    pub fn tail_usage(&self) -> TailUsage {
        let Tail { chunks, readers, .. } = &self.tail;
        let pinned_bytes = self.tail.bytes_from(self.flush.files_end_offset()).saturating_sub(BLOCK_BYTES);
        let cached_bytes = self.tail_bytes() - pinned_bytes;
        TailUsage {
            pinned_bytes,
            cached_bytes,
            oldest_evictable_stamp: chunks
                .front()
                .filter(|_| cached_bytes > 0)
                .map(|chunk| chunk.last_append_stamp.unwrap_or(u64::MAX)),
            has_recent_readers: readers.was_ever_read.get()
                && !readers.are_readers_far_behind(self.config.tail_cache_bytes),
        }
    }
    /// Memory used by the tail in bytes, not counting one block, because the partial last block cannot be freed.
    pub fn tail_bytes(&self) -> usize {
        self.tail.bytes().saturating_sub(BLOCK_BYTES)
    }
    /// Frees the oldest flushed chunks of the tail until it takes at most `bytes_max`. If that is not enough and
    /// everything is flushed, only the partial last block stays.
    pub fn shrink_tail(&mut self, bytes_max: usize) {
        self.tail.evict(self.flush.files_end_offset(), bytes_max);
        if self.tail.bytes() > bytes_max && self.tail.bytes_from(self.flush.files_end_offset()) == 0 {
            self.tail.shrink_to_last_block();
        }
    }
    /// Frees the oldest flushed chunk of the tail, whose stamp is [`TailUsage::oldest_evictable_stamp`].
    pub fn evict_oldest_chunk(&mut self) {
        self.shrink_tail(self.tail.bytes().saturating_sub(1));
    }
    /// Returns about how many bytes were read from the files since the last call, although the tail would have had them
    /// at its configured size.
    pub fn take_missed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.tail.readers.cache_miss_bytes)
    }

    /// Counts a read of up to `bytes_max` that goes to the files, because the tail no longer has `offset`.
    pub(in crate::log) fn on_tail_missed(&mut self, offset: i64, bytes_max: usize) {
        let lag_bytes = self.readable_bytes(offset, self.log_end_offset);
        if lag_bytes <= self.config.tail_cache_bytes {
            self.tail.readers.cache_miss_bytes += lag_bytes.min(bytes_max);
        }
    }
    /// Evicts flushed chunks until the tail is within this log's own limit, which depends on how the log is read.
    pub(in crate::log) fn limit_tail(&mut self) {
        let usual_bytes = self.config.tail_cache_bytes;
        let readers = &self.tail.readers;
        let bytes_max = match readers.high_watermark {
            _ if readers.are_readers_far_behind(usual_bytes) => usual_bytes / 16,
            // Consumers read just below the high watermark. So the tail keeps everything from a little below the high
            // watermark to the log's end, even if a slow follower makes that more than the usual size.
            Some(offset) => usual_bytes.max(self.tail.bytes_from(offset) + usual_bytes / 2),
            None => usual_bytes,
        };
        self.tail.evict(self.flush.files_end_offset(), bytes_max);
    }
}

impl Tail {
    /// Records that a consumer or a follower has read the log, at any offset.
    pub(in crate::log) fn on_read(&self) {
        self.readers.was_ever_read.set(true);
        self.readers.bytes_since_last_read.set(0);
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
        self.chunks.drain(..self.chunk_count_below(end_offset));
    }
    /// Drops everything except the partial last block. The log must be flushed to its end.
    pub(in crate::log) fn shrink_to_last_block(&mut self) {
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
        self.bytes_after_chunks(0)
    }
    /// The same as [`Tail::bytes`], but summed up from the chunks.
    #[cfg(test)]
    pub(in crate::log) fn recounted_bytes(&self) -> usize {
        self.chunks.iter().map(Chunk::capacity).sum()
    }
    /// The memory of the chunks that hold `offset` or later offsets.
    fn bytes_from(&self, offset: i64) -> usize {
        self.bytes_after_chunks(self.chunk_count_below(offset))
    }
    fn bytes_after_chunks(&self, skipped_chunks: usize) -> usize {
        let ends = self.chunks.get(skipped_chunks).zip(self.chunks.back());
        ends.map_or(0, |(first, last)| last.cumulative_bytes() - first.earlier_chunks_bytes)
    }
}
