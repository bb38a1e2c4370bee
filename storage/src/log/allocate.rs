//! How much space a segment's file has allocated beyond its last write.
//!
//! *Not here*: the allocation itself, which is part of a write (flush).
//! *Why* allocate: a write that extends its file is slower, and the journal may only take batches whose place in the
//! segment is certain, also on a full disk.
//! *Why* the amount follows the size of the writes and of the file: a quiet or new partition takes almost no space, and
//! a busy one seldom allocates.
//! *Why* no zeros, although a flush of overwritten blocks needs no commit of the file system's journal: the device would
//! get every byte twice, and other flushes would wait for the zeros. Small writes use the shard's journal instead.
//! A busy log gets such blocks for free, from its deleted segments (`reuse`).

use std::ops::Range;

use crate::disk::BLOCK_BYTES;

/// Space is allocated for this many more writes of the same size, but at most twice what the file holds, once less than
/// half of that is left.
const WRITES_AHEAD: u64 = 16;
const AHEAD_BYTES_MIN: u64 = 128 << 10;
/// Recovery reads what is allocated.
const AHEAD_BYTES_MAX: u64 = 8 << 20;

/// What to allocate before `write`, in a file that is allocated up to `allocated_end`.
pub(super) fn due(write: Range<u64>, allocated_end: u64, segment_bytes: u64) -> Option<Range<u64>> {
    let ahead =
        ((write.end - write.start) * WRITES_AHEAD).min(write.start + write.end).clamp(AHEAD_BYTES_MIN, AHEAD_BYTES_MAX);
    let end = (write.end + ahead).min(segment_bytes.next_multiple_of(BLOCK_BYTES as u64));
    (allocated_end < write.end + ahead / 2 && allocated_end < end).then_some(allocated_end..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1 << 10;

    #[test]
    fn the_space_ahead_follows_the_size_of_writes_and_ends_with_the_segment() {
        assert_eq!(due(0..4 * KIB, 0, 1 << 30), Some(0..132 * KIB));
        assert_eq!(due(60 * KIB..64 * KIB, 132 * KIB, 1 << 30), None);
        assert_eq!(due(1000 * KIB..1064 * KIB, 1100 * KIB, 1 << 30), Some(1100 * KIB..2088 * KIB));
        assert_eq!(due(0..600 * KIB, 0, 1 << 30), Some(0..1200 * KIB), "one large write says little");
        assert_eq!(due(9000 * KIB..11_000 * KIB, 0, 1 << 30), Some(0..19_192 * KIB));
        assert_eq!(due(0..4 * KIB, 0, 10_000), Some(0..12 * KIB));
        assert_eq!(due(8 * KIB..12 * KIB, 12 * KIB, 10_000), None);
    }
}
