//! Writes a response. Large fields are not copied into it, but kept by reference.
//!
//! *Which core*: the shard that owns the connection.
//! *Why* Produce and Fetch write their usual fields themselves: the library needs records in one piece, and several
//! allocations for each partition. Property tests compare both with the library.

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::Encodable;
use smallvec::SmallVec;
use uuid::Uuid;

use crate::{Close, Header};

/// The pieces of a frame, in order.
pub(crate) type Frame = SmallVec<Bytes, 1>;

/// Smallest field that is kept by reference; smaller ones are cheaper to copy.
pub(crate) const LARGE_FIELD_BYTES_MIN: usize = 4096;
/// First version of Produce and Fetch that names topics by their ids (KIP-516).
pub(crate) const TOPIC_IDS_SINCE: i16 = 13;

pub(crate) struct FrameWriter {
    pub(crate) out: Vec<u8>,
    pub(crate) version: i16,
    /// Whether lengths are compact, and structs end with tagged fields (KIP-482).
    is_flexible: bool,
    /// The large fields, each with the position in `out` at which it belongs.
    large: Vec<(usize, Bytes)>,
}

impl FrameWriter {
    /// Begins the response to a request, with room for a body of `bytes` beside its large fields.
    pub(crate) fn new(header: Header, bytes: usize) -> FrameWriter {
        let version = header.codec_version();
        // KIP-511: an ApiVersions response has header version 0 in every version, so that any client can read it.
        let is_flexible = header.key.response_header_version(version) > 0;
        let mut writer = FrameWriter { out: Vec::with_capacity(bytes + 9), version, is_flexible, large: Vec::new() };
        writer.out.put_i32(0);
        writer.out.put_i32(header.correlation_id);
        writer.end_struct();
        writer
    }

    pub(crate) fn encode(&mut self, value: &impl Encodable) -> Result<(), Close> {
        value.encode(&mut self.out, self.version).map_err(|error| Close::Encode(error.to_string()))
    }

    /// The length of an array, or of bytes.
    pub(crate) fn length(&mut self, length: usize) {
        if self.is_flexible { self.varint(length + 1) } else { self.out.put_i32(length as i32) }
    }

    pub(crate) fn text(&mut self, text: Option<&[u8]>) {
        match self.is_flexible {
            true => self.varint(text.map_or(0, |text| text.len() + 1)),
            false => self.out.put_i16(text.map_or(-1, |text| text.len() as i16)),
        }
        self.out.put_slice(text.unwrap_or_default());
    }

    pub(crate) fn topic(&mut self, name: &str, id: Uuid) {
        if self.version >= TOPIC_IDS_SINCE {
            self.out.put_slice(id.as_bytes())
        } else {
            self.text(Some(name.as_bytes()))
        }
    }

    pub(crate) fn piece(&mut self, piece: &Bytes) {
        match piece.len() {
            LARGE_FIELD_BYTES_MIN.. => self.large.push((self.out.len(), piece.clone())),
            _ => self.out.put_slice(piece),
        }
    }

    /// Ends a struct without tagged fields.
    pub(crate) fn end_struct(&mut self) {
        if self.is_flexible {
            self.out.push(0);
        }
    }

    /// Ends a response whose tagged field 0 lists the `endpoints` of other leaders (KIP-951).
    pub(crate) fn end_with(&mut self, endpoints: &[impl Encodable]) -> Result<(), Close> {
        if endpoints.is_empty() {
            self.end_struct();
            return Ok(());
        }
        let start = self.out.len();
        self.length(endpoints.len());
        endpoints.iter().try_for_each(|endpoint| self.encode(endpoint))?;
        let (count, tag, field) = (1, 0, self.out.split_off(start));
        [count, tag, field.len()].into_iter().for_each(|number| self.varint(number));
        self.out.extend(field);
        Ok(())
    }

    fn varint(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.out.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.out.push(number as u8);
    }

    pub(crate) fn finish(mut self) -> Result<Frame, Close> {
        let bytes = self.out.len() - 4 + self.large.iter().map(|(_, field)| field.len()).sum::<usize>();
        let length = i32::try_from(bytes).map_err(|_| Close::Encode(format!("{bytes} bytes")))?;
        self.out[..4].copy_from_slice(&length.to_be_bytes());
        // Shrinking takes longer than the small allocation that `Bytes` makes for spare capacity.
        if self.out.len() < self.out.capacity() / 2 {
            self.out.shrink_to_fit();
        }
        let (mut rest, mut at) = (Bytes::from(self.out), 0);
        let mut frame = Frame::with_capacity(2 * self.large.len() + 1);
        for (before, field) in self.large {
            frame.extend([rest.split_to(before - at), field]);
            at = before;
        }
        frame.push(rest);
        Ok(frame)
    }
}

/// The frame that the library makes of a response.
#[cfg(test)]
pub(crate) fn by_library(header: Header, response: &impl Encodable) -> Vec<u8> {
    let mut out = Vec::new();
    let head = kafka_protocol::messages::ResponseHeader::default().with_correlation_id(header.correlation_id);
    head.encode(&mut out, header.key.response_header_version(header.version)).expect("a valid header");
    response.encode(&mut out, header.version).expect("a valid response");
    [&(out.len() as i32).to_be_bytes()[..], &out].concat()
}
