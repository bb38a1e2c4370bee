//! Files with direct I/O, and the memory for it. Reads, writes and flushes are in `operation`.

use std::io;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsRawFd, RawFd};

use glommio::GlommioError;
use glommio::io::{DmaBuffer, DmaFile, OpenOptions};

use crate::driver::on_glommio;

/// A file that is open with O_DIRECT.
pub struct DirectFile(DmaFile);

impl DirectFile {
    /// Opens the file of `descriptor` once more, for direct I/O. Opening by name would look the name up twice, and
    /// panic if the file was renamed or removed meanwhile.
    pub async fn reopen(descriptor: &impl AsRawFd, is_writable: bool) -> io::Result<DirectFile> {
        let path = format!("/proc/self/fd/{}", descriptor.as_raw_fd());
        awaited(OpenOptions::new().read(true).write(is_writable).dma_open(path)).await.map(DirectFile)
    }

    /// The major and minor number of the file's device.
    pub fn device(&self) -> (u32, u32) {
        (self.0.dev_major(), self.0.dev_minor())
    }

    /// Positions, lengths and memory must be multiples of this many bytes.
    pub fn alignment(&self) -> u64 {
        self.0.alignment()
    }

    pub async fn size(&self) -> io::Result<u64> {
        awaited(self.0.file_size()).await
    }

    pub async fn set_size(&self, bytes: u64) -> io::Result<()> {
        awaited(self.0.truncate(bytes)).await
    }

    pub async fn close(self) -> io::Result<()> {
        awaited(self.0.close()).await
    }
}

impl AsRawFd for DirectFile {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// Returns the system's error if there is one: glommio's message has the path that it was given, such as
/// /proc/self/fd/12.
async fn awaited<T>(operation: impl Future<Output = Result<T, GlommioError<()>>>) -> io::Result<T> {
    on_glommio(operation).await.map_err(|error| match error.raw_os_error() {
        Some(errno) => io::Error::from_raw_os_error(errno),
        None => io::Error::other(error.to_string()),
    })
}

/// Memory that is aligned for direct I/O.
pub struct AlignedMemory(DmaBuffer);

impl AlignedMemory {
    pub fn zeroed(bytes: usize) -> AlignedMemory {
        let mut memory = glommio::allocate_dma_buffer_global(bytes);
        memory.as_bytes_mut().fill(0);
        AlignedMemory(memory)
    }
}

impl Deref for AlignedMemory {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl DerefMut for AlignedMemory {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        self.0.as_bytes_mut()
    }
}
