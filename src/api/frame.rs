//! An encoded response. Large fields are not copied into it, but kept by reference.
//!
//! *Which core*: the shard that owns the connection.
//! *Invariants*: the pieces, joined in order, are the same bytes that an ordinary buffer would hold.
//! *Not here*: what a response says; writing it (`connection`).
//! *Why*: a fetch response is almost entirely records, and the extra copy took a seventh of the broker's time.

use bytes::buf::UninitSlice;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::buf::ByteBufMut;
use smallvec::SmallVec;

/// The pieces of a frame, in order.
pub(crate) type Frame = SmallVec<[Bytes; 1]>;

/// Smallest field that is kept by reference; smaller ones are cheaper to copy.
pub(super) const LARGE_FIELD_BYTES_MIN: usize = 4096;

/// A buffer for encoders. It gets the large fields in advance, in the order in which they are encoded, and keeps them
/// by reference.
pub(super) struct FrameWriter<'a> {
    encoded: BytesMut,
    awaited: &'a [Bytes],
    /// The large fields written so far, each with the position in `encoded` at which it belongs.
    taken: SmallVec<[(usize, Bytes); 1]>,
}

impl<'a> FrameWriter<'a> {
    /// `bytes` is the size of the whole response, large fields included.
    pub(super) fn new(bytes: usize, large_fields: &'a [Bytes]) -> FrameWriter<'a> {
        let by_reference: usize = large_fields.iter().map(Bytes::len).sum();
        let encoded = BytesMut::with_capacity(bytes.saturating_sub(by_reference));
        FrameWriter { encoded, awaited: large_fields, taken: SmallVec::new() }
    }
    pub(super) fn len(&self) -> usize {
        self.encoded.len() + self.taken.iter().map(|(_, field)| field.len()).sum::<usize>()
    }
    /// Returns the frame. Writes `length` into its first four bytes.
    pub(super) fn finish(mut self, length: i32) -> Frame {
        debug_assert!(self.awaited.is_empty(), "a large field was copied, or never came");
        self.encoded[..4].copy_from_slice(&length.to_be_bytes());
        let (mut rest, mut at) = (self.encoded.freeze(), 0);
        let mut frame = Frame::new();
        for (before, field) in self.taken {
            frame.push(rest.split_to(before - at));
            frame.push(field);
            at = before;
        }
        frame.push(rest);
        frame.retain(|piece| !piece.is_empty());
        frame
    }
}

// SAFETY: all writable memory is that of `encoded`, which implements `BufMut` itself.
unsafe impl BufMut for FrameWriter<'_> {
    fn remaining_mut(&self) -> usize {
        self.encoded.remaining_mut()
    }
    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: this function's caller gives the same guarantee.
        unsafe { self.encoded.advance_mut(count) }
    }
    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.encoded.chunk_mut()
    }
    fn put_slice(&mut self, bytes: &[u8]) {
        match self.awaited.split_first() {
            Some((field, rest)) if std::ptr::eq::<[u8]>(&field[..], bytes) => {
                self.taken.push((self.encoded.len(), field.clone()));
                self.awaited = rest;
            }
            Some(_) | None => self.encoded.put_slice(bytes),
        }
    }
}

/// Lets codecs leave gaps and fill them later. A gap never spans a field that is kept by reference.
impl ByteBufMut for FrameWriter<'_> {
    fn offset(&self) -> usize {
        self.encoded.offset()
    }
    fn seek(&mut self, offset: usize) {
        self.encoded.seek(offset);
    }
    fn range(&mut self, range: std::ops::Range<usize>) -> &mut [u8] {
        self.encoded.range(range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::protocol::Encodable;

    #[test]
    fn large_records_are_not_copied_and_the_frame_matches_the_codec() {
        let records = [5000, 3, 9000].map(|bytes| Bytes::from(vec![bytes as u8; bytes]));
        let partition = |records: &Bytes| PartitionData::default().with_records(Some(records.clone()));
        let topic = FetchableTopicResponse::default().with_partitions(records.iter().map(partition).collect());
        let response = FetchResponse::default().with_responses(vec![topic]);
        let large = [records[0].clone(), records[2].clone()];
        for version in [4, 11, 12, 18] {
            let mut whole = BytesMut::from(&[0, 0, 0, 9][..]);
            response.encode(&mut whole, version).expect("it is valid");
            let mut writer = FrameWriter::new(20_000, &large);
            writer.put_i32(0);
            response.encode(&mut writer, version).expect("it is valid");
            assert_eq!(writer.len(), whole.len());
            let frame = writer.finish(9);
            assert_eq!(frame.concat(), whole);
            assert_eq!((frame[1].as_ptr(), frame[3].as_ptr()), (large[0].as_ptr(), large[1].as_ptr()));
        }
    }
}
