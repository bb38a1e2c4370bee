//! The data of one write: whole, aligned blocks from one or more frozen buffers.

use bytes::{Buf, Bytes};
use smallvec::SmallVec;

use super::{BLOCK_BYTES, IoBuffer};

#[derive(Clone)]
pub struct Blocks(SmallVec<Bytes, 2>);

impl Blocks {
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    pub(crate) fn pieces(&self) -> &[Bytes] {
        &self.0
    }
}

impl Buf for Blocks {
    #[inline]
    fn remaining(&self) -> usize {
        self.bytes()
    }

    fn chunk(&self) -> &[u8] {
        self.0.first().map_or(&[], |piece| piece)
    }

    #[inline]
    fn advance(&mut self, mut bytes: usize) {
        while bytes > 0 && bytes >= self.0[0].len() {
            bytes -= self.0.remove(0).len();
        }
        self.0.first_mut().into_iter().for_each(|piece| piece.advance(bytes));
    }
}

impl FromIterator<Bytes> for Blocks {
    fn from_iter<I: IntoIterator<Item = Bytes>>(pieces: I) -> Blocks {
        let blocks = Blocks(pieces.into_iter().filter(|piece| !piece.is_empty()).collect());
        let is_aligned = |piece: &Bytes| (piece.as_ptr().addr() | piece.len()).is_multiple_of(BLOCK_BYTES);
        assert!(!blocks.0.is_empty() && blocks.0.iter().all(is_aligned), "a write of {} bytes", blocks.bytes());
        blocks
    }
}

impl From<IoBuffer> for Blocks {
    fn from(buffer: IoBuffer) -> Blocks {
        Blocks::from_iter([buffer.freeze()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_write_goes_on_within_a_later_piece() {
        let piece = |byte, blocks| IoBuffer::padded(&vec![byte; blocks * BLOCK_BYTES]).freeze();
        let mut blocks = Blocks::from_iter([piece(1, 1), piece(2, 3), piece(3, 1)]);
        blocks.advance(2 * BLOCK_BYTES);
        assert_eq!(blocks.pieces(), [piece(2, 2), piece(3, 1)]);
    }
}
