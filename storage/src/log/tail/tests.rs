//! What a tail keeps, writes and shares.

use super::*;
use crate::data_dir::home::Home;
use crate::disk::{Disk, SimDisk, SimDiskOptions};
use crate::log::file::FileState;
use crate::log::tests::rig::batch;
use std::path::Path;

/// A tail, its segment, and where it ends.
struct Rig {
    tail: Tail,
    file: Rc<SegmentFile>,
    end_position: u64,
    end_offset: i64,
}

impl Rig {
    fn new() -> Rig {
        let disk = Disk::Sim(SimDisk::new(1, SimDiskOptions::default()));
        let file = SegmentFile::new(&disk, &Rc::new(Home::at(Path::new("/log"))), 1, 0, FileState::Missing);
        Rig { tail: Tail::new(None), file, end_position: 0, end_offset: 0 }
    }
    fn push(&mut self, bytes: usize) {
        let mut bytes = batch(1, bytes, 5, 7);
        let header = BatchHeader::parse(&bytes).expect("valid");
        let header = BatchHeader { base_offset: self.end_offset, ..header };
        records::batch::assign(&mut bytes, self.end_offset, header.leader_epoch);
        self.tail.push(&self.file, self.end_position, &header, &bytes).expect("it is intact");
        self.end_position += bytes.len() as u64;
        self.end_offset += 1;
        assert_eq!(self.tail.bytes(), self.tail.recounted_bytes());
    }
    /// Writes everything; returns the sizes of the writes.
    fn flush(&mut self) -> Vec<usize> {
        let mut flushed = self.tail.start_offset(0);
        let mut writes = Vec::new();
        while let Some((_, blocks, chunk)) = self.tail.next_to_flush(flushed, usize::MAX) {
            writes.push(blocks.bytes());
            flushed = chunk.end_offset;
        }
        assert_eq!(self.tail.bytes(), self.tail.recounted_bytes());
        writes
    }
}

#[test]
fn eviction_keeps_most_of_the_allowed_bytes_in_the_tail() {
    let mut rig = Rig::new();
    for _ in 0..5 {
        for _ in 0..50 {
            rig.push(100_001);
        }
        rig.flush();
    }
    rig.tail.evict(rig.end_offset, 4 << 20);
    assert!(rig.tail.bytes() > 2 << 20, "what may stay does: {}", rig.tail.bytes());
}

#[test]
fn readers_of_the_same_batches_share_them_within_their_own_limits() {
    let mut rig = Rig::new();
    (0..3).for_each(|_| rig.push(100_000));
    let mut read = |offsets, bytes_max, at_least_one| {
        let (batches, next_offset) = rig.tail.share(offsets, bytes_max, at_least_one);
        (Vec::from_iter(batches.pieces().iter().map(|piece| piece.as_ptr())), next_offset)
    };
    let (all, end_offset) = read(0..3, 1 << 20, true);
    assert_eq!((all.len(), end_offset), (3, 3));
    assert_eq!(read(0..1, 1 << 20, false), (all[..1].to_vec(), 1));
    assert_eq!(read(0..3, 10, true), (all[..1].to_vec(), 1));
    assert_eq!(read(0..1, 10, false), (Vec::new(), 0));
    assert_eq!(read(0..3, 250_000, true), (all[..2].to_vec(), 2));
    let (_, written, _) = rig.tail.next_to_flush(0, usize::MAX).expect("it is not flushed");
    assert!(written.pieces().iter().zip(all).all(|(piece, read)| piece.as_ptr_range().contains(&read)));
}

#[test]
fn a_write_joins_chunks_up_to_the_size_that_recovery_allows() {
    let mut rig = Rig::new();
    (0..100).for_each(|number| rig.push(100 + 997 * number));
    let stored = rig.tail.read(0, 100, usize::MAX, false).0.concat();
    let (mut file, mut flushed, mut writes) = (Vec::new(), 0, 0);
    while let Some((position, blocks, last)) = rig.tail.next_to_flush(flushed, usize::MAX) {
        assert!(blocks.bytes() <= FLUSH_BYTES_MAX);
        file.splice(position as usize.., blocks.pieces().concat());
        (flushed, writes) = (last.end_offset, writes + 1);
    }
    assert!(file.starts_with(&stored));
    assert_eq!(writes, 3);
}

/// Without the padding, recovery could mistake stale bytes after the tail for the next batch.
#[test]
fn a_write_is_padded_with_zeros_in_reused_memory() {
    let mut rig = Rig::new();
    for bytes in [300, 5000, 100, 9000, 200_000, 700, 4096] {
        rig.push(bytes);
        let (position, blocks, _) = rig.tail.next_to_flush(rig.end_offset - 1, usize::MAX).expect("it is not flushed");
        let (memory, used) = (blocks.pieces().concat(), (rig.end_position - position) as usize);
        assert_eq!(memory.len(), used.next_multiple_of(BLOCK_BYTES));
        assert!(memory[used..].iter().all(|&byte| byte == 0), "after {bytes} bytes");
    }
}

#[test]
fn a_small_write_after_a_large_one_keeps_no_large_memory() {
    let mut rig = Rig::new();
    for _ in 0..20 {
        rig.push(100_000);
    }
    rig.flush();
    rig.push(300);
    let (_, blocks, chunk) = rig.tail.next_to_flush(rig.end_offset - 1, usize::MAX).expect("it is not flushed");
    assert_eq!(blocks.bytes(), BLOCK_BYTES);
    assert!(chunk.capacity() <= 2 * BLOCK_BYTES);
}

#[test]
fn only_a_log_that_is_read_keeps_a_long_tail() {
    let mut rig = crate::log::tests::rig::Rig::new(
        1,
        crate::log::LogConfig { tail_cache_bytes: 512 << 10, ..Default::default() },
    );
    let mut kept = |is_read| {
        for _ in 0..50 {
            rig.append(&batch(1, 28_000, 5, 7)).expect("it is stored");
            rig.flush();
            if is_read {
                rig.read(0, 1, 1).expect("it can be read");
            }
        }
        rig.log().tail.bytes() >> 10
    };
    assert_eq!([kept(false), kept(true)], [32, 512]);
}

#[test]
fn a_tail_reaches_below_a_high_watermark_that_lags() {
    let config = crate::log::LogConfig { tail_cache_bytes: 128 << 10, ..Default::default() };
    let mut rig = crate::log::tests::rig::Rig::new(1, config);
    for offset in 0..30 {
        rig.append(&batch(1, 28_000, 5, 7)).expect("it is stored");
        // One follower keeps up, and the other stalls.
        rig.log().read_memory(offset, offset + 1, 1);
        rig.flush();
        rig.log().stamp_tail(0, offset.min(10));
    }
    assert_eq!([5, 9].map(|offset| rig.log().holds_in_memory(offset)), [false, true]);
}

#[test]
fn a_batch_that_is_larger_than_a_write_is_written_alone() {
    let mut rig = Rig::new();
    [BLOCK_BYTES, 660 * BLOCK_BYTES, BLOCK_BYTES].into_iter().for_each(|bytes| rig.push(bytes));
    assert_eq!(rig.flush(), [BLOCK_BYTES, 660 * BLOCK_BYTES, BLOCK_BYTES]);
}
