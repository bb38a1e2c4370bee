//! Decompresses records piece by piece, so that the caller can do other work in between and never holds all of them.
//!
//! *Invariants*: a step handles at most [`PIECE_BYTES`], or one block of lz4 (at most 4 MiB), zstd (128 KiB) or snappy.
//! A stream uses little more memory than the smaller of its limit and [`DECOMPRESSED_BYTES_MAX`]. Only a snappy block
//! or a zstd window can be that large.

use std::ops::Range;

use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::{DecompressError, corrupt, gzip, lz4, snappy};
use crate::batch::{Compression, DECOMPRESSED_BYTES_MAX};

const PIECE_BYTES: usize = 64 << 10;

/// The buffer and the zstd context that one stream after the other uses. They are allocated at their first use.
#[derive(Default)]
pub struct Decoder {
    buffer: Vec<u8>,
    zstd: Option<DCtx<'static>>,
}

/// The decompressed bytes of one batch.
pub(crate) struct Stream<'a> {
    source: Source<'a>,
    buffer: &'a mut Vec<u8>,
    /// The part of `buffer` that is decompressed and not handed out yet.
    ready: Range<usize>,
    decompressed_bytes: usize,
    bytes_max: usize,
    /// The most memory that the decoder may hold, which limits the size of a snappy block or a zstd window.
    decoder_bytes_max: usize,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Gzip(gzip::Members<'a>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Frame<'a>),
    Zstd(ZstdFrames<'a>),
}

struct ZstdFrames<'a> {
    context: &'a mut DCtx<'static>,
    rest: &'a [u8],
    is_in_frame: bool,
}

impl<'a> Stream<'a> {
    /// The stream fails after `bytes_max` decompressed bytes, unless `input` is uncompressed.
    pub(crate) fn new(
        decoder: &'a mut Decoder,
        codec: Compression,
        input: &'a [u8],
        bytes_max: usize,
    ) -> Result<Self, DecompressError> {
        let source = match codec {
            Compression::None => Source::Plain(input),
            Compression::Gzip => Source::Gzip(gzip::Members::new(input)),
            Compression::Snappy => Source::Snappy(snappy::Blocks::new(input)?),
            Compression::Lz4 => Source::Lz4(lz4::Frame::new(input)?),
            Compression::Zstd => {
                let context = decoder.zstd.get_or_insert_with(DCtx::create);
                // The previous stream may have ended within a frame.
                context.reset(ResetDirective::SessionOnly).map_err(bad_zstd)?;
                Source::Zstd(ZstdFrames { context, rest: input, is_in_frame: false })
            }
        };
        let decoder_bytes_max = bytes_max.min(DECOMPRESSED_BYTES_MAX);
        Ok(Stream {
            source,
            buffer: &mut decoder.buffer,
            ready: 0..0,
            decompressed_bytes: 0,
            bytes_max,
            decoder_bytes_max,
        })
    }

    /// Makes the stream fail if its decoder needs much more memory than `bytes`.
    pub(crate) fn with_memory_limit(self, bytes: usize) -> Self {
        Stream { decoder_bytes_max: self.decoder_bytes_max.min(bytes), ..self }
    }

    /// The next piece, which may be empty. `None`: the input has ended where its format allows that.
    pub(crate) fn next_piece(&mut self) -> Result<Option<&[u8]>, DecompressError> {
        if let Source::Plain(rest) = &mut self.source {
            return Ok(rest.split_off(..rest.len().min(PIECE_BYTES)).filter(|piece| !piece.is_empty()));
        }
        if self.ready.is_empty() {
            let Some(bytes) = self.decompress_some()? else { return Ok(None) };
            self.decompressed_bytes += bytes;
            self.check_size(self.decompressed_bytes)?;
            self.ready = 0..bytes;
        }
        let piece = self.ready.start..self.ready.end.min(self.ready.start + PIECE_BYTES);
        self.ready.start = piece.end;
        Ok(Some(&self.buffer[piece]))
    }

    /// Whether the input has turned out to be gzip with several members.
    pub(crate) fn has_several_gzip_members(&self) -> bool {
        matches!(&self.source, Source::Gzip(members) if members.has_several())
    }

    fn decompress_some(&mut self) -> Result<Option<usize>, DecompressError> {
        match &mut self.source {
            Source::Plain(_) => Ok(None),
            Source::Gzip(members) => members.read(first_of(self.buffer, PIECE_BYTES)),
            Source::Lz4(frame) => frame.read(first_of(self.buffer, frame.block_bytes_max())),
            Source::Zstd(frames) => frames.read(first_of(self.buffer, PIECE_BYTES)),
            Source::Snappy(blocks) => {
                let Some(block) = blocks.next_block()? else { return Ok(None) };
                at_most(block.bytes, self.decoder_bytes_max)?;
                block.decompress(first_of(self.buffer, block.bytes))?;
                Ok(Some(block.bytes))
            }
        }
    }

    fn check_size(&self, bytes: usize) -> Result<(), DecompressError> {
        // zstd reserves the window that a frame asks for, up to 128 MiB, but touches only as much as it has decompressed.
        if matches!(&self.source, Source::Zstd(frames) if frames.context.sizeof() > self.decoder_bytes_max) {
            at_most(bytes, self.decoder_bytes_max)?;
        }
        at_most(bytes, self.bytes_max)
    }
}

impl ZstdFrames<'_> {
    fn read(&mut self, out: &mut [u8]) -> Result<Option<usize>, DecompressError> {
        if self.rest.is_empty() && !self.is_in_frame {
            return Ok(None);
        }
        let mut input = InBuffer::around(&self.rest[..self.rest.len().min(PIECE_BYTES)]);
        let mut output = OutBuffer::around(out);
        self.is_in_frame = self.context.decompress_stream(&mut output, &mut input).map_err(bad_zstd)? != 0;
        if self.is_in_frame && self.rest.is_empty() && output.pos() == 0 {
            return Err(corrupt(Compression::Zstd, "a frame is cut"));
        }
        self.rest = &self.rest[input.pos()..];
        Ok(Some(output.pos()))
    }
}

/// The first `bytes` of `buffer`, whatever they contain.
fn first_of(buffer: &mut Vec<u8>, bytes: usize) -> &mut [u8] {
    if buffer.len() < bytes {
        *buffer = vec![0; bytes.next_multiple_of(PIECE_BYTES)];
    }
    &mut buffer[..bytes]
}

fn at_most(bytes: usize, bytes_max: usize) -> Result<(), DecompressError> {
    if bytes > bytes_max { Err(DecompressError::TooLarge { bytes_max }) } else { Ok(()) }
}

fn bad_zstd(code: zstd_safe::ErrorCode) -> DecompressError {
    corrupt(Compression::Zstd, zstd_safe::get_error_name(code))
}

#[cfg(test)]
mod tests;
