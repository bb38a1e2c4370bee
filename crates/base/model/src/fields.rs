//! The fields of the records that coordinators store, and of the consumer protocol, in Kafka's two encodings.
//!
//! Integers are big-endian. In the older encoding, a string has an i16 length (-1 for null), and bytes and arrays have an
//! i32 length. In the *flexible* one, each length is an unsigned varint of the length plus one (0 for null), and tagged
//! fields end each structure.
//!
//! *Invariants*: input is not trusted: a length is checked against the remaining bytes before memory is allocated for it.
//! *Not here*: requests and responses, which have a generated codec.

pub mod flexible;
mod reader;

pub use reader::Reader;

/// A key or value that does not match the schema of its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed record: {0}")]
pub struct Malformed(pub &'static str);

pub fn put_i16(out: &mut Vec<u8>, value: i16) {
    out.extend_from_slice(&value.to_be_bytes());
}

pub fn put_i32(out: &mut Vec<u8>, value: i32) {
    out.extend_from_slice(&value.to_be_bytes());
}

pub fn put_i64(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(&value.to_be_bytes());
}

/// Writes a string, truncating it if its length does not fit into an `i16`. This is only a safeguard: coordinators refuse
/// requests with such strings.
pub fn put_string(out: &mut Vec<u8>, text: &str) {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    put_i16(out, text.len() as i16);
    out.extend_from_slice(text.as_bytes());
}

pub fn put_nullable_string(out: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => put_string(out, text),
        None => put_i16(out, -1),
    }
}

/// Writes a length as an `i32`. It always fits: requests are far smaller than 2 GiB.
pub fn put_length(out: &mut Vec<u8>, length: usize) {
    put_i32(out, i32::try_from(length).unwrap_or(i32::MAX));
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len());
    out.extend_from_slice(bytes);
}
