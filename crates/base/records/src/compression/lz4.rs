//! Reads an LZ4 frame block by block, and accepts only what all Kafka clients can read: exactly one frame, with
//! independent blocks and an end mark.
//!
//! *Why* not the frame decoder of `lz4_flex`: it accepts more than that, and allocates two buffers for each frame.
//!
//! ```text
//! magic u32 | flags u8 | block size u8 | [content size u64] | header checksum u8 |
//!     (length u32, block, [checksum u32])... | end mark u32 = 0 | [content checksum u32]
//! ```
//! Numbers are little-endian. Source: <https://github.com/lz4/lz4/blob/dev/doc/lz4_Frame_format.md>

use std::hash::Hasher;

use twox_hash::XxHash32;

use super::{DecompressError, corrupt};
use crate::batch::Compression;

const MAGIC: u32 = 0x184d_2204;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;
/// The other flags: version 1, independent blocks, no dictionary.
const REQUIRED_FLAGS: u8 = 0x60;
/// Bit of a block's length: the block is not compressed.
const IS_PLAIN: u32 = 1 << 31;
/// The last bytes of a compressed block are literals, so they are the same before and after decompression.
const LAST_LITERALS: usize = 5;

pub(super) struct Frame<'a> {
    rest: &'a [u8],
    block_bytes_max: usize,
    has_block_checksums: bool,
    claimed_bytes: Option<u64>,
    bytes: u64,
    checksum: Option<XxHash32>,
}

impl<'a> Frame<'a> {
    pub(super) fn new(mut rest: &'a [u8]) -> Result<Self, DecompressError> {
        if take_u32(&mut rest)? != MAGIC {
            return Err(bad("it is no frame"));
        }
        let descriptor = rest;
        let [flags, block_size] = take(&mut rest)?;
        if flags & !(HAS_CONTENT_CHECKSUM | HAS_CONTENT_SIZE | HAS_BLOCK_CHECKSUMS) != REQUIRED_FLAGS {
            return Err(bad("the frame must have version 1, independent blocks and no dictionary"));
        }
        if !matches!(block_size, 0x40 | 0x50 | 0x60 | 0x70) {
            return Err(bad("the block size is unknown"));
        }
        let claimed_bytes = (flags & HAS_CONTENT_SIZE != 0).then(|| take(&mut rest).map(u64::from_le_bytes));
        let claimed_bytes = claimed_bytes.transpose()?;
        let checksum = XxHash32::oneshot(0, &descriptor[..descriptor.len() - rest.len()]);
        if take(&mut rest)? != [checksum.to_le_bytes()[1]] {
            return Err(bad("the header's checksum is wrong"));
        }
        Ok(Frame {
            rest,
            block_bytes_max: 256 << (2 * (block_size >> 4)),
            has_block_checksums: flags & HAS_BLOCK_CHECKSUMS != 0,
            claimed_bytes,
            bytes: 0,
            checksum: (flags & HAS_CONTENT_CHECKSUM != 0).then(|| XxHash32::with_seed(0)),
        })
    }

    /// The size of the buffer that [`Self::read`] needs: 64 KiB to 4 MiB.
    pub(super) fn block_bytes_max(&self) -> usize {
        self.block_bytes_max
    }

    /// Decompresses the next block into `out`, and returns its size. `None`: the frame has ended.
    pub(super) fn read(&mut self, out: &mut [u8]) -> Result<Option<usize>, DecompressError> {
        let length = take_u32(&mut self.rest)?;
        if length == 0 {
            return self.end().map(|()| None);
        }
        let block = self.rest.split_off(..(length & !IS_PLAIN) as usize).ok_or_else(|| bad("a block is cut"))?;
        if block.is_empty() || block.len() > self.block_bytes_max {
            return Err(bad("a block has an impossible size"));
        }
        if self.has_block_checksums && take_u32(&mut self.rest)? != XxHash32::oneshot(0, block) {
            return Err(bad("a block's checksum is wrong"));
        }
        let bytes = if length & IS_PLAIN == 0 {
            let bytes = lz4_flex::block::decompress_into(block, &mut out[..self.block_bytes_max]).map_err(bad)?;
            // Java fails on an empty block, and liblz4 on one that ends with too few literals.
            if bytes == 0 || !block.ends_with(&out[bytes.saturating_sub(LAST_LITERALS)..bytes]) {
                return Err(bad("a block does not end with five literals"));
            }
            bytes
        } else {
            out[..block.len()].copy_from_slice(block);
            block.len()
        };
        self.bytes += bytes as u64;
        if let Some(checksum) = &mut self.checksum {
            checksum.write(&out[..bytes]);
        }
        Ok(Some(bytes))
    }

    fn end(&mut self) -> Result<(), DecompressError> {
        if self.claimed_bytes.is_some_and(|claimed| claimed != self.bytes) {
            return Err(bad("the content has another size than the header says"));
        }
        if let Some(checksum) = &self.checksum
            && take_u32(&mut self.rest)? != checksum.finish_32()
        {
            return Err(bad("the content's checksum is wrong"));
        }
        if self.rest.is_empty() { Ok(()) } else { Err(bad("bytes follow the frame")) }
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], DecompressError> {
    let (taken, rest) = bytes.split_first_chunk().ok_or_else(|| bad("the frame is cut"))?;
    *bytes = rest;
    Ok(*taken)
}

fn take_u32(bytes: &mut &[u8]) -> Result<u32, DecompressError> {
    take(bytes).map(u32::from_le_bytes)
}

fn bad(reason: impl ToString) -> DecompressError {
    corrupt(Compression::Lz4, reason)
}
