//! Reads gzip data in steps of bounded work.
//!
//! *Why* the input is rationed: empty deflate blocks take time and give no output, so a bound on the output of a step
//! is not enough.

use std::io::{self, BufRead, Read};

use flate2::bufread::GzDecoder;

use super::{DecompressError, corrupt};
use crate::batch::Compression;

/// Input that one step may consume.
const STEP_BYTES: usize = 4 << 10;

/// The members of gzip data; nearly always there is one.
pub(super) struct Members<'a> {
    decoder: Box<GzDecoder<Ration<'a>>>,
    has_several: bool,
}

/// Input that would block after `allowed` bytes.
struct Ration<'a> {
    rest: &'a [u8],
    allowed: usize,
}

impl<'a> Members<'a> {
    pub(super) fn new(input: &'a [u8]) -> Self {
        Members { decoder: Box::new(GzDecoder::new(Ration { rest: input, allowed: 0 })), has_several: false }
    }

    pub(super) fn has_several(&self) -> bool {
        self.has_several
    }

    /// Decompresses some bytes into `out`, and returns their number, which may be 0. `None`: the data has ended.
    pub(super) fn read(&mut self, out: &mut [u8]) -> Result<Option<usize>, DecompressError> {
        self.decoder.get_mut().allowed = STEP_BYTES;
        match self.decoder.read(out) {
            Ok(0) if self.decoder.get_ref().rest.is_empty() => Ok(None),
            Ok(0) => {
                let rest = self.decoder.get_ref().rest;
                self.decoder.reset(Ration { rest, allowed: 0 });
                self.has_several = true;
                Ok(Some(0))
            }
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Some(0)),
            Err(error) => Err(corrupt(Compression::Gzip, error)),
        }
    }
}

impl BufRead for Ration<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        match self.allowed {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            allowed => Ok(&self.rest[..allowed.min(self.rest.len())]),
        }
    }

    fn consume(&mut self, bytes: usize) {
        self.rest = &self.rest[bytes..];
        self.allowed -= bytes;
    }
}

impl Read for Ration<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(out)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
