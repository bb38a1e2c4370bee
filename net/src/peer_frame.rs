//! Frames between brokers: `u32 length | u32 CRC-32C of the body | body`, integers big-endian.
//!
//! *Which core*: the connection's.
//! *Invariants*: no memory is allocated for a body before its length is checked; a body with a wrong CRC is never
//! returned. After an error the stream can only be closed.
//! *Not here*: what is in a frame.
//! *Why* a CRC besides TCP's checksum: the latter misses about one damaged segment in ten thousand, and brokers store
//! what they receive.

use std::io;

use bytes::{Buf, Bytes, BytesMut};

use crate::stream::{ReadHalf, WriteHalf};

pub const HEADER_BYTES: usize = 8;
/// Initial and maximum size of a read. A read exceeds the maximum only for a body that is known to be larger.
const READ_BYTES: usize = 16 << 10;
const READ_BYTES_MAX: usize = 128 << 10;
/// How far a read goes beyond a large frame.
const BEYOND_BYTES: usize = 1 << 10;

#[derive(Debug, thiserror::Error)]
pub enum PeerFrameError {
    /// The socket failed, or the peer closed it within a frame.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("a frame of {bytes} bytes, at most {max} are allowed")]
    TooLarge {
        /// The length that the peer announced.
        bytes: usize,
        max: usize,
    },
    #[error("a frame whose checksum does not fit its {0} bytes")]
    Corrupt(usize),
}

#[derive(Clone, Copy)]
struct Header {
    bytes: usize,
    crc: u32,
}

impl Header {
    fn read(mut header: &[u8], bytes_max: usize) -> Result<Header, PeerFrameError> {
        let bytes = header.get_u32() as usize;
        if bytes > bytes_max {
            return Err(PeerFrameError::TooLarge { bytes, max: bytes_max });
        }
        Ok(Header { bytes, crc: header.get_u32() })
    }

    fn check(self, crc: u32) -> Result<(), PeerFrameError> {
        if crc == self.crc { Ok(()) } else { Err(PeerFrameError::Corrupt(self.bytes)) }
    }
}

/// The header of a body that is sent in parts.
pub fn header(body: &[&[u8]]) -> [u8; HEADER_BYTES] {
    let crc = body.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
    header_with(body.iter().map(|part| part.len()).sum(), crc)
}

/// The header of a body that is read by [`PeerFrameReader::next_checked_by`].
pub fn header_with(bytes: usize, crc: u32) -> [u8; HEADER_BYTES] {
    let bytes = u32::try_from(bytes).expect("the sender keeps a frame far below 4 GiB");
    let mut out = [0; HEADER_BYTES];
    out[..4].copy_from_slice(&bytes.to_be_bytes());
    out[4..].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Writes one frame, its body in parts.
pub async fn write(stream: &mut WriteHalf, body: &[&[u8]]) -> io::Result<()> {
    let header = header(body);
    let mut slices = smallvec::SmallVec::<_, 8>::from([&header[..]]);
    slices.extend(body);
    stream.write_all_vectored(&slices).await
}

/// Reads one frame and not a byte beyond it, so that another reader can continue on the stream; `None`: the peer closed
/// the stream before the frame.
pub async fn read_exactly(stream: &mut ReadHalf, bytes_max: usize) -> Result<Option<Bytes>, PeerFrameError> {
    let mut head = exactly(HEADER_BYTES);
    if !fill(stream, &mut head).await? {
        return Ok(None);
    }
    let header = Header::read(&head, bytes_max)?;
    let mut body = exactly(header.bytes);
    if !fill(stream, &mut body).await? && header.bytes > 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    header.check(crc32c::crc32c(&body))?;
    Ok(Some(body.freeze()))
}

fn exactly(bytes: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(bytes);
    drop(buffer.split_off(bytes));
    buffer
}

/// Fills the buffer to its capacity; false: the stream ended before the first byte.
async fn fill(stream: &mut ReadHalf, buffer: &mut BytesMut) -> io::Result<bool> {
    while buffer.len() < buffer.capacity() {
        if stream.read_buf(buffer).await? == 0 {
            let ended = if buffer.is_empty() { Ok(false) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            return ended;
        }
    }
    Ok(true)
}

pub struct PeerFrameReader {
    stream: ReadHalf,
    buffer: BytesMut,
    bytes_max: usize,
    /// Size of the next read: grows when a read fills it, and shrinks when a read gets far less.
    read_bytes: usize,
    /// Whether the newest frame is larger than any read. The next one probably is too.
    is_large: bool,
}

impl PeerFrameReader {
    pub fn new(stream: ReadHalf, bytes_max: usize) -> PeerFrameReader {
        PeerFrameReader { stream, buffer: BytesMut::new(), bytes_max, read_bytes: READ_BYTES, is_large: false }
    }

    /// Whether the next frame needs more bytes from the socket.
    pub fn needs_more(&self) -> bool {
        match self.buffer.get(..HEADER_BYTES) {
            Some(header) => {
                Header::read(header, self.bytes_max).is_ok_and(|header| self.buffer.len() < HEADER_BYTES + header.bytes)
            }
            None => true,
        }
    }

    /// The next frame's body; `None`: the peer closed the stream between frames. A body that arrived in one read is not
    /// copied. If the future is dropped, nothing is lost: the next call continues.
    pub async fn next(&mut self) -> Result<Option<Bytes>, PeerFrameError> {
        self.next_checked_by(|body| crc32c::crc32c(body)).await
    }

    /// As [`Self::next`], for bodies of which some parts have CRCs of their own.
    pub async fn next_checked_by(
        &mut self,
        checksum: impl FnOnce(&Bytes) -> u32,
    ) -> Result<Option<Bytes>, PeerFrameError> {
        if self.buffer.is_empty() && self.read(HEADER_BYTES).await? == 0 {
            return Ok(None);
        }
        self.fill_to(HEADER_BYTES).await?;
        let header = Header::read(&self.buffer[..HEADER_BYTES], self.bytes_max)?;
        self.is_large = header.bytes > READ_BYTES_MAX;
        self.fill_to(HEADER_BYTES + header.bytes).await?;
        self.buffer.advance(HEADER_BYTES);
        let body = self.buffer.split_to(header.bytes).freeze();
        header.check(checksum(&body))?;
        Ok(Some(body))
    }

    async fn fill_to(&mut self, bytes: usize) -> io::Result<()> {
        while self.buffer.len() < bytes {
            if self.read(bytes - self.buffer.len()).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    /// Reads once, with room for `missing` bytes at least.
    async fn read(&mut self, missing: usize) -> io::Result<usize> {
        if self.is_large {
            return self.read_little_beyond(missing).await;
        }
        let spare = self.buffer.capacity() - self.buffer.len();
        if spare < missing.max(self.read_bytes / 4) {
            self.buffer.reserve(missing.max(self.read_bytes));
        }
        let room = self.buffer.capacity() - self.buffer.len();
        let bytes = self.stream.read_buf(&mut self.buffer).await?;
        if bytes == room {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        } else if bytes < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES);
        }
        Ok(bytes)
    }

    /// What is read of the next frame must be moved to the buffer's start, so this reads hardly more than its header.
    async fn read_little_beyond(&mut self, missing: usize) -> io::Result<usize> {
        let room = missing + BEYOND_BYTES;
        self.buffer.reserve(room);
        drop(self.buffer.split_off(self.buffer.len() + room));
        self.stream.read_buf(&mut self.buffer).await
    }
}

#[cfg(test)]
mod tests;
