//! Counts the broker's allocations, copied bytes and system calls, by replacing the allocator and some functions of the
//! C library. The tests' own threads are not counted.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ffi::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Shorter copies are mostly moves of structs, which depend on the optimiser.
const COPY_BYTES_MIN: usize = 8 << 10;

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);
static COPIED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The calls on sockets, rings and futexes. A request needs no others.
static SYSTEM_CALLS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_EXEMPT: Cell<bool> = const { Cell::new(false) };
    static OWN_COPIED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The bytes that this thread has copied so far, also if it is exempt.
pub(crate) fn copied_by_this_thread() -> usize {
    OWN_COPIED_BYTES.get()
}

pub(crate) fn exempt_this_thread() {
    IS_EXEMPT.set(true);
}

/// The allocations, copied bytes and system calls of other threads while this one does `work`.
pub(crate) fn during(work: impl FnOnce()) -> [usize; 3] {
    let take = || [&ALLOCATIONS, &COPIED_BYTES, &SYSTEM_CALLS].map(|counter| counter.swap(0, Relaxed));
    exempt_this_thread();
    take();
    work();
    take()
}

fn count(counter: &AtomicUsize, amount: usize) {
    if !IS_EXEMPT.get() {
        counter.fetch_add(amount, Relaxed);
    }
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call goes to the system's allocator unchanged. A reallocation is an allocation and a copy.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(&ALLOCATIONS, 1);
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn memcpy(to: *mut c_void, from: *const c_void, bytes: usize) -> *mut c_void {
    if bytes >= COPY_BYTES_MIN {
        count(&COPIED_BYTES, bytes);
        OWN_COPIED_BYTES.set(OWN_COPIED_BYTES.get() + bytes);
    }
    // SAFETY: memmove demands less than memcpy. The optimiser must not learn that the two do not overlap.
    unsafe { libc::memmove(std::hint::black_box(to), from, bytes) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
    count(&SYSTEM_CALLS, 1);
    // SAFETY: the C library has this function, and on Linux its variadic integers are passed like fixed ones.
    unsafe {
        let real = libc::dlsym(libc::RTLD_NEXT, c"syscall".as_ptr());
        std::mem::transmute::<*mut c_void, unsafe extern "C" fn(c_long, ...) -> c_long>(real)(number, a, b, c, d, e, f)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn recv(socket: c_int, buffer: usize, bytes: usize, flags: c_int) -> c_long {
    // SAFETY: the arguments are the caller's.
    unsafe { syscall(libc::SYS_recvfrom, socket as usize, buffer, bytes, flags as usize, 0, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sendmsg(socket: c_int, message: usize, flags: c_int) -> c_long {
    // SAFETY: as above.
    unsafe { syscall(libc::SYS_sendmsg, socket as usize, message, flags as usize, 0, 0, 0) }
}
