//! The disk: a real one with O_DIRECT, or a simulated one.
//!
//! *Which core*: any executor; a file belongs to the executor that opened it.
//! *Invariants*: an operation that changes the disk completes even if its future is dropped; positions, lengths and
//! memory are aligned to [`BLOCK_BYTES`]; paths are absolute. Nothing here is retried: the caller decides what to do
//! about an error.
//! *Not here*: what the bytes mean, when to flush, which file holds what (log, data_dir).
//! *Why* a closed enum: the code above runs unchanged in the simulator, without type parameters and dynamic dispatch.

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]

mod blocks;
mod buffer;
mod defragment;
mod dir;
mod error;
mod extents;
mod facts;
mod flusher;
mod fsync;
mod pin;
mod ring;
mod shrink;
mod sim;
#[cfg(test)]
mod tests;
mod trust;
mod write_cache;

pub use blocks::Blocks;
pub use buffer::{IoBuffer, KEPT_BYTES_MAX, keep_buffers_up_to};
pub use dir::Space;
pub use error::{DiskError, DiskErrorReason};
pub use facts::FsFacts;
pub use sim::{Fault, FaultOn, SimDisk, SimDiskOptions, sim_block_on};

use std::future::Future;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use model::boxed;

/// Alignment, in bytes, of positions, lengths and memory of every read and write.
pub const BLOCK_BYTES: usize = 4096;

/// The largest file that [`Disk::read_small`] and [`Disk::replace_small`] take, in bytes.
pub const SMALL_FILE_BYTES_MAX: u64 = 64 << 20;

/// The device of a file system, as (major, minor).
pub type Device = (u32, u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Reads only; the file must exist.
    Read,
    /// Reads and writes; the file must exist.
    Write,
    /// Like [`OpenMode::Write`], but first waits until all writes to the file that are under way have completed. These
    /// include writes that a killed process left to the kernel: its locks are released before such writes complete.
    TakeOver,
    /// Reads and writes; creates the file, which must not exist.
    CreateNew,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
    /// Size of a file; 0 for a directory.
    pub bytes: u64,
}

/// A disk. Cheap to clone; every clone is the same disk.
#[derive(Clone)]
pub enum Disk {
    Ring,
    Sim(SimDisk),
}

/// An open file. Cheap to clone; every clone is the same open file, which is closed with the last clone.
#[derive(Clone)]
pub enum File {
    Ring(Rc<ring::RingFile>),
    Sim(Rc<sim::SimFile>),
}

