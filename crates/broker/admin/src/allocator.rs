//! Returns freed memory to the system.
//!
//! *Why*: mimalloc does that a second after the memory was freed, but only when a thread then frees more. So a broker
//! that has become quiet would keep its peak. *Why* on the admin thread: the system calls would stall a shard.

/// Returns the pages that any thread has freed, and that none has used again for a second.
pub(super) fn return_freed_memory() {
    mimalloc::collect(false);
}

#[cfg(test)]
#[expect(unsafe_code, reason = "asks the kernel about a freed block")]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};
    use std::time::{Duration, Instant};

    use mimalloc::MiMalloc;

    #[test]
    fn freed_memory_leaves_a_quiet_process() {
        let layout = Layout::from_size_align(16 << 20, 64 << 10).unwrap();
        // SAFETY: the block is written within its size, and not used after it is freed.
        let middle = unsafe {
            let block = MiMalloc.alloc(layout);
            block.write_bytes(1, layout.size());
            MiMalloc.dealloc(block, layout);
            block.wrapping_add(layout.size() / 2)
        };
        let (begun, mut state) = (Instant::now(), 0);
        // SAFETY: the kernel writes one byte, for one page, and does not read that page.
        while unsafe { libc::mincore(middle.cast(), 1, &raw mut state) } == 0 && state & 1 == 1 {
            assert!(begun.elapsed() < Duration::from_secs(60), "the page is still resident");
            super::return_freed_memory();
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
