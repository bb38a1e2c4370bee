//! Block-aligned memory. Each thread keeps some freed buffers for reuse, so that a flush neither maps nor unmaps pages.
//!
//! *Which core*: any; a buffer never leaves its thread.
//! *Invariants*: a new buffer is zeroed, because its padding is written to disk. The exception is
//! [`IoBuffer::uncleared`], whose callers fill the buffer themselves. A buffer never changes during a write: the write
//! holds a clone of the `Rc<IoBuffer>`, so no other code can borrow the buffer mutably.
//! *Not here*: buffers registered with the ring: they were not faster, and they count three times against the memlock
//! limit.

use super::BLOCK_BYTES;
use super::reactor::{DmaBuffer, ReadResult, allocate_dma_buffer_global};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

/// Maximum size of a buffer kept for reuse. Larger ones are rare, and zeroing them costs more than mapping new memory.
const KEPT_BUFFER_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the buffers that a thread keeps for reuse.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// Block-aligned memory that the disk can write from and read into.
pub struct IoBuffer {
    memory: Memory,
}

enum Memory {
    /// Memory that we allocated, and the size of the allocation, which trimming does not reduce.
    Owned(Rc<DmaBuffer>, usize),
    /// The result of a read; copied before it is changed.
    Read(ReadResult),
}

impl IoBuffer {
    /// A buffer of `bytes` zeros; `bytes` is a multiple of [`BLOCK_BYTES`].
    pub fn zeroed(bytes: usize) -> IoBuffer {
        let (buffer, is_used) = IoBuffer::taken(bytes);
        if is_used { buffer.filled_with(0) } else { buffer }
    }
    /// Copies `bytes`, which must not be empty, and pads the copy with zeros to whole blocks.
    pub(crate) fn padded(bytes: &[u8]) -> IoBuffer {
        let mut buffer = IoBuffer::uncleared(bytes.len().next_multiple_of(BLOCK_BYTES));
        let (used, padding) = buffer.split_at_mut(bytes.len());
        used.copy_from_slice(bytes);
        padding.fill(0);
        buffer
    }
    /// A buffer of `bytes` with arbitrary contents, such as data of earlier writes. The caller must fill or clear every
    /// byte that it passes on.
    pub(crate) fn uncleared(bytes: usize) -> IoBuffer {
        let (buffer, _) = IoBuffer::taken(bytes);
        // Makes unfilled bytes visible in tests, where most memory is new and would be zeros.
        if cfg!(debug_assertions) { buffer.filled_with(0xa5) } else { buffer }
    }
    /// Reuses or allocates a buffer. The flag is true for a reused buffer, which still has its old contents, and false
    /// for a new, zeroed one.
    fn taken(bytes: usize) -> (IoBuffer, bool) {
        assert!(bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES), "a buffer of {bytes} bytes");
        if let Some((rc, capacity)) = KEPT.with_borrow_mut(|kept| kept.take(bytes)) {
            return (IoBuffer { memory: Memory::Owned(rc, capacity) }, true);
        }
        let rc = Rc::new(allocate_dma_buffer_global(bytes));
        (IoBuffer { memory: Memory::Owned(rc, bytes) }.filled_with(0), false)
    }
    fn filled_with(mut self, byte: u8) -> IoBuffer {
        self.fill(byte);
        self
    }
    /// Shortens the buffer to its first `bytes`, for good; `bytes` is a multiple of [`BLOCK_BYTES`].
    pub fn trim(&mut self, bytes: usize) {
        assert!(bytes.is_multiple_of(BLOCK_BYTES) && bytes <= self.len(), "{} bytes trimmed to {bytes}", self.len());
        self.cut(bytes);
    }
    /// Shortens the buffer to its first `bytes`, which may be any number: a read may end within a block.
    pub(super) fn cut(&mut self, bytes: usize) {
        match &mut self.memory {
            Memory::Owned(rc, _) => exclusive(rc).trim_to_size(bytes),
            Memory::Read(result) => {
                *result = ReadResult::slice(result, 0, bytes).expect("bytes is within the result");
            }
        }
    }
    /// Size of the allocation. Trimming shortens the buffer but frees no memory.
    #[cfg(test)]
    pub(crate) fn allocated_bytes(&self) -> usize {
        match &self.memory {
            Memory::Owned(_, capacity) => *capacity,
            Memory::Read(result) => result.len(),
        }
    }
    /// A buffer with the result of a read.
    pub(super) fn from_read(result: ReadResult) -> IoBuffer {
        IoBuffer { memory: Memory::Read(result) }
    }
    /// Returns a shared reference to the memory, for a write to hold. The result of a read is copied first.
    pub(super) fn shared(&self) -> Rc<DmaBuffer> {
        match &self.memory {
            Memory::Owned(rc, _) => Rc::clone(rc),
            Memory::Read(result) => match copied(result).memory {
                Memory::Owned(ref rc, _) => Rc::clone(rc),
                Memory::Read(_) => unreachable!("a copy is owned"),
            },
        }
    }
}

