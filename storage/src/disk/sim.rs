//! The simulated disk: file data, sizes, extents and directory entries, and which of them are durable.
//!
//! *Which core*: the simulation's only thread. A [`SimDisk`] is the disk of one machine, and outlives the machine's
//! processes.
//! *Invariants*: time advances only in [`SimDisk::run_due`], and all random choices come from the seed, so the same
//! seed and the same calls give the same disk. A flush makes durable what `FsFacts::barrier_holds` promises, and no
//! more.
//! *Not here*: a device that tears a write within a sector, or flushed blocks that decay (but see
//! [`SimDisk::flip_bit`]).
//! *Why* so strict: real disks usually preserve more than they guarantee, so a missing flush would go unnoticed there.

mod face;
mod faults;
mod image;
#[cfg(test)]
mod tests;
mod tree;
mod world;

pub(crate) use face::{SimFile, SimLock};
pub use faults::{Fault, FaultOn};

use image::SimInode;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use world::World;

/// A simulated disk of one machine. Cheap to clone; every clone is the same disk.
#[derive(Clone)]
pub struct SimDisk {
    world: Rc<RefCell<World>>,
    /// The machine's second disk, and the directory that it holds. The two share only time, and the end of a process.
    mounted: Option<Rc<(PathBuf, SimDisk)>>,
}

/// Counts the reads and writes of file data that were submitted to a simulated disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct IoCounts {
    pub reads: u64,
    pub writes: u64,
}

#[derive(Clone, Debug)]
pub struct SimDiskOptions {
    /// Latency of a read, in ns, without the transfer of its bytes.
    pub read_ns: RangeInclusive<u64>,
    /// Latency of a write, in ns, without the transfer of its bytes.
    pub write_ns: RangeInclusive<u64>,
    /// Latency of a file's flush, in ns.
    pub flush_ns: RangeInclusive<u64>,
    /// Latency of a directory's flush, in ns.
    pub sync_dir_ns: RangeInclusive<u64>,
    /// Latency of all other operations, in ns.
    pub other_ns: RangeInclusive<u64>,
    /// Time to transfer one KiB, in ns.
    pub ns_per_kib: u64,
    /// Time for which one KiB keeps all other reads and writes waiting, in ns. With 0, the drive has no queue.
    pub queue_ns_per_kib: u64,
    /// Space for file blocks, in bytes.
    pub capacity_bytes: Option<u64>,
    /// Size of the device's atomic write unit: 512 or 4096.
    pub sector_bytes: usize,
    /// Does a flush of one file cover overwrites in place in other files, as on ext4 and XFS?
    pub barrier_holds: bool,
    /// Can a write bypass the cache?
    pub has_fua: bool,
    /// What [`super::FsFacts`] says. It changes nothing about the disk.
    pub commits_may_be_cheap: bool,
    pub read_errors_per_million: u32,
    pub write_errors_per_million: u32,
    pub flush_errors_per_million: u32,
    /// Injected fault: a flush makes only its own file durable, although the disk claims more.
    pub bug_forget_barrier: bool,
    /// Injected fault: flushes report success, but do nothing.
    pub bug_skip_flush: bool,
    /// Injected fault: a process that takes over a file does not wait for the writes that a killed process has left.
    pub bug_take_over_early: bool,
}

impl Default for SimDiskOptions {
    /// A healthy NVMe disk of 512-byte sectors with ext4.
    fn default() -> SimDiskOptions {
        SimDiskOptions {
            read_ns: 40_000..=200_000,
            write_ns: 20_000..=300_000,
            flush_ns: 50_000..=1_000_000,
            sync_dir_ns: 20_000..=500_000,
            other_ns: 20_000..=500_000,
            ns_per_kib: 500,
            queue_ns_per_kib: 0,
            capacity_bytes: None,
            sector_bytes: 512,
            barrier_holds: true,
            has_fua: false,
            commits_may_be_cheap: false,
            read_errors_per_million: 0,
            write_errors_per_million: 0,
            flush_errors_per_million: 0,
            bug_forget_barrier: false,
            bug_skip_flush: false,
            bug_take_over_early: false,
        }
    }
}

impl SimDisk {
    pub fn new(seed: u64, options: SimDiskOptions) -> SimDisk {
        SimDisk { world: Rc::new(RefCell::new(World::new(seed, options))), mounted: None }
    }
    /// This disk, with `other` mounted at `dir` in the place of any earlier one. See [`super::Disk::at`].
    #[must_use]
    pub fn with_mounted(&self, dir: &Path, other: SimDisk) -> SimDisk {
        SimDisk { world: self.world.clone(), mounted: Some(Rc::new((dir.to_owned(), other))) }
    }
    pub fn at(&self, path: &Path) -> (super::Device, SimDisk) {
        match self.mounted.as_deref() {
            Some((dir, other)) if path.starts_with(dir) => ((0, 1), other.clone()),
            Some(_) | None => ((0, 0), self.clone()),
        }
    }
    fn other(&self) -> Option<&SimDisk> {
        self.mounted.as_deref().map(|(_, other)| other)
    }

    /// When the next operation completes, in virtual ns.
    pub fn next_due(&self) -> Option<u64> {
        self.world.borrow().next_due().into_iter().chain(self.other().and_then(SimDisk::next_due)).min()
    }
    /// Sets the time to `now_ns`, completes the operations that are due, and wakes the tasks that wait for them. Call
    /// it whenever time advances, before tasks run: the latency of an operation counts from the last such call.
    pub fn run_due(&self, now_ns: u64) {
        let wakers = self.world.borrow_mut().run_due(now_ns);
        wakers.into_iter().for_each(Waker::wake);
        self.other().inspect(|other| other.run_due(now_ns));
    }

