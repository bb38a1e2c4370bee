//! Block-aligned memory. Each thread keeps some freed buffers for reuse, so that a flush neither maps nor unmaps pages.
//!
//! *Which core*: any. The thread that drops a buffer keeps it.
//! *Invariants*: a new buffer is zeroed, because its padding is written to disk. The exception is
//! [`IoBuffer::uncleared`], whose callers fill the buffer themselves. A buffer never changes during a write: a write
//! takes only frozen buffers.
//! *Not here*: buffers registered with the ring. On huge pages, pinning takes about 0.5 % of the CPU time, which is not
//! worth locked memory.

use super::BLOCK_BYTES;
use bytes::Bytes;
use reactor::{AlignedMemory, HugePart};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

/// Maximum size of a buffer kept for reuse. Larger ones are rare, and zeroing them costs more than mapping new memory.
const KEPT_BUFFER_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the buffers that a thread keeps for reuse.
pub const KEPT_BYTES_MAX: usize = 16 << 20;

/// Lowers the total size of the buffers that this thread keeps for reuse.
pub fn keep_buffers_up_to(bytes_max: usize) {
    KEPT.set(Kept::new(bytes_max.min(KEPT_BYTES_MAX)));
}

/// Block-aligned memory that the disk can write from and read into.
pub struct IoBuffer {
    memory: Memory,
    /// The length, which trimming makes less than that of `memory`.
    bytes: usize,
}

enum Memory {
    Heap(AlignedMemory),
    Huge(HugePart),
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
        IoBuffer::taken(bytes).0.soiled()
    }
    /// As [`IoBuffer::uncleared`], but on a huge page if possible. Not for caches, which would keep the pool full.
    pub(crate) fn for_new_records(bytes: usize) -> IoBuffer {
        match HugePart::take(bytes) {
            Some(part) => IoBuffer { memory: Memory::Huge(part), bytes }.soiled(),
            None => IoBuffer::uncleared(bytes),
        }
    }
    /// Makes unfilled bytes visible in tests, where most memory is new and would be zeros.
    fn soiled(self) -> IoBuffer {
        if cfg!(debug_assertions) { self.filled_with(0xa5) } else { self }
    }
    /// Reuses or allocates a buffer. The flag is true for a reused buffer, which still has its old contents, and false
    /// for a new, zeroed one.
    fn taken(bytes: usize) -> (IoBuffer, bool) {
        assert!(bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES), "a buffer of {bytes} bytes");
        if let Some(memory) = KEPT.with_borrow_mut(|kept| kept.take(bytes)) {
            return (IoBuffer { memory: Memory::Heap(memory), bytes }, true);
        }
        (IoBuffer { memory: Memory::Heap(AlignedMemory::zeroed(bytes)), bytes }, false)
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
        self.bytes = self.bytes.min(bytes);
    }
    /// Makes the buffer immutable, so that writes and readers on any core can share slices of it.
    pub(crate) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for IoBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Deref for IoBuffer {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match &self.memory {
            Memory::Heap(memory) => &memory[..self.bytes],
            Memory::Huge(part) => &part[..self.bytes],
        }
    }
}

impl DerefMut for IoBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Memory::Heap(memory) => &mut memory[..self.bytes],
            Memory::Huge(part) => &mut part[..self.bytes],
        }
    }
}

impl Drop for IoBuffer {
    fn drop(&mut self) {
        if let Memory::Heap(memory) = &mut self.memory {
            // If the thread is exiting, its buffer pool may already be destroyed; the memory is then simply freed.
            let _ = KEPT.try_with(|kept| kept.borrow_mut().put(std::mem::take(memory)));
        }
    }
}

thread_local!(static KEPT: RefCell<Kept> = RefCell::new(Kept::new(KEPT_BYTES_MAX)));

/// Memory for reuse, grouped by its size in blocks.
struct Kept {
    by_blocks: Vec<Vec<AlignedMemory>>,
    bytes: usize,
    bytes_max: usize,
    /// The size that gives up a buffer next when the pool is full. All sizes take turns, so that the buffers of an
    /// earlier load do not stay for ever.
    next_to_free: usize,
}

impl Kept {
    fn new(bytes_max: usize) -> Kept {
        Kept { by_blocks: Vec::new(), bytes: 0, bytes_max, next_to_free: 0 }
    }
    fn take(&mut self, bytes: usize) -> Option<AlignedMemory> {
        let memory = self.by_blocks.get_mut(bytes / BLOCK_BYTES)?.pop()?;
        self.bytes -= bytes;
        Some(memory)
    }
    fn put(&mut self, memory: AlignedMemory) {
        if memory.len() > KEPT_BUFFER_BYTES_MAX.min(self.bytes_max) {
            return;
        }
        let blocks = memory.len() / BLOCK_BYTES;
        self.by_blocks.resize_with(self.by_blocks.len().max(blocks + 1), Vec::new);
        while self.bytes + memory.len() > self.bytes_max {
            self.next_to_free = (self.next_to_free + 1) % self.by_blocks.len();
            self.take(self.next_to_free * BLOCK_BYTES);
        }
        self.bytes += memory.len();
        self.by_blocks[blocks].push(memory);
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
    fn a_trimmed_buffer_is_reused_at_its_full_size_even_if_other_sizes_fill_the_pool() {
        drop(Vec::from_iter((0..20).map(|_| IoBuffer::zeroed(1 << 20))));
        let mut buffer = IoBuffer::zeroed(4 * BLOCK_BYTES);
        buffer.trim(3 * BLOCK_BYTES);
        assert_eq!(buffer.len(), 3 * BLOCK_BYTES);
        drop(buffer);
        let (again, is_used) = IoBuffer::taken(4 * BLOCK_BYTES);
        assert_eq!((again.len(), is_used), (4 * BLOCK_BYTES, true));
    }

    #[test]
    fn a_thread_keeps_a_bounded_amount_of_buffer_memory() {
        let all: Vec<_> = (0..20).map(|_| IoBuffer::zeroed(1 << 20)).collect();
        drop(all);
        KEPT.with_borrow(|kept| assert!(kept.bytes <= KEPT_BYTES_MAX && kept.bytes > 0));
        keep_buffers_up_to(3 << 20);
        drop([1, 1, 1, 1, 4].map(|mib| IoBuffer::zeroed(mib << 20)));
        KEPT.with_borrow(|kept| assert_eq!(kept.bytes, 3 << 20));
    }
}
