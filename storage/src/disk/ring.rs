//! Files on the real disk, read and written through the reactor.
//!
//! *Which core*: the executor that opened the file.
//! *Invariants*: an operation that changes the disk is [`detached`], because dropping a future cancels its
//! operation, usually before it is submitted. A write is complete or fails. A read is short only at the end of the
//! file.
//! *Not here*: directories (dir.rs), memory (buffer.rs).

use super::flusher::Flusher;
use super::fsync::{self, FsyncCovers};
use super::pin::reach;
use super::{
    BLOCK_BYTES, Blocks, DiskError, DiskErrorReason, IoBuffer, OpenMode, defragment, dir, extents, shrink, trust,
};
use bytes::Buf;
use futures_util::FutureExt;
use reactor::DirectFile;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::future::{Future, poll_fn};
use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};

const NO_DIRECT_IO: &str =
    "its file system does not support direct I/O (O_DIRECT): put the data directory on another one, best ext4 or XFS";

pub struct RingFile {
    file: DirectFile,
    path: PathBuf,
    fsync_covers: FsyncCovers,
    /// The thread that flushes the cache of this file's device for all shards. It is set only for a barrier file, which
    /// is flushed to make the writes to other files of the device durable.
    flusher: OnceCell<Arc<Flusher>>,
}

impl AsRawFd for RingFile {
    fn as_raw_fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }
}

impl RingFile {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
    pub(super) fn device(&self) -> (u32, u32) {
        self.file.device()
    }
    pub(super) fn share_flushes(&self) -> Result<(), DiskError> {
        let covers = self.fsync_covers;
        let flusher = Flusher::of(self.device(), || {
            // SAFETY: `self` keeps the descriptor open.
            let file = std::fs::File::from(unsafe { BorrowedFd::borrow_raw(self.as_raw_fd()) }.try_clone_to_owned()?);
            Ok(move || if covers == FsyncCovers::Nothing { fsync::syncfs(file.as_raw_fd()) } else { file.sync_data() })
        });
        let flusher = flusher.map_err(|error| self.error("start the flusher of", error))?;
        self.flusher.get_or_init(|| flusher);
        Ok(())
    }
    pub(super) async fn free_removed(&self) {
        let is_large = self.file.size().await.is_ok_and(|bytes| bytes > shrink::STEP_BYTES);
        if is_large && self.file.on_pool(shrink::is_only_handle).await {
            // After an error, the close frees the rest.
            while self.file.on_pool(|file| shrink::some_steps(file, 0)).await.is_ok_and(|left| left > 0) {}
        }
    }
    pub(super) async fn can_overwrite(&self, bytes: u64) -> bool {
        let has_one_name = |file: &std::fs::File| file.metadata().is_ok_and(|found| found.nlink() == 1);
        self.file
            .on_pool(move |it| has_one_name(it) && shrink::is_only_handle(it) && extents::are_plain(it, bytes))
            .await
    }
    fn error(&self, operation: &'static str, error: std::io::Error) -> DiskError {
        DiskError::from_io(operation, &self.path, &error)
    }
    /// Runs a kind of flush that the ring does not support on the blocking pool. `self` keeps the descriptor open.
    async fn flush_on_pool(
        &self,
        flush: impl FnOnce(RawFd) -> std::io::Result<()> + Send + 'static,
    ) -> std::io::Result<()> {
        let descriptor = self.file.as_raw_fd();
        blocking(move || flush(descriptor)).await
    }
    fn trusted(&self, flushed: std::io::Result<()>) -> Result<(), DiskError> {
        trust::trusted(flushed, &self.path, self.device())
            .map_err(|error| DiskError::from_io("flush", &self.path, &error))
    }
}

