//! Kafka's wire format: versions, the shapes of requests, error codes, and the encoding of responses.

pub(crate) mod api_versions;
pub(crate) mod error;
pub(crate) mod frame;
pub(crate) mod response;
pub(crate) mod schemas;
pub mod shape;

/// Whether the bytes are UTF-8. The test for ASCII comes first, because it is quicker for short names.
#[inline]
pub(crate) fn is_text(bytes: &[u8]) -> bool {
    bytes.is_ascii() || str::from_utf8(bytes).is_ok()
}
