//! Frames: an `i32` length, then that many bytes, as Kafka's clients send them.
//!
//! *Which core*: the connection's.
//! *Invariants*: no memory is allocated for a body before its length is checked and the caller has asked for the body.
//! Beside such a body, a reader has a few KiB, or a larger buffer that a budget has granted.
//! *Not here*: what is in a frame.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use runtime::local::{Budget, Permit};

use crate::stream::ReadHalf;

/// Size of the first reads, and so of the buffer that an idle connection holds.
pub const READ_BYTES_MIN: usize = 4 << 10;
/// Largest size of a read, except for a body that is known to be larger.
pub const READ_BYTES_MAX: usize = 64 << 10;
/// A large buffer has the beginning of a frame, and room for a read.
const LARGE_BUFFER_BYTES: usize = 2 * READ_BYTES_MAX;

#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The socket failed, or the peer closed it within a frame.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("a frame of {0} bytes")]
    Negative(i32),
    #[error("a frame of {bytes} bytes, at most {max} are allowed")]
    TooLarge {
        /// The length that the peer announced.
        bytes: usize,
        max: usize,
    },
}

pub struct FrameReader {
    stream: ReadHalf,
    buffer: BytesMut,
    frame_bytes_max: usize,
    /// Size of the next read: doubles whenever a read fills it.
    read_bytes: usize,
    /// Pays for large buffers. Without it, all reads are small.
    buffers: Option<Budget>,
    large_buffer: Option<Permit>,
}

impl FrameReader {
    pub fn new(stream: ReadHalf, frame_bytes_max: usize) -> FrameReader {
        let (buffer, buffers, large_buffer) = Default::default();
        FrameReader { stream, buffer, frame_bytes_max, read_bytes: READ_BYTES_MIN, buffers, large_buffer }
    }

    /// Lets the reader take a large buffer from this budget when it is busy.
    pub fn with_buffers(self, buffers: Budget) -> FrameReader {
        FrameReader { buffers: Some(buffers), ..self }
    }

    /// Returns the stream, and the bytes that were received but not consumed.
    pub fn into_parts(mut self) -> (ReadHalf, BytesMut) {
        self.shrink();
        (self.stream, self.buffer)
    }

    /// Begins with the bytes that an earlier reader of the stream has left.
    pub fn after(self, received: BytesMut) -> FrameReader {
        FrameReader { buffer: received, ..self }
    }

    /// How much of a body of `bytes` fits the reader's own buffer. The caller must pay for more.
    pub fn room_for(&mut self, bytes: usize) -> usize {
        if bytes > READ_BYTES_MIN && self.large_buffer.is_none() {
            self.large_buffer = self.buffers.as_ref().and_then(|budget| budget.try_acquire(LARGE_BUFFER_BYTES));
        }
        bytes.min(self.room())
    }

    fn room(&self) -> usize {
        if self.large_buffer.is_some() { READ_BYTES_MAX } else { READ_BYTES_MIN }
    }

    /// The next frame's length; `None`: the peer closed the stream between frames.
    pub async fn next_length(&mut self) -> Result<Option<usize>, FrameError> {
        // Idle connections may keep half of the large buffers. The rest is for those that are receiving.
        let is_scarce = |budget: &Budget| budget.left() < budget.total() / 2;
        if self.large_buffer.is_some() && self.would_wait_for(1) && self.buffers.as_ref().is_some_and(is_scarce) {
            (self.buffer, self.read_bytes, self.large_buffer) = (BytesMut::new(), READ_BYTES_MIN, None);
        }
        // The readers of a core then take turns with a few buffers, which stay in the processor's cache.
        if self.read_bytes > READ_BYTES_MIN && self.would_wait_for(1) && self.buffer.try_reclaim(self.read_bytes) {
            self.buffer = BytesMut::new();
            self.stream.readable().await?;
        }
        if self.buffer.is_empty() && self.fill(0).await? == 0 {
            return Ok(None);
        }
        self.fill_to(4).await?;
        let length = self.buffer.get_i32();
        let bytes = usize::try_from(length).map_err(|_| FrameError::Negative(length))?;
        if bytes > self.frame_bytes_max {
            return Err(FrameError::TooLarge { bytes, max: self.frame_bytes_max });
        }
        Ok(Some(bytes))
    }