pub(super) async fn open(path: PathBuf, mode: OpenMode) -> Result<RingFile, DiskError> {
    detached(async move {
        let opened = {
            let path = path.clone();
            blocking(move || {
                let file = open_by_name(&path, mode)?;
                FsyncCovers::of(&file).map(|covers| (DirectFile::new(file), covers))
            })
            .await
        };
        let (direct, fsync_covers) = opened.map_err(|error| DiskError::from_io("open", &path, &error))?;
        let file = direct.map_err(|error| match error.raw_os_error() {
            Some(libc::EINVAL) => DiskError::new("open", &path, DiskErrorReason::Io(NO_DIRECT_IO.to_owned())),
            _ => DiskError::from_io("open", &path, &error),
        })?;
        if file.alignment() > BLOCK_BYTES as u64 {
            let reason = format!("its device has blocks of {} bytes, {BLOCK_BYTES} is the most", file.alignment());
            return Err(DiskError::new("open", &path, DiskErrorReason::Io(reason)));
        }
        Ok(RingFile { file, path, fsync_covers, flusher: OnceCell::new() })
    })
    .await
}

fn open_by_name(path: &Path, mode: OpenMode) -> std::io::Result<std::fs::File> {
    let mut options = std::fs::OpenOptions::new();
    options.read(true).write(mode != OpenMode::Read).create_new(mode == OpenMode::CreateNew);
    let file = options.custom_flags(libc::O_NOFOLLOW).mode(0o640).open(reach(path))?;
    if mode != OpenMode::Read {
        defragment::forbid_while_open(&file);
    }
    if mode == OpenMode::TakeOver { await_writes_of_others(&file).map(|()| file) } else { Ok(file) }
}