/// Copies `bytes` (not empty) to new memory, which is padded with zeros to whole blocks and trimmed to the length of
/// `bytes`.
fn copied(bytes: &[u8]) -> IoBuffer {
    let mut copy = IoBuffer::padded(bytes);
    copy.cut(bytes.len());
    copy
}

fn exclusive(rc: &mut Rc<DmaBuffer>) -> &mut DmaBuffer {
    Rc::get_mut(rc).expect("memory in flight is held by the write's Rc<IoBuffer>, which nobody else has mutably")
}

impl Deref for IoBuffer {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match &self.memory {
            Memory::Owned(rc, _) => rc.as_bytes(),
            Memory::Read(result) => result,
        }
    }
}

impl DerefMut for IoBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        if let Memory::Read(result) = &self.memory {
            if result.is_empty() {
                return &mut [];
            }
            *self = copied(result);
        }
        match &mut self.memory {
            Memory::Owned(rc, _) => exclusive(rc).as_bytes_mut(),
            Memory::Read(_) => unreachable!("it was just copied"),
        }
    }
}

impl Drop for IoBuffer {
    fn drop(&mut self) {
        if let Memory::Owned(rc, capacity) = &self.memory
            && Rc::strong_count(rc) == 1
        {
            // If the thread is exiting, its buffer pool may already be destroyed; the memory is then simply freed.
            let _ = KEPT.try_with(|kept| kept.borrow_mut().put(Rc::clone(rc), *capacity));
        }
    }
}

thread_local!(static KEPT: RefCell<Kept> = RefCell::new(Kept::default()));

/// Memory for reuse, grouped by its (trimmed) size in blocks.
#[derive(Default)]
struct Kept {
    by_blocks: Vec<Vec<(Rc<DmaBuffer>, usize)>>,
    bytes: usize,
}

impl Kept {
    fn take(&mut self, bytes: usize) -> Option<(Rc<DmaBuffer>, usize)> {
        let (rc, capacity) = self.by_blocks.get_mut(bytes / BLOCK_BYTES)?.pop()?;
        self.bytes -= capacity;
        Some((rc, capacity))
    }
    fn put(&mut self, rc: Rc<DmaBuffer>, capacity: usize) {
        let bytes = rc.len();
        // The trimmed-off part is unusable until the buffer is freed, so do not keep a buffer that was trimmed by more
        // than half.
        let worth_it = bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES) && capacity <= bytes * 2;
        if !worth_it || capacity > KEPT_BUFFER_BYTES_MAX || self.bytes + capacity > KEPT_BYTES_MAX {
            return;
        }
        self.by_blocks.resize_with(KEPT_BUFFER_BYTES_MAX / BLOCK_BYTES + 1, Vec::new);
        self.by_blocks[bytes / BLOCK_BYTES].push((rc, capacity));
        self.bytes += capacity;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_used_buffer_comes_back_as_zeros() {
        let mut buffer = IoBuffer::zeroed(2 * BLOCK_BYTES);
        buffer.fill(7);
        let memory = buffer.as_ptr();
        drop(buffer);
        let again = IoBuffer::zeroed(2 * BLOCK_BYTES);
        assert_eq!(again.as_ptr(), memory, "the memory was kept");
        assert!(again.iter().all(|&byte| byte == 0));
    }

    #[test]
    fn a_trimmed_buffer_is_reused_unless_most_of_it_was_trimmed() {
        let mut buffer = IoBuffer::zeroed(4 * BLOCK_BYTES);
        buffer.trim(3 * BLOCK_BYTES);
        assert_eq!(buffer.len(), 3 * BLOCK_BYTES);
        drop(buffer);
        let mut wasteful = IoBuffer::zeroed(64 * BLOCK_BYTES);
        wasteful.trim(BLOCK_BYTES);
        drop(wasteful);
        KEPT.with_borrow(|kept| assert_eq!(kept.bytes, 4 * BLOCK_BYTES));
    }

    #[test]
    fn a_thread_keeps_a_bounded_amount_of_buffer_memory() {
        let all: Vec<_> = (0..20).map(|_| IoBuffer::zeroed(1 << 20)).collect();
        drop(all);
        KEPT.with_borrow(|kept| assert!(kept.bytes <= KEPT_BYTES_MAX && kept.bytes > 0));
    }
}