    /// Returns the first `bytes` bytes of the next body without consuming them. The body must be at least that long.
    pub async fn peek(&mut self, bytes: usize) -> Result<&[u8], FrameError> {
        self.fill_to(bytes).await?;
        Ok(&self.buffer[..bytes])
    }

    /// Resolves when the stream ends or fails; what was received stays to be read. To see the end, this reads ahead, so
    /// it never resolves behind `ahead_max` bytes. It may be cancelled.
    pub async fn until_ended(&mut self, ahead_max: usize) {
        while self.buffer.len() < ahead_max {
            if !self.fill(0).await.is_ok_and(|bytes| bytes > 0) {
                return;
            }
        }
        std::future::pending().await
    }

    /// Number of bytes received but not yet consumed. Some of them may belong to later frames.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Allocates memory for the whole next body at once, for a caller that then waits for the body in parts
    /// ([`Self::peek`]).
    pub fn reserve(&mut self, bytes: usize) {
        if self.buffer.capacity() < bytes {
            // A read that leaves room shows that nothing more has arrived.
            self.grow(bytes - self.buffer.len() + READ_BYTES_MIN / 2);
        }
    }

    /// Gives back all memory beyond the bytes that are buffered.
    pub fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Unlike [`BytesMut::reserve`], this takes no more than is asked for.
    fn grow(&mut self, spare: usize) {
        if !self.buffer.try_reclaim(spare) {
            let mut larger = BytesMut::with_capacity(self.buffer.len() + spare);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }

    /// Reads the body whose length [`Self::next_length`] returned. It allocates memory for the whole body: the caller
    /// must first reserve that many bytes in its memory budget, and must limit how long the peer may take. A body that
    /// arrived in one read is not copied.
    pub async fn body(&mut self, bytes: usize) -> Result<Bytes, FrameError> {
        self.fill_to(bytes).await?;
        let body = self.buffer.split_to(bytes).freeze();
        if bytes > self.room() {
            // The memory goes with the body, for which the caller has paid.
            self.shrink();
            // The next body is probably large too, and what is read of it beforehand must be copied.
            self.read_bytes = READ_BYTES_MIN;
        }
        Ok(body)
    }

    /// Whether reading the next `bytes` bytes would wait for the peer, as far as is known without a system call.
    #[inline]
    pub fn would_wait_for(&self, bytes: usize) -> bool {
        self.buffer.len() < bytes && self.stream.is_drained()
    }

    /// The peer has probably sent bytes since the last read, so the next read tries the socket before it waits.
    pub fn expect_bytes(&mut self) {
        self.stream.expect_bytes();
    }

    async fn fill_to(&mut self, bytes: usize) -> Result<(), FrameError> {
        while self.buffer.len() < bytes {
            if self.fill(bytes - self.buffer.len()).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        Ok(())
    }

    /// Reads once, with room for `missing` bytes at least.
    async fn fill(&mut self, missing: usize) -> Result<usize, FrameError> {
        let spare = self.buffer.capacity() - self.buffer.len();
        // Little room would mean many small reads. But a large body that will fit is not copied to avoid those.
        let is_cramped = spare < self.read_bytes / 4 && self.buffer.len() < self.read_bytes;
        if spare < missing.max(1) || is_cramped {
            self.grow(missing.max(self.read_bytes));
        }
        let room = self.buffer.capacity() - self.buffer.len();
        let bytes = self.stream.read_towards(&mut self.buffer, missing).await?;
        if bytes == room && room >= self.read_bytes {
            self.read_bytes = self.room_for(2 * self.read_bytes);
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests;
