//! What the read cache keeps.

use super::*;
use crate::data_dir::home::Home;
use crate::disk::{Disk, Fault, FaultOn, SimDisk, SimDiskOptions, sim_block_on};
use crate::log::LogConfig;
use crate::log::file::FileState;
use crate::log::tests::rig::{Rig, batch};
use futures_util::FutureExt;
use std::path::Path;

const PAGES: u64 = 32;

/// A cache of eight pages, and two files with more pages than that.
fn rig() -> (SimDisk, ReadCache, [Source; 2]) {
    let sim = SimDisk::new(1, SimDiskOptions::default());
    let (disk, dir) = (Disk::Sim(sim.clone()), Rc::new(Home::at(Path::new("/log"))));
    let file = |number: i64| {
        let file = SegmentFile::new(&disk, &dir, number as u64, number, FileState::Named);
        sim.set_file_bytes(&file.path(), &vec![number as u8; (PAGES * PAGE_BYTES) as usize]);
        Source::new(&file, PAGES * PAGE_BYTES)
    };
    (sim.clone(), ReadCache::new(8 * PAGE_BYTES as usize), [file(1), file(2)])
}
/// Is the page there? Also marks it as used.
fn is_there(cache: &ReadCache, file: &Source, index: u64) -> bool {
    cache.page(file, index).now_or_never().is_some()
}

#[test]
fn an_unused_read_ahead_page_is_spared_from_eviction_once() {
    let (sim, cache, [slow, fast]) = rig();
    for index in 0..4 {
        assert!(cache.has_room_ahead(&slow));
        sim_block_on(&sim, cache.read_ahead(&slow, index));
    }
    assert!(!cache.has_room_ahead(&slow), "half of it is not used yet");
    for index in 0..9 {
        sim_block_on(&sim, cache.page(&fast, index)).expect("read");
        assert!(cache.bytes() <= 8 * PAGE_BYTES as usize);
    }
    assert!(is_there(&cache, &slow, 0), "spared once");
    assert!(cache.has_room_ahead(&slow));
    for index in 9..26 {
        sim_block_on(&sim, cache.page(&fast, index)).expect("read");
    }
    assert!((1..4).all(|index| !is_there(&cache, &slow, index)), "its reader never came");
    assert!(cache.state.borrow().ahead_bytes == 0);
}

#[test]
fn the_cache_grows_for_pages_that_are_read_again_and_gives_memory_back() {
    const PAGE: usize = PAGE_BYTES as usize;
    let (sim, cache, [file, _]) = rig();
    let misses = || {
        let is_miss = |index: &u64| {
            let was_there = cache.holds(&file, *index);
            sim_block_on(&sim, cache.page(&file, *index)).expect("read");
            !was_there
        };
        (0..PAGES).filter(is_miss).count()
    };
    cache.resize(8 * PAGE, 1 << 30);
    assert_eq!((misses(), cache.bytes()), (32, 8 * PAGE), "one pass takes no more memory");
    assert_eq!((misses(), misses(), cache.bytes()), (24, 0, 32 * PAGE));
    cache.resize(8 * PAGE, -10 * PAGE as isize);
    assert_eq!(cache.bytes(), 22 * PAGE, "other programs need memory");
    (0..growth::IDLE_CALLS + 14).for_each(|_| cache.resize(8 * PAGE, 1 << 30));
    assert_eq!(cache.bytes(), 8 * PAGE, "the readers are gone");
}

#[test]
fn an_upload_uses_the_pages_of_consumers_but_neither_evicts_them_nor_makes_the_cache_grow() {
    const PAGE: usize = PAGE_BYTES as usize;
    let (sim, cache, [consumed, written]) = rig();
    let upload = |source: &Source| Source { work: Some(Work::Upload), ..source.clone() };
    cache.resize(16 * PAGE, 1 << 30);
    cache.on_flushed(&written.file, 0..written.end, |_| None);
    for index in 0..16 {
        sim_block_on(&sim, cache.page(&consumed, index)).expect("read");
    }
    for index in (0..PAGES).chain(0..PAGES) {
        sim_block_on(&sim, cache.page(&upload(&written), index)).expect("read");
        assert!(is_there(&cache, &upload(&written), index), "the next block begins in this page");
    }
    assert!((0..16).all(|index| is_there(&cache, &upload(&consumed), index) && is_there(&cache, &consumed, index)));
    assert!(!cache.state.borrow().growth.keeps_written());
    assert_eq!((cache.grown_bytes(), cache.upload_bytes()), (0, PAGE));
    drop(written);
    cache.resize(16 * PAGE, 0);
    assert_eq!(cache.upload_bytes(), 0);
}

#[test]
fn the_pages_of_a_deleted_or_truncated_file_leave_the_cache() {
    const PAGE: usize = PAGE_BYTES as usize;
    let (sim, cache, [deleted, truncated]) = rig();
    sim_block_on(&sim, cache.read_ahead(&deleted, 0));
    sim_block_on(&sim, cache.page(&truncated, 0)).expect("read");
    let pages_kept = || {
        cache.resize(8 * PAGE, 0);
        cache.bytes() / PAGE
    };
    assert_eq!(pages_kept(), 2);
    drop(deleted);
    assert_eq!(pages_kept(), 1);
    truncated.file.key.set(3);
    assert_eq!(pages_kept(), 0);
    let state = cache.state.borrow();
    assert_eq!((state.ahead_bytes, state.order.len()), (0, 0));
}

#[test]
fn alternating_readers_find_their_read_ahead_pages_in_the_cache() {
    let (sim, cache, files) = rig();
    let mut waits = 0;
    // Each reader reads two pages and has two more read ahead, so the two readers together fill the cache exactly.
    for round in 0..PAGES / 2 - 1 {
        for file in &files {
            for index in 2 * round..2 * round + 2 {
                waits += u32::from(!is_there(&cache, file, index));
                sim_block_on(&sim, cache.page(file, index)).expect("read");
            }
            for index in 2 * round + 2..2 * round + 4 {
                sim_block_on(&sim, cache.read_ahead(file, index));
            }
        }
    }
    assert_eq!(waits, 4, "only the first two pages of each");
}

#[test]
fn a_reader_with_a_steady_lag_soon_needs_no_disk() {
    const LAG: i64 = 40;
    let mut rig = Rig::new(1, LogConfig { tail_cache_bytes: 512 << 10, ..LogConfig::default() });
    let cache = rig.log().cache.clone();
    cache.resize(2 * PAGE_BYTES as usize, 1 << 30);
    for offset in 0..4 * LAG {
        rig.append(&batch(1, 70_001, 5, offset as u8)).expect("there is space");
        rig.flush_all();
        if offset == 3 * LAG {
            rig.sim.fail(Fault::every(FaultOn::Read, ".log"));
        }
        if offset < LAG {
            assert_eq!(cache.bytes(), 0, "nothing is kept without a reader that lags");
        } else {
            rig.check_read(offset - LAG, 1);
        }
    }
    assert!(cache.bytes() < 2 * LAG as usize * 70_001, "{} bytes", cache.bytes());
    for _ in 0..=growth::IDLE_CALLS {
        assert!(cache.state.borrow().growth.keeps_written());
        cache.resize(2 * PAGE_BYTES as usize, 1 << 30);
    }
    assert!(!cache.state.borrow().growth.keeps_written(), "the reader is gone");
    cache.resize(2 * PAGE_BYTES as usize, isize::MIN);
    assert_eq!(cache.bytes(), 2 * PAGE_BYTES as usize, "other programs need the memory");
}
