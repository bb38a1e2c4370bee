//! An executor's pool of huge pages, for the buffers of records that are on their way to the disk.
//!
//! *Which core*: only the executor takes parts of its pages. Any thread may read a part, and give it back.
//! *Invariants*: the pool grows only after a miss, and gives up the pages that it has not needed for a while. The
//! executor never waits for a page: the kernel may take milliseconds to find and clear one.
//! *Why* huge pages: a copy into them misses the TLB less often, and a direct write pins one page instead of dozens.
//! *Why* not for the whole heap: every thread would take several, and would stop while the kernel clears them.
//! *Why* the lowest free part is taken: the same few pages are then used again and again, and stay in the cache.

use std::cell::RefCell;
use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;
use std::{io, ptr, slice};

use futures_lite::future::or;
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

use crate::{pool, sleep, unblock};

const PAGE_BYTES: usize = 2 << 20;
/// The size of a part is a multiple of this, so that one word says which units of a page are taken.
const UNIT_BYTES: usize = PAGE_BYTES / u64::BITS as usize;
/// A page goes after it has been unused for one or two of these.
const IDLE: Duration = Duration::from_secs(2);

thread_local!(static PAGES: RefCell<Pages> = RefCell::default());

#[derive(Default)]
struct Pages {
    all: Vec<Arc<Page>>,
    /// How many of the first pages were needed since the last [`Pages::take_idle`].
    needed: usize,
    has_missed: bool,
    provider: Option<Waker>,
}

impl Pages {
    fn take(&mut self, units: u32) -> Option<HugePart> {
        let found = self.all.iter().enumerate().find_map(|(index, page)| Some((index, page.take(units)?)));
        let Some((index, part)) = found else {
            self.has_missed = true;
            self.provider.take().into_iter().for_each(Waker::wake);
            return None;
        };
        self.needed = self.needed.max(index + 1);
        Some(part)
    }

    fn take_idle(&mut self) -> Vec<Arc<Page>> {
        self.all.extract_if(std::mem::take(&mut self.needed).., |page| page.taken.load(Relaxed) == 0).collect()
    }
}

/// Gives this executor a pool of up to `bytes_max`. Never ends.
pub async fn provide_huge_pages(bytes_max: usize) {
    let until_wanted = || {
        poll_fn(|context| {
            PAGES.with_borrow_mut(|pages| {
                let has_room = pages.all.len() < bytes_max / PAGE_BYTES;
                pages.provider = has_room.then(|| context.waker().clone());
                if std::mem::take(&mut pages.has_missed) && has_room { Poll::Ready(()) } else { Poll::Pending }
            })
        })
    };
    let shrink = async {
        loop {
            sleep(IDLE).await;
            PAGES.with_borrow_mut(Pages::take_idle).into_iter().for_each(pool::drop_later);
        }
    };
    let grow = async {
        loop {
            until_wanted().await;
            match unblock(Page::map).await {
                Ok(page) => PAGES.with_borrow_mut(|pages| {
                    pages.all.push(Arc::new(page));
                    pages.has_missed = false;
                }),
                Err(_) => sleep(IDLE).await,
            }
        }
    };
    let _forgets_task = crate::OnDrop(|| drop(PAGES.try_with(RefCell::take)));
    or(shrink, grow).await
}

/// It consists of ordinary pages if the kernel had no huge one.
struct Page {
    /// Twice the page's size, so that an aligned page lies within. The rest is never touched.
    mapping: *mut u8,
    /// One bit for each unit.
    taken: AtomicU64,
}

// SAFETY: the memory is reached only through parts, which never overlap.
unsafe impl Send for Page {}
// SAFETY: as above.
unsafe impl Sync for Page {}