impl Disk {
    /// The disk for everything below `path`. It is another one only where a simulated disk is mounted.
    #[must_use]
    pub fn at(&self, path: &Path) -> Disk {
        match self {
            Disk::Ring => Disk::Ring,
            Disk::Sim(sim) => Disk::Sim(sim.at(path).1),
        }
    }
    /// The device on which `path` is, or would be created.
    #[boxed(?Send)]
    pub async fn device(&self, path: &Path) -> Result<Device, DiskError> {
        match self {
            Disk::Ring => dir::device(absolute(path)).await,
            Disk::Sim(sim) => Ok(sim.at(path).0),
        }
    }
    /// The bytes that the kernel has written to `device`, for any program, and with those of the file system itself.
    /// `None` if it is no block device. The call does not touch the device.
    pub fn written_bytes(&self, device: Device) -> Option<u64> {
        match self {
            Disk::Ring => write_cache::written_bytes(device),
            Disk::Sim(sim) => (device == (0, 0)).then(|| sim.written_bytes()),
        }
    }
    /// From now on, a failed flush of `device` makes only the later flushes of that device fail, and is not reported by
    /// [`Disk::flush_failed`]. A simulated disk that is mounted is always isolated.
    pub fn isolate(&self, device: Device) {
        match self {
            Disk::Ring => trust::isolate(device),
            Disk::Sim(_) => {}
        }
    }
    /// From now on, `path` and everything below it mean the directory that is there now, whatever is mounted, unmounted
    /// or renamed later. A simulated disk needs no pin: [`Disk::at`] has chosen it for good.
    #[boxed(?Send)]
    pub(crate) async fn pin(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::pin(absolute(path)).await,
            Disk::Sim(_) => Ok(()),
        }
    }
    /// Whether other processes find something else at `path` than the directory that is pinned there.
    #[boxed(?Send)]
    pub(crate) async fn is_displaced(&self, path: &Path) -> Result<bool, DiskError> {
        match self {
            Disk::Ring => dir::is_displaced(absolute(path)).await,
            Disk::Sim(_) => Ok(false),
        }
    }
    /// Opens a file for aligned, unbuffered I/O.
    #[boxed(?Send)]
    pub async fn open(&self, path: &Path, mode: OpenMode) -> Result<File, DiskError> {
        match self {
            Disk::Ring => Ok(File::Ring(Rc::new(ring::open(absolute(path), mode).await?))),
            Disk::Sim(sim) => Ok(File::Sim(Rc::new(sim.open(absolute(path), mode).await?))),
        }
    }
    /// Creates a file that is gone with its last handle. It has the name `path` only for a moment.
    pub async fn create_nameless(&self, path: &Path) -> Result<File, DiskError> {
        self.remove_if_there(path).await?;
        let file = self.open(path, OpenMode::CreateNew).await?;
        self.remove_if_there(path).await.map(|()| file)
    }
    /// Creates a directory and its missing parents, durably.
    #[boxed(?Send)]
    pub async fn create_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::create_dir_all(absolute(path)).await,
            Disk::Sim(sim) => sim.create_dir_all(absolute(path)).await,
        }
    }
    /// Lists the entries of a directory, sorted by name.
    #[boxed(?Send)]
    pub async fn list(&self, path: &Path) -> Result<Vec<DirEntry>, DiskError> {
        match self {
            Disk::Ring => dir::list(absolute(path)).await,
            Disk::Sim(sim) => sim.list(absolute(path)).await,
        }
    }
    #[boxed(?Send)]
    pub async fn exists(&self, path: &Path) -> Result<bool, DiskError> {
        match self {
            Disk::Ring => dir::exists(absolute(path)).await,
            Disk::Sim(sim) => sim.exists(absolute(path)).await,
        }
    }
    /// Renames within the file system, and replaces a file at `to`. Durable only after [`Disk::sync_dir`] of both
    /// parents.
    #[boxed(?Send)]
    pub async fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::rename(absolute(from), absolute(to)).await,
            Disk::Sim(sim) => sim.rename(absolute(from), absolute(to)).await,
        }
    }
    /// Removes a file; durable only after [`Disk::sync_dir`] of its parent. Open handles can still read and write it.
    #[boxed(?Send)]
    pub async fn remove(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::remove(absolute(path)).await,
            Disk::Sim(sim) => sim.remove(absolute(path)).await,
        }
    }
    /// Like [`Disk::remove`], but succeeds if the file does not exist. Not for segments: see [`crate::destroy`].
    pub(crate) async fn remove_if_there(&self, path: &Path) -> Result<(), DiskError> {
        let segment = path.file_name().and_then(|name| crate::log::parse_segment_name(name.to_str()?, "log"));
        assert_eq!(segment, None, "removing {} needs a reason", path.display());
        match self.remove(path).await {
            Err(error) if error.reason != DiskErrorReason::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
    /// Removes a directory and everything in it; durable only after [`Disk::sync_dir`] of its parent.
    #[boxed(?Send)]
    pub async fn remove_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::remove_dir_all(absolute(path)).await,
            Disk::Sim(sim) => sim.remove_dir_all(absolute(path)).await,
        }
    }
    /// Makes the directory's entries durable.
    #[boxed(?Send)]
    pub async fn sync_dir(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::sync_dir(absolute(path)).await,
            Disk::Sim(sim) => sim.sync_dir(absolute(path)).await,
        }
    }
    /// Reads a whole small file, of at most [`SMALL_FILE_BYTES_MAX`].
    #[boxed(?Send)]
    pub async fn read_small(&self, path: &Path) -> Result<Vec<u8>, DiskError> {
        match self {
            Disk::Ring => dir::read_small(absolute(path)).await,
            Disk::Sim(sim) => sim.read_small(absolute(path)).await,
        }
    }
    /// Replaces a small file: writes a temporary file `<name>.tmp`, flushes it, renames it and flushes the directory.
    /// After a crash the file has all of its old contents or all of its new ones; on return the new ones are durable.
    /// Only one call at a time may replace the same path.
    #[boxed(?Send)]
    pub async fn replace_small(&self, path: &Path, contents: &[u8]) -> Result<(), DiskError> {
        assert!(contents.len() as u64 <= SMALL_FILE_BYTES_MAX, "{} is no small file", path.display());
        match self {
            Disk::Ring => dir::replace_small(absolute(path), contents.to_vec()).await,
            Disk::Sim(sim) => sim.replace_small(absolute(path), contents).await,
        }
    }
    /// Runs `work` on another thread, so that it does not block this core's tasks. On a simulated disk, runs it inline.
    pub async fn unblock<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Disk::Ring => ring::detached(ring::blocking(work)).await,
            Disk::Sim(_) => work(),
        }
    }
    /// A number that a file keeps when it is renamed, and that a copy of it does not have: the time of its creation, or
    /// its inode if the file system does not record that.
    #[boxed(?Send)]
    pub async fn birth(&self, path: &Path) -> Result<u64, DiskError> {
        match self {
            Disk::Ring => dir::birth(absolute(path)).await,
            Disk::Sim(sim) => sim.birth(absolute(path)).await,
        }
    }
    /// The total and the free space of the file system under `path`.
    #[boxed(?Send)]
    pub async fn space(&self, path: &Path) -> Result<Space, DiskError> {
        match self {
            Disk::Ring => dir::space(absolute(path)).await,
            Disk::Sim(sim) => sim.space(absolute(path)).await,
        }
    }
    #[boxed(?Send)]
    pub async fn fs_facts(&self, path: &Path) -> Result<FsFacts, DiskError> {
        match self {
            Disk::Ring => facts::gather(absolute(path)).await.map(|found| found.facts),
            Disk::Sim(sim) => sim.fs_facts(absolute(path)).await,
        }
    }
    /// Returns a warning, with advice, if the file system under `path` is known to put records at risk.
    #[boxed(?Send)]
    pub async fn fs_warning(&self, path: &Path) -> Result<Option<String>, DiskError> {
        match self {
            Disk::Ring => facts::gather(absolute(path)).await.map(|found| found.warning),
            Disk::Sim(_) => Ok(None),
        }
    }
    /// Makes everything durable that any process has written to the file system of the directory `path`. Waits as long
    /// as the device needs for that.
    #[boxed(?Send)]
    pub(crate) async fn sync_file_system(&self, path: &Path) -> Result<(), DiskError> {
        match self {
            Disk::Ring => dir::sync_file_system(absolute(path)).await,
            Disk::Sim(sim) => sim.sync_file_system(absolute(path)).await,
        }
    }
    /// Asks the file system not to move the blocks of any file below `path`, now or later. Does nothing where that is
    /// not possible or not needed.
    #[boxed(?Send)]
    pub(crate) async fn forbid_defragmentation(&self, path: &Path) {
        match self {
            Disk::Ring => dir::forbid_defragmentation(absolute(path)).await,
            Disk::Sim(_) => {}
        }
    }
    /// Takes an exclusive lock on the file `path`, and creates the file if needed. The lock is held until it is dropped
    /// or the process ends. If another process holds the lock, the error names the path and, where known, that process.
    #[boxed(?Send)]
    pub async fn lock(&self, path: &Path) -> Result<DirLock, DiskError> {
        match self {
            Disk::Ring => Ok(DirLock { _held: HeldLock::Ring { _file: dir::lock(absolute(path)).await? } }),
            Disk::Sim(sim) => Ok(DirLock { _held: HeldLock::Sim { _lock: sim.lock(absolute(path)).await? } }),
        }
    }
    /// Waits until a flush that this executor asked for has failed, of any file or directory, and returns what failed.
    /// The process must then end: see [`File::flush`].
    pub async fn flush_failed(&self) -> String {
        match self {
            Disk::Ring => ring::flush_failed().await,
            Disk::Sim(sim) => sim.flush_failed().await,
        }
    }
    /// Waits until no operation of this disk is under way on this executor. Call it before an executor ends: operations
    /// that are still in flight at that time may or may not take effect.
    pub async fn drained(&self) {
        match self {
            Disk::Ring => ring::drained().await,
            Disk::Sim(sim) => sim.drained().await,
        }
    }
}

