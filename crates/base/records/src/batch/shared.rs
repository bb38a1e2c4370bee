//! Hands whole batches to a reader without copying them: as slices of the buffers of a log's tail or of the read cache.
//!
//! *Which core*: any. *Invariants*: they keep at most four times their own size alive.

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use super::{BatchHeader, HEADER_BYTES};

#[derive(Clone, Debug, Default)]
pub struct SharedBatches {
    /// A batch may lie in several.
    pieces: SmallVec<Bytes, 1>,
    bytes: usize,
    held_bytes: usize,
}

impl SharedBatches {
    /// Adds a part of a buffer. A small part is copied, because a slice would keep the whole buffer alive.
    pub fn push_part(&mut self, buffer: &Bytes, part: Range<usize>) {
        match 4 * part.len() >= buffer.len() {
            true => self.push(buffer.slice(part), buffer.len()),
            false => self.push_copy(&buffer[part]),
        }
    }

    pub fn push_copy(&mut self, bytes: &[u8]) {
        self.push(Bytes::copy_from_slice(bytes), bytes.len());
    }

    fn push(&mut self, piece: Bytes, held_bytes: usize) {
        self.bytes += piece.len();
        self.held_bytes += held_bytes;
        self.pieces.push(piece);
    }

    pub fn append(&mut self, later: SharedBatches) {
        self.bytes += later.bytes;
        self.held_bytes += later.held_bytes;
        self.pieces.extend(later.pieces);
    }

    pub fn len(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// The memory that they keep alive.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Copies them, if they keep more than their own size alive.
    pub fn shrink_to_fit(&mut self) {
        if self.held_bytes > self.bytes {
            *self = self.pieces.concat().into();
        }
    }

    pub fn pieces(&self) -> &[Bytes] {
        &self.pieces
    }

    /// All in one piece, which is a copy if there are several.
    pub fn joined(&self) -> Bytes {
        if let [only] = self.pieces() { only.clone() } else { self.pieces.concat().into() }
    }

    pub fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        let (mut pieces, mut at) = (self.pieces(), 0);
        std::iter::from_fn(move || {
            while at >= pieces.first()?.len() {
                at -= pieces.split_off_first()?.len();
            }
            let start = &pieces[0][at..];
            let header = match start.len() {
                HEADER_BYTES.. => BatchHeader::parse(start),
                _ => {
                    let rest = start.iter().chain(pieces[1..].iter().flatten());
                    BatchHeader::parse(&Vec::from_iter(rest.take(HEADER_BYTES).copied()))
                }
            };
            header.ok().inspect(|header| at += header.batch_bytes)
        })
    }
}

impl From<Vec<u8>> for SharedBatches {
    fn from(batches: Vec<u8>) -> SharedBatches {
        SharedBatches { bytes: batches.len(), held_bytes: batches.capacity(), pieces: [batches.into()].into() }
    }
}

impl PartialEq for SharedBatches {
    fn eq(&self, other: &SharedBatches) -> bool {
        self.joined() == other.joined()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, NewRecord};

    #[test]
    fn headers_are_found_wherever_the_pieces_are_cut() {
        let all =
            [32, 230, 22].map(|bytes| BatchBuilder::new(5).with(NewRecord::value(&vec![7; bytes])).build()).concat();
        for piece_bytes in 1..=all.len() {
            let mut batches = SharedBatches::default();
            all.chunks(piece_bytes).for_each(|piece| batches.push_copy(piece));
            assert_eq!(Vec::from_iter(batches.headers().map(|header| header.batch_bytes)), [100, 300, 90]);
        }
    }

    #[test]
    fn a_slice_counts_as_its_whole_buffer_and_a_small_part_is_copied() {
        let (buffer, mut batches) = (Bytes::from(vec![1; 1000]), SharedBatches::default());
        batches.push_part(&buffer, 0..249);
        assert!(buffer.is_unique());
        batches.push_part(&buffer, 0..250);
        assert_eq!((batches.len(), batches.held_bytes(), batches.pieces()[1].as_ptr()), (499, 1249, buffer.as_ptr()));
        batches.shrink_to_fit();
        assert!(buffer.is_unique() && batches.held_bytes() == 499);
    }
}