impl Page {
    fn map() -> io::Result<Page> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses an unused address.
        let mapping = unsafe { mmap_anonymous(ptr::null_mut(), 2 * PAGE_BYTES, access, MapFlags::PRIVATE) }?;
        let page = Page { mapping: mapping.cast(), taken: AtomicU64::new(0) };
        // SAFETY: the memory is ours alone, and stays zeroed.
        with_huge_pages(|| unsafe {
            let _unknown_to_some_kernels = madvise(page.start().cast(), PAGE_BYTES, Advice::LinuxHugepage);
            page.start().write_volatile(0);
        });
        Ok(page)
    }

    fn start(&self) -> *mut u8 {
        self.mapping.map_addr(|address| address.next_multiple_of(PAGE_BYTES))
    }

    /// Other threads only clear bits, so units that are free stay free.
    fn take(self: &Arc<Page>, units: u32) -> Option<HugePart> {
        let first = first_run(!self.taken.load(Acquire), units)?;
        let start = self.start().wrapping_add(first as usize * UNIT_BYTES);
        let bits = u64::MAX >> (u64::BITS - units) << first;
        self.taken.fetch_or(bits, Relaxed);
        Some(HugePart { page: self.clone(), bits, start, bytes: units as usize * UNIT_BYTES })
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // SAFETY: each part has a reference to its page, so none is left.
        let _leaks_at_worst = unsafe { munmap(self.mapping.cast(), 2 * PAGE_BYTES) };
    }
}

/// Where the lowest run of `length` ones begins.
fn first_run(mut bits: u64, length: u32) -> Option<u32> {
    // A bit stays if it begins a run of `known` ones.
    let mut known = 1;
    while known < length && bits != 0 {
        let step = known.min(length - known);
        (bits, known) = (bits & (bits >> step), known + step);
    }
    (bits != 0).then(|| bits.trailing_zeros())
}

/// A part of a huge page, with arbitrary contents. A drop gives it back to its pool.
pub struct HugePart {
    page: Arc<Page>,
    bits: u64,
    start: *mut u8,
    bytes: usize,
}

// SAFETY: a part owns its bytes, as a box does.
unsafe impl Send for HugePart {}
// SAFETY: as above.
unsafe impl Sync for HugePart {}

impl HugePart {
    /// `None`: this thread's pool has no part of this size now.
    pub fn take(bytes: usize) -> Option<HugePart> {
        let fits = (UNIT_BYTES..=PAGE_BYTES).contains(&bytes) && bytes.is_multiple_of(UNIT_BYTES);
        if fits { PAGES.with_borrow_mut(|pages| pages.take((bytes / UNIT_BYTES) as u32)) } else { None }
    }
}

impl Deref for HugePart {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the page is mapped, and no other part has these units.
        unsafe { slice::from_raw_parts(self.start, self.bytes) }
    }
}

impl DerefMut for HugePart {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above.
        unsafe { slice::from_raw_parts_mut(self.start, self.bytes) }
    }
}

impl Drop for HugePart {
    fn drop(&mut self) {
        self.page.taken.fetch_and(!self.bits, Release);
    }
}

/// How many threads are in [`with_huge_pages`]; `None`: the process keeps the setting that it was started with.
static ALLOWING: Mutex<Option<usize>> = Mutex::new(None);

/// Turns huge pages off for this process, except for the pools. If they are off already, the pools get none either.
pub(crate) fn disable_outside_pools() {
    let mut allowing = ALLOWING.lock().unwrap_or_else(PoisonError::into_inner);
    if allowing.is_none() && transparent_huge_pages_are_disabled() == Ok(false) {
        *allowing = disable_transparent_huge_pages(true).ok().map(|()| 0);
    }
}

/// Before Linux 6.18, a process cannot turn huge pages off for all memory but that which asks for them.
fn with_huge_pages(touch: impl FnOnce()) {
    let count = |change| {
        if let Some(threads) = &mut *ALLOWING.lock().unwrap_or_else(PoisonError::into_inner) {
            *threads = threads.wrapping_add_signed(change);
            let _has_worked_before = disable_transparent_huge_pages(*threads == 0);
        }
    };
    count(1);
    touch();
    count(-1);
}

#[cfg(test)]
mod tests;
