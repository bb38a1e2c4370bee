//! Iterates over consecutive batches in a buffer.

use super::{BatchError, BatchHeader, validate};

/// Bytes that are not a valid batch, and their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no batch at byte {position}: {error}")]
pub struct BadBatch {
    pub position: usize,
    pub error: BatchError,
}

/// Iterates over batches back to back; see [`batches`].
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    bytes: &'a [u8],
    position: usize,
    is_over: bool,
}

/// Iterates over the batches in `bytes`, checking each with [`validate`]. Stops at the end of the input or after the
/// first error.
pub fn batches(bytes: &[u8]) -> Batches<'_> {
    Batches { bytes, position: 0, is_over: false }
}

impl Batches<'_> {
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<(BatchHeader, &'a [u8]), BadBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = &self.bytes[self.position..];
        if self.is_over || rest.is_empty() {
            return None;
        }
        match validate(rest) {
            Ok(header) => {
                self.position += header.batch_bytes;
                Some(Ok((header, &rest[..header.batch_bytes])))
            }
            Err(error) => {
                self.is_over = true;
                Some(Err(BadBatch { position: self.position, error }))
            }
        }
    }
}