/// Waits for direct writes that exited processes left in flight. An exiting process does not wait for them: the kernel
/// tears down its rings in the background (`io_ring_exit_work`). We use fallocate because it first waits for all
/// in-flight writes to the inode, on ext4 (`ext4_fallocate`) and on XFS (`xfs_file_fallocate`). It changes nothing if
/// the file's first block exists. fsync does not wait, nor does truncating a file to its current size on ext4. If
/// fallocate is unsupported or the disk is full, there is no fallback and the error is ignored.
fn await_writes_of_others(file: &std::fs::File) -> std::io::Result<()> {
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, 1) {
        Ok(()) | Err(Errno::NOSPC | Errno::DQUOT | Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn write_at(file: &Rc<RingFile>, blocks: Blocks, position: u64) -> Result<(), DiskError> {
    let file = Rc::clone(file);
    detached(async move {
        write_whole(&file, blocks, position, 0).await.map_err(|error| DiskError::from_io("write", &file.path, &error))
    })
    .await
}

pub(super) async fn overwrite_durably(file: &Rc<RingFile>, blocks: Blocks, position: u64) -> Result<(), DiskError> {
    let file = Rc::clone(file);
    detached(async move {
        match write_whole(&file, blocks, position, libc::RWF_DSYNC).await {
            Err(error) if trust::precedes_device(&error, dir::space(file.path.clone()).await.ok()) => {
                Err(DiskError::from_io("write", &file.path, &error))
            }
            // The kernel adds a flush unless FUA is enough, and does not say which of the two has failed.
            written => file.trusted(written),
        }
    })
    .await
}

/// Writes all blocks, resuming after a short write at the first incomplete one.
async fn write_whole(file: &Rc<RingFile>, mut blocks: Blocks, position: u64, flags: i32) -> std::io::Result<()> {
    let (bytes, mut written) = (blocks.bytes(), 0);
    while written < bytes {
        let count = match reactor::write(file, blocks.pieces(), position + written as u64, flags).await {
            // Some kernels pass this on when the device's queue is full, instead of retrying.
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            count => count?,
        };
        if count < BLOCK_BYTES {
            let reason = format!("only {} of {bytes} bytes at {position}", written + count);
            return Err(std::io::Error::other(reason));
        }
        blocks.advance(count - count % BLOCK_BYTES);
        written = bytes - blocks.bytes();
    }
    Ok(())
}

/// Reads `bytes`, resuming after a short read unless that has reached the end of the file.
pub(super) async fn read_at(file: &Rc<RingFile>, position: u64, bytes: usize) -> Result<IoBuffer, DiskError> {
    let (mut buffer, mut have) = (IoBuffer::uncleared(bytes), 0);
    loop {
        let read = reactor::read(file, buffer, have, position + have as u64).await;
        let (filled, count) = read.map_err(|error| DiskError::from_io("read", &file.path, &error))?;
        (buffer, have) = (filled, have + count);
        if have == bytes || position + have as u64 >= size(file).await? {
            buffer.cut(have);
            return Ok(buffer);
        }
        if count < BLOCK_BYTES {
            let reason = format!("only {have} of {bytes} bytes at {position}");
            return Err(DiskError::new("read", &file.path, DiskErrorReason::Io(reason)));
        }
        have -= have % BLOCK_BYTES;
    }
}

pub(super) async fn flush(file: &Rc<RingFile>) -> Result<(), DiskError> {
    let file = Rc::clone(file);
    detached(async move {
        let flushed = match file.fsync_covers {
            FsyncCovers::Everything | FsyncCovers::Itself => reactor::fdatasync(&file).await,
            covers => file.flush_on_pool(move |descriptor| covers.flush(&descriptor)).await,
        };
        file.trusted(flushed)
    })
    .await
}

pub(super) async fn flush_overwrites(file: &Rc<RingFile>) -> Result<(), DiskError> {
    let flusher = file.flusher.get().expect("the file shares its flushes");
    if !flusher.cache.is_volatile() {
        return file.trusted(Ok(()));
    }
    let (file, flushed) = (Rc::clone(file), flusher.flush());
    detached(async move { file.trusted(flushed.await) }).await
}

pub(super) async fn allocate(file: &Rc<RingFile>, blocks: Range<u64>) -> Result<(), DiskError> {
    let file = Rc::clone(file);
    detached(async move {
        let allocated = reactor::fallocate(&file, blocks.start, blocks.end - blocks.start).await;
        allocated.map_err(|error| file.error("allocate", error))
    })
    .await
}

pub(super) async fn set_size(file: &Rc<RingFile>, bytes: u64) -> Result<(), DiskError> {
    let file = Rc::clone(file);
    detached(async move { file.file.set_size(bytes).await.map_err(|error| file.error("set size", error)) }).await
}

pub(super) async fn size(file: &Rc<RingFile>) -> Result<u64, DiskError> {
    file.file.size().await.map_err(|error| file.error("size", error))
}

pub(super) async fn close(file: Rc<RingFile>) -> Result<(), DiskError> {
    let Ok(RingFile { file, path, .. }) = Rc::try_unwrap(file) else { return Ok(()) };
    detached(async move { file.close().await.map_err(|error| DiskError::from_io("close", &path, &error)) }).await
}

thread_local! {
    static IN_FLIGHT: Cell<usize> = const { Cell::new(0) };
    static DRAIN_WAITERS: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
    static FAILURE_WAITERS: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
}

/// Runs `operation` to completion, even if the returned future is dropped.
pub(super) async fn detached<T: 'static>(operation: impl Future<Output = T> + 'static) -> T {
    IN_FLIGHT.set(IN_FLIGHT.get() + 1);
    reactor::uncancelled(Box::pin(operation.inspect(|_| on_ended()))).await
}

fn on_ended() {
    IN_FLIGHT.set(IN_FLIGHT.get() - 1);
    if IN_FLIGHT.get() == 0 {
        DRAIN_WAITERS.take().into_iter().for_each(Waker::wake);
    }
    if trust::failure().is_some() {
        FAILURE_WAITERS.take().into_iter().for_each(Waker::wake);
    }
}

/// Waits until every detached operation of this thread has ended.
pub(super) async fn drained() {
    poll_fn(|context| {
        if IN_FLIGHT.get() == 0 {
            return Poll::Ready(());
        }
        DRAIN_WAITERS.with_borrow_mut(|waiters| waiters.push(context.waker().clone()));
        Poll::Pending
    })
    .await;
}

/// Waits until this thread knows of a failed flush, and returns what failed.
pub(super) async fn flush_failed() -> String {
    poll_fn(|context| match trust::failure() {
        Some(what) => Poll::Ready(what.to_owned()),
        None => {
            FAILURE_WAITERS.with_borrow_mut(|waiters| waiters.push(context.waker().clone()));
            Poll::Pending
        }
    })
    .await
}

/// Runs a system call that the ring does not offer, on the executor's pool.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    // The types are erased, so that the pool's code is compiled once, and not for each job.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(move || Box::new(work()));
    *reactor::unblock(work).await.downcast().expect("the work returns this type")
}
