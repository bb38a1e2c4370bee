//! Compresses and decompresses the records of a batch with Kafka's four codecs.
//!
//! *Which core*: any thread where it does not block a shard's other tasks, because 1 MiB takes several milliseconds.
//! *Invariants*: the output is never larger than the caller's limit, and little more than that is ever allocated,
//! whatever size the input claims. No input causes a panic.
//! *Not here*: the format of the records (the crate's root), decompression piece by piece (`stream`).

mod gzip;
mod lz4;
mod snappy;
mod stream;

use std::borrow::Cow;
use std::io::{self, Read, Write};

use zstd::zstd_safe;

use crate::batch::Compression;

pub use stream::Decoder;
pub(crate) use stream::Stream;

/// Smallest output buffer that zstd decompression begins with, unless the caller's limit is lower.
const FIRST_GUESS_BYTES: usize = 64 << 10;

/// A codec and its level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Codec {
    pub compression: Compression,
    /// Level of gzip (1 to 9) or zstd (up to 22; lower is faster). `None` is the codec's default. Other codecs have no
    /// levels.
    pub level: Option<i32>,
}

impl From<Compression> for Codec {
    fn from(compression: Compression) -> Codec {
        Codec { compression, level: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    #[error("{codec:?} cannot read the records: {reason}")]
    Corrupt { codec: Compression, reason: String },
    #[error("the records are larger than {bytes_max} bytes when decompressed")]
    TooLarge { bytes_max: usize },
}

/// Compresses `bytes`. Snappy output is raw, without xerial framing.
pub fn compress(codec: impl Into<Codec>, bytes: &[u8]) -> Vec<u8> {
    let Codec { compression, level } = codec.into();
    let written: io::Result<Vec<u8>> = match compression {
        Compression::None => Ok(bytes.to_vec()),
        Compression::Gzip => {
            let level =
                level.and_then(|level| u32::try_from(level).ok()).map(|level| flate2::Compression::new(level.min(9)));
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level.unwrap_or_default());
            encoder.write_all(bytes).and_then(|()| encoder.finish())
        }
        Compression::Snappy => snap::raw::Encoder::new().compress_vec(bytes).map_err(io::Error::other),
        Compression::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            // Without the flush, a short frame would have 8 more bytes, for the size of its content.
            let flushed = encoder.write_all(bytes).and_then(|()| encoder.flush());
            flushed.and_then(|()| encoder.finish().map_err(io::Error::other))
        }
        Compression::Zstd => zstd::bulk::compress(bytes, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)),
    };
    written.expect("memory takes all that is written to it, and a batch is smaller than any codec's limit")
}

pub fn decompress(codec: Compression, bytes: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, DecompressError> {
    let decompressed = match codec {
        Compression::None if bytes.len() > bytes_max => Err(DecompressError::TooLarge { bytes_max }),
        Compression::None => return Ok(Cow::Borrowed(bytes)),
        Compression::Gzip => read_all(codec, flate2::bufread::MultiGzDecoder::new(bytes), bytes_max),
        Compression::Snappy => unsnap(bytes, bytes_max),
        Compression::Lz4 => read_all(codec, lz4_flex::frame::FrameDecoder::new(bytes), bytes_max),
        Compression::Zstd => zstd(bytes, bytes_max),
    };
    decompressed.map(Cow::Owned)
}

fn corrupt(codec: Compression, reason: impl ToString) -> DecompressError {
    DecompressError::Corrupt { codec, reason: reason.to_string() }
}

fn read_all(codec: Compression, reader: impl Read, bytes_max: usize) -> Result<Vec<u8>, DecompressError> {
    let mut out = Vec::new();
    let limited = (bytes_max as u64).saturating_add(1);
    reader.take(limited).read_to_end(&mut out).map_err(|error| corrupt(codec, error))?;
    if out.len() > bytes_max { Err(DecompressError::TooLarge { bytes_max }) } else { Ok(out) }
}

/// Decompresses whole frames: the streaming form would allocate a window as large as the frame claims, up to 128 MiB.
fn zstd(bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>, DecompressError> {
    let mut context = zstd_safe::DCtx::create();
    let claimed = zstd_safe::get_frame_content_size(bytes).ok().flatten();
    let guess = claimed.map_or(bytes.len().saturating_mul(4), |claimed| usize::try_from(claimed).unwrap_or(usize::MAX));
    let mut capacity = guess.max(FIRST_GUESS_BYTES).min(bytes_max);
    loop {
        let mut out = Vec::with_capacity(capacity);
        let error = match context.decompress(&mut out, bytes) {
            Ok(_) => return Ok(out),
            Err(code) => zstd_safe::get_error_name(code),
        };
        // zstd's documented error name for an output buffer that is too small.
        if error != "Destination buffer is too small" {
            return Err(corrupt(Compression::Zstd, error));
        }
        if capacity >= bytes_max {
            return Err(DecompressError::TooLarge { bytes_max });
        }
        capacity = capacity.saturating_mul(4).min(bytes_max);
    }
}

fn unsnap(bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>, DecompressError> {
    let (mut blocks, mut out) = (snappy::Blocks::new(bytes)?, Vec::new());
    while let Some(block) = blocks.next_block()? {
        let start = out.len();
        if start + block.bytes > bytes_max {
            return Err(DecompressError::TooLarge { bytes_max });
        }
        out.resize(start + block.bytes, 0);
        block.decompress(&mut out[start..])?;
    }
    Ok(out)
}

#[cfg(test)]
mod tests;