    /// Simulates `kill -9`. Completed operations are kept. Each operation in flight takes effect fully, partly or not
    /// at all, and never returns; a write may also land later, even seconds after the next process has started. All
    /// handles become invalid and all locks are released. The disk can be used again immediately.
    pub fn kill(&self, seed: u64) {
        self.world.borrow_mut().end_process(&mut SmallRng::seed_from_u64(seed));
        self.other().inspect(|other| other.kill(!seed));
    }
    /// Simulates a power loss: like [`SimDisk::kill`], but anything that is not durable may also be lost.
    pub fn crash(&self, seed: u64) {
        let dice = &mut SmallRng::seed_from_u64(seed);
        let mut world = self.world.borrow_mut();
        world.end_process(dice);
        world.lose_power(dice);
        self.other().inspect(|other| other.crash(!seed));
    }

    /// Adds a fault. If several faults match an operation, the first one is used.
    pub fn fail(&self, fault: Fault) {
        self.world.borrow_mut().faults.push(fault);
    }
    /// Removes all faults, and sets the error rates to 0.
    pub fn heal(&self) {
        let mut world = self.world.borrow_mut();
        world.faults.clear();
        world.options.read_errors_per_million = 0;
        world.options.write_errors_per_million = 0;
        world.options.flush_errors_per_million = 0;
    }
    /// No operation completes before `until_ns`.
    pub fn stall_until(&self, until_ns: u64) {
        self.world.borrow_mut().stalled_until_ns = until_ns;
    }
    /// From now on all operations take `factor` times as long; 1 is the normal speed.
    pub fn slow_down(&self, factor: u64) {
        self.world.borrow_mut().slowness = factor;
    }
    /// Total size of the allocated file blocks.
    pub fn used_bytes(&self) -> u64 {
        self.world.borrow().used_bytes()
    }
    #[cfg(test)]
    pub(crate) fn open_files(&self) -> usize {
        self.world.borrow().tree.open_count()
    }
    #[cfg(test)]
    pub(crate) fn read_bytes(&self) -> u64 {
        self.world.borrow().read_bytes
    }
    /// Number of operations that have failed, except those that failed for lack of space.
    pub fn error_count(&self) -> u64 {
        self.world.borrow().error_count
    }
    pub fn written_bytes(&self) -> u64 {
        self.world.borrow().written_bytes
    }
    pub fn io_counts(&self) -> IoCounts {
        self.world.borrow().io_counts
    }
    pub fn set_queue_ns_per_kib(&self, ns: u64) {
        self.world.borrow_mut().options.queue_ns_per_kib = ns;
    }
    pub fn set_capacity_bytes(&self, capacity_bytes: Option<u64>) {
        self.world.borrow_mut().options.capacity_bytes = capacity_bytes;
    }
    /// Flips a bit (0 to 7) of the byte at `position` of a file on the medium. Returns false if there is no such byte.
    pub fn flip_bit(&self, path: &Path, position: u64, bit: u8) -> bool {
        let tree = &mut self.world.borrow_mut().tree;
        let Ok(node) = tree.resolve(path) else { return false };
        match tree.file_mut(node) {
            Ok((file, _)) if position < file.current().bytes => {
                file.flip(position, bit);
                true
            }
            Ok(_) | Err(_) => false,
        }
    }

    /// The current contents of a file, durable or not.
    pub fn file_bytes(&self, path: &Path) -> Option<Vec<u8>> {
        let world = self.world.borrow();
        let file = world.tree.file(world.tree.resolve(path).ok()?).ok()?;
        let mut bytes = vec![0; file.current().bytes as usize];
        file.current().read(0, &mut bytes);
        Some(bytes)
    }
    /// All files under `dir` whose names are durable, with their durable contents: what is left if the power fails now
    /// and everything that is not durable is lost.
    pub fn durable_files(&self, dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        self.world.borrow().tree.durable_files(dir, u64::MAX)
    }
    /// As [`SimDisk::durable_files`], with only one block of the zeros that were written ahead of each file's end.
    pub fn durable_files_trimmed(&self, dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        self.world.borrow().tree.durable_files(dir, 1)
    }
    /// Creates a durable file with these contents, and its directories.
    pub fn set_file_bytes(&self, path: &Path, contents: &[u8]) {
        self.world.borrow_mut().tree.put_durable(path, SimInode::durable(contents));
    }
    /// Removes a file durably, and makes the other changes of its directory durable. Returns whether it was there.
    pub fn remove_file(&self, path: &Path) -> bool {
        let tree = &mut self.world.borrow_mut().tree;
        tree.remove(path).is_ok() && path.parent().is_some_and(|dir| tree.sync_dir(dir, tree.sequence()).is_ok())
    }
    /// A digest of all completed operations with their times and outcomes: equal runs have equal digests.
    pub fn trace(&self) -> u64 {
        self.world.borrow().trace() ^ self.other().map_or(0, SimDisk::trace)
    }
}

/// Runs a future with this disk as the only source of events, and advances time from event to event. For tests. Panics
/// if the future waits for anything that is not an event of this disk.
pub fn sim_block_on<T>(disk: &SimDisk, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        let due_ns = disk.next_due().expect("the future waits, but the disk has nothing under way");
        disk.run_due(due_ns);
    }
}
