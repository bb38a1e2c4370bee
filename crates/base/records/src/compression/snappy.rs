//! Splits snappy data into its blocks.
//!
//! *Why* two forms: under the same codec number, librdkafka writes one raw block, and Java writes the stream format of
//! xerial's library, which is a header and blocks that each follow their length.

use super::{DecompressError, corrupt};
use crate::batch::Compression;

/// First bytes of xerial's stream.
pub(super) const XERIAL_MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
/// Size of xerial's header: the magic, the version and the lowest compatible version.
const XERIAL_HEADER_BYTES: usize = 16;
/// No block grows by more than this factor: its densest element makes 64 bytes out of 3.
const GROWTH_MAX: usize = 22;

pub(super) enum Blocks<'a> {
    Raw(Option<&'a [u8]>),
    Xerial(&'a [u8]),
}

pub(super) struct Block<'a> {
    compressed: &'a [u8],
    /// Decompressed size.
    pub bytes: usize,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(input: &'a [u8]) -> Result<Self, DecompressError> {
        if !input.starts_with(&XERIAL_MAGIC) {
            return Ok(Blocks::Raw(Some(input)));
        }
        input.get(XERIAL_HEADER_BYTES..).map(Blocks::Xerial).ok_or_else(|| bad("its header is cut"))
    }

    pub(super) fn next_block(&mut self) -> Result<Option<Block<'a>>, DecompressError> {
        let compressed = match self {
            Blocks::Raw(block) => block.take(),
            Blocks::Xerial([]) => None,
            Blocks::Xerial(rest) => {
                let length = rest.split_off(..4).and_then(<[u8]>::first_chunk).map(|it| u32::from_be_bytes(*it));
                Some(length.and_then(|length| rest.split_off(..length as usize)).ok_or_else(|| bad("a block is cut"))?)
            }
        };
        compressed.map(Block::new).transpose()
    }
}

impl<'a> Block<'a> {
    fn new(compressed: &'a [u8]) -> Result<Self, DecompressError> {
        let bytes = snap::raw::decompress_len(compressed).map_err(bad)?;
        if bytes > compressed.len().saturating_mul(GROWTH_MAX) {
            return Err(bad("a block claims more bytes than it can hold"));
        }
        Ok(Block { compressed, bytes })
    }

    pub(super) fn decompress(&self, out: &mut [u8]) -> Result<(), DecompressError> {
        snap::raw::Decoder::new().decompress(self.compressed, out).map(drop).map_err(bad)
    }
}

fn bad(reason: impl ToString) -> DecompressError {
    corrupt(Compression::Snappy, reason)
}
