//! Files with direct I/O. Reads, writes and flushes are in `operation`.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use rustix::fs::{AtFlags, OFlags, StatxFlags, fcntl_setfl, fstatfs, statx};

use crate::{operation, pool, unblock};

/// The alignment for file systems that state none.
const SECTOR_BYTES: u32 = 512;

/// A file that is open with O_DIRECT. A drop closes it on the blocking pool, because the last close of a removed file
/// frees its blocks.
pub struct DirectFile {
    /// Shared with the jobs of the blocking pool, which may outlive their futures. `None` only while it is closed.
    file: Option<Arc<File>>,
    device: (u32, u32),
    alignment: u32,
}

impl DirectFile {
    /// Switches `file` to direct I/O; fails with EINVAL if its file system has none. May block.
    pub fn new(file: File) -> io::Result<DirectFile> {
        let status = statx(&file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)?;
        // tmpfs has no cache to bypass, and refuses the flag before Linux 6.6.
        if fstatfs(&file)?.f_type != libc::TMPFS_MAGIC {
            fcntl_setfl(&file, OFlags::DIRECT)?;
        }
        let device = (status.stx_dev_major, status.stx_dev_minor);
        Ok(DirectFile { file: Some(Arc::new(file)), device, alignment: status.stx_dio_offset_align.max(SECTOR_BYTES) })
    }

    /// The major and minor number of the file's device.
    pub fn device(&self) -> (u32, u32) {
        self.device
    }

    /// Positions, lengths and memory must be multiples of this many bytes.
    pub fn alignment(&self) -> u64 {
        self.alignment.into()
    }

    pub async fn size(&self) -> io::Result<u64> {
        operation::size(self.file().clone()).await
    }

    pub async fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.on_pool(move |file| file.set_len(bytes)).await
    }

    /// Runs system calls that the ring lacks.
    pub async fn on_pool<T: Send + 'static>(&self, work: impl FnOnce(&File) -> T + Send + 'static) -> T {
        let file = self.file().clone();
        unblock(move || work(&file)).await
    }

    fn file(&self) -> &Arc<File> {
        self.file.as_ref().expect("it is open")
    }

    /// Unlike a drop, this waits until the file is closed.
    pub async fn close(mut self) -> io::Result<()> {
        match self.file.take().and_then(Arc::into_inner) {
            Some(file) => operation::close(file.into()).await,
            None => Ok(()),
        }
    }
}

impl Drop for DirectFile {
    fn drop(&mut self) {
        if let Some(file) = self.file.take() {
            pool::drop_later(file);
        }
    }
}

impl AsRawFd for DirectFile {
    #[inline]
    fn as_raw_fd(&self) -> RawFd {
        self.file().as_raw_fd()
    }
}
