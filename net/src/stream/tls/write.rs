//! The writing half: cuts the caller's slices into full records, and sends them in large pieces.
//!
//! *Invariants*: only the last record of a write is not full. A connection holds buffers only while it writes.
//! *Why* pieces: the records are sent while they are in the processor's cache, and other tasks can run between them.

use std::cell::Cell;
use std::io;

use super::session::{CONTROL_BYTES_MAX, Session};
use super::{Handle, RECORD_BYTES, RECORD_OVERHEAD_BYTES};

/// The most plain text that is sent with one system call.
const PIECE_BYTES: usize = 8 * RECORD_BYTES;

thread_local! {
    /// A write takes these buffers, and returns them. While it waits for its peer, other writes allocate their own.
    static SPARE: Cell<Buffers> = Cell::default();
}

#[derive(Default)]
struct Buffers {
    /// The plain text of a record that spans slices.
    gathered: Vec<u8>,
    /// Never shortened, because rustls needs initialised memory.
    records: Vec<u8>,
}

/// What is left to write: `first`, then `others`.
struct Unsent<'a> {
    first: &'a [u8],
    others: &'a [&'a [u8]],
    bytes: usize,
}

pub(in crate::stream) struct TlsWrite {
    pub(super) shared: Handle,
}

impl TlsWrite {
    pub(in crate::stream) async fn write_all_vectored(&self, slices: &[&[u8]]) -> io::Result<()> {
        if !self.shared.may_send.replace(false) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let mut unsent = Unsent { first: &[], others: slices, bytes: slices.iter().map(|slice| slice.len()).sum() };
        while unsent.bytes > 0 {
            let mut buffers = SPARE.take();
            let bytes = buffers.encrypt_piece(&mut self.shared.session.borrow_mut(), &mut unsent)?;
            if bytes < buffers.records.len() / 8 {
                // A peer that does not read a few bytes must not hold the large buffers.
                let records = buffers.records[..bytes].to_vec();
                SPARE.set(buffers);
                self.shared.transport.write_all_vectored(&[&records]).await?;
            } else {
                self.shared.transport.write_all_vectored(&[&buffers.records[..bytes]]).await?;
                SPARE.set(buffers);
            }
            if unsent.bytes > 0 {
                self.shared.transport.yield_if_needed().await;
            }
        }
        self.shared.may_send.set(true);
        Ok(())
    }

    pub(in crate::stream) fn transport(&self) -> &super::PlainWrite {
        &self.shared.transport
    }

    pub(in crate::stream) fn shutdown(&self) {
        self.shared.notify_of_close();
        self.shared.transport.shutdown();
    }
}

impl Buffers {
    /// Encrypts the next piece into `records`, and returns the size of the result.
    fn encrypt_piece(&mut self, session: &mut Session, unsent: &mut Unsent<'_>) -> io::Result<usize> {
        let output = std::mem::take(&mut session.output);
        let mut left = unsent.bytes.min(PIECE_BYTES);
        let size = output.len() + CONTROL_BYTES_MAX + left + left.div_ceil(RECORD_BYTES) * RECORD_OVERHEAD_BYTES;
        if self.records.len() < size {
            self.records = vec![0; size];
        }
        self.records[..output.len()].copy_from_slice(&output);
        let mut end = output.len();
        while left > 0 {
            let plaintext = unsent.take(left.min(RECORD_BYTES), &mut self.gathered);
            end += session.encrypt(plaintext, &mut self.records[end..])?;
            left -= plaintext.len();
        }
        Ok(end)
    }
}

impl<'a> Unsent<'a> {
    /// The next `bytes` bytes. They are copied, into `gathered`, only if they span slices.
    fn take<'b>(&mut self, bytes: usize, gathered: &'b mut Vec<u8>) -> &'b [u8]
    where
        'a: 'b,
    {
        let part = self.take_part(bytes);
        if part.len() == bytes {
            return part;
        }
        gathered.clear();
        gathered.extend_from_slice(part);
        while gathered.len() < bytes {
            gathered.extend_from_slice(self.take_part(bytes - gathered.len()));
        }
        gathered
    }

    /// Up to `bytes_max` bytes of one slice. Some bytes must be left.
    fn take_part(&mut self, bytes_max: usize) -> &'a [u8] {
        while self.first.is_empty() {
            (self.first, self.others) = (self.others[0], &self.others[1..]);
        }
        let (part, rest) = self.first.split_at(self.first.len().min(bytes_max));
        self.first = rest;
        self.bytes -= part.len();
        part
    }
}