/// The lock that keeps other processes out of a data directory.
pub struct DirLock {
    _held: HeldLock,
}

enum HeldLock {
    Ring { _file: std::fs::File },
    Sim { _lock: sim::SimLock },
}

impl File {
    /// Writes all blocks at `position` (aligned). On return the device has the data, but perhaps only in its
    /// cache. The write completes even if this future is dropped. After an error, any part of them may have been
    /// written.
    pub async fn write_at(&self, blocks: Blocks, position: u64) -> Result<(), DiskError> {
        assert!(position.is_multiple_of(BLOCK_BYTES as u64), "a write at {position}");
        match self {
            File::Ring(file) => ring::write_at(file, blocks, position).await,
            File::Sim(file) => file.write_at(blocks, position).await,
        }
    }
    /// Like [`File::write_at`] to blocks that were already written and flushed, but this write, and no other, is durable
    /// on return. Valid only if [`FsFacts::sync_writes`]. An error may count as that of a [`File::flush`].
    pub(crate) async fn overwrite_durably(&self, blocks: Blocks, position: u64) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::overwrite_durably(file, blocks, position).await,
            File::Sim(file) => file.overwrite_durably(blocks, position).await,
        }
    }
    /// Reads `bytes` from `position` (both aligned). Returns fewer bytes only at the end of the file.
    pub async fn read_at(&self, position: u64, bytes: usize) -> Result<IoBuffer, DiskError> {
        assert!(bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES), "a read of {bytes} bytes");
        assert!(position.is_multiple_of(BLOCK_BYTES as u64), "a read at {position}");
        match self {
            File::Ring(file) => ring::read_at(file, position, bytes).await,
            File::Sim(file) => file.read_at(position, bytes).await,
        }
    }
    /// Makes durable all writes to this file that completed before the call, and the file's size. An error is final
    /// (fsyncgate): from then on every flush of this process fails, whatever the file or directory; but see
    /// [`Disk::isolate`].
    pub async fn flush(&self) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::flush(file).await,
            File::Sim(file) => file.flush().await,
        }
    }
    /// Prepares the file for [`File::flush_overwrites`]: all executors that do so share their flushes of its device.
    pub(crate) fn share_flushes(&self) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => file.share_flushes(),
            File::Sim(_) => Ok(()),
        }
    }
    /// Makes completed overwrites durable in all files of this file system. An overwrite is a write to blocks that were
    /// already written and flushed. Valid only if [`FsFacts::barrier_holds`]. An error is final, as for
    /// [`File::flush`].
    pub(crate) async fn flush_overwrites(&self) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::flush_overwrites(file).await,
            File::Sim(file) => file.flush().await,
        }
    }
    /// Reserves `blocks`, and extends the file to their end if it is shorter. The new blocks read as zeros; the file system
    /// still counts them as unwritten.
    #[boxed(?Send)]
    pub async fn allocate(&self, blocks: Range<u64>) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::allocate(file, blocks).await,
            File::Sim(file) => file.allocate(blocks).await,
        }
    }
    /// Truncates or extends the file to `bytes`.
    #[boxed(?Send)]
    pub async fn set_size(&self, bytes: u64) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::set_size(file, bytes).await,
            File::Sim(file) => file.set_size(bytes).await,
        }
    }
    #[boxed(?Send)]
    pub async fn size(&self) -> Result<u64, DiskError> {
        match self {
            File::Ring(file) => ring::size(file).await,
            File::Sim(file) => file.size().await,
        }
    }
    pub fn device(&self) -> Device {
        match self {
            File::Ring(file) => file.device(),
            File::Sim(_) => (0, 0),
        }
    }
    /// The path at which the file was opened; later renames do not change it.
    pub fn path(&self) -> &Path {
        match self {
            File::Ring(file) => file.path(),
            File::Sim(file) => file.path(),
        }
    }
    /// Whether this handle has a clone. On the real disk, an operation in flight counts as one.
    pub(crate) fn is_shared(&self) -> bool {
        match self {
            File::Ring(file) => Rc::strong_count(file) > 1,
            File::Sim(file) => Rc::strong_count(file) > 1,
        }
    }
    /// Whether the first `bytes` are written, and no other name, copy or reader in any process shares them.
    #[boxed(?Send)]
    pub(crate) async fn can_overwrite(&self, bytes: u64) -> bool {
        match self {
            File::Ring(file) => file.can_overwrite(bytes).await,
            File::Sim(file) => file.can_overwrite(bytes),
        }
    }
    /// Frees the blocks of a large, removed file step by step, which its last close would do at once. Does nothing while
    /// the file has a name or another reader, in any process.
    #[boxed(?Send)]
    pub(crate) async fn free_removed(&self) {
        match self {
            File::Ring(file) if !self.is_shared() => file.free_removed().await,
            File::Ring(_) | File::Sim(_) => {}
        }
    }
    /// Closes this handle. If it is the last clone, waits until the descriptor is closed. Dropping the last clone also
    /// closes the file, without waiting.
    pub async fn close(self) -> Result<(), DiskError> {
        match self {
            File::Ring(file) => ring::close(file).await,
            File::Sim(file) => {
                drop(file);
                Ok(())
            }
        }
    }
}

/// Runs a future that uses the real disk on a new executor on this thread, and returns its output. Meant for tests and
/// offline tools; the server's executors are in `runtime`. Blocks the thread, and must not be called on an executor.
pub fn ring_block_on<T>(future: impl Future<Output = T>) -> T {
    reactor::block_on(async {
        let output = future.await;
        ring::drained().await;
        output
    })
}

/// Asserts that `path` is absolute. Resolving a relative path would block the executor and depend on the working
/// directory.
fn absolute(path: &Path) -> PathBuf {
    assert!(path.is_absolute(), "{} is not an absolute path", path.display());
    path.to_owned()
}
