//! The writing half: cuts the caller's slices into full records, and sends them in large pieces.
//!
//! *Invariants*: only the last record of a write is not full. A connection holds buffers only while it writes.
//! *Why* pieces: the records are sent while they are in the processor's cache, and other tasks can run between them.
//! *Why* the addresses of the buffers matter: rustls copies each record into a buffer of its own, which begins at a page,
//! and then out of it. AMD's Zen 3 and 4 copy twenty times slower if the destination lies 1 to 31 bytes further into its
//! page than the source (glibc's bug 30994).

use std::cell::Cell;
use std::io;

use super::session::{CONTROL_BYTES_MAX, Session};
use super::{Handle, RECORD_BYTES, RECORD_OVERHEAD_BYTES};
use crate::stream::Unsent;

/// The most plain text that is sent with one system call.
const PIECE_BYTES: usize = 8 * RECORD_BYTES;
const PAGE_BYTES: usize = 4 << 10;
/// Where rustls puts the plain text in its buffer: after the record's header.
const RECORD_HEADER_BYTES: usize = 5;
/// Our buffers have their data this far into a page, where no copy from or to rustls's buffer is slow.
const POSITION_IN_PAGE: usize = 64;

thread_local! {
    /// A write takes these buffers, and returns them. While it waits for its peer, other writes allocate their own.
    static SPARE: Cell<Buffers> = Cell::default();
}

#[derive(Default)]
struct Buffers {
    /// The plain text of a record that cannot be encrypted where it lies.
    gathered: PlacedBuffer,
    records: PlacedBuffer,
}

/// A buffer whose data begins at [`POSITION_IN_PAGE`]. It is never shortened, because rustls needs initialised memory.
#[derive(Default)]
struct PlacedBuffer(Vec<u8>);

/// What is left to encrypt: `first`, then `others`.
struct Plaintext<'a> {
    first: &'a [u8],
    others: &'a [&'a [u8]],
    bytes: usize,
}

pub(in crate::stream) struct TlsWrite {
    pub(super) shared: Handle,
}

impl TlsWrite {
    pub(in crate::stream) async fn write_all_vectored(&self, slices: &[&[u8]]) -> io::Result<()> {
        let mut plaintext = self.begin(slices)?;
        while plaintext.bytes > 0 {
            let mut buffers = SPARE.take();
            let capacity = buffers.records.0.len();
            let records = buffers.encrypt_piece(&mut self.shared.session.borrow_mut(), &mut plaintext)?;
            if records.len() < capacity / 8 {
                // A peer that does not read a few bytes must not hold the large buffers.
                let records = records.to_vec();
                SPARE.set(buffers);
                self.shared.transport.write_all_vectored(&[&records]).await?;
            } else {
                self.shared.transport.write_all_vectored(&[records]).await?;
                SPARE.set(buffers);
            }
            if plaintext.bytes > 0 {
                self.shared.transport.yield_if_needed().await;
            }
        }
        self.shared.may_send.set(true);
        Ok(())
    }

    pub(in crate::stream) fn begin_write(&self, slices: &[&[u8]]) -> io::Result<Unsent> {
        let mut plaintext = self.begin(slices)?;
        let (mut buffers, mut unsent) = (SPARE.take(), Vec::new());
        while plaintext.bytes > 0 {
            let mut records = buffers.encrypt_piece(&mut self.shared.session.borrow_mut(), &mut plaintext)?;
            if unsent.is_empty() {
                records = &records[self.shared.transport.offer(&[records])..];
                if !records.is_empty() {
                    unsent.reserve_exact(records.len() + encrypted_bytes_max(plaintext.bytes));
                }
            }
            unsent.extend_from_slice(records);
        }
        SPARE.set(buffers);
        Ok(Unsent(unsent))
    }

    pub(in crate::stream) async fn finish_write(&self, unsent: Unsent) -> io::Result<()> {
        self.shared.transport.write_all_vectored(&[&unsent.0]).await?;
        self.shared.may_send.set(true);
        self.shared.transport.yield_if_needed().await;
        Ok(())
    }

    fn begin<'a>(&self, slices: &'a [&'a [u8]]) -> io::Result<Plaintext<'a>> {
        if !self.shared.may_send.replace(false) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(Plaintext { first: &[], others: slices, bytes: slices.iter().map(|slice| slice.len()).sum() })
    }

    pub(in crate::stream) fn transport(&self) -> &super::PlainWrite {
        &self.shared.transport
    }

    pub(in crate::stream) fn shutdown(&self) {
        self.shared.notify_of_close();
        self.shared.transport.shutdown();
    }
}

fn encrypted_bytes_max(plain_bytes: usize) -> usize {
    CONTROL_BYTES_MAX + plain_bytes + plain_bytes.div_ceil(RECORD_BYTES) * RECORD_OVERHEAD_BYTES
}

impl Buffers {
    /// Encrypts the next piece, and returns its records.
    fn encrypt_piece(&mut self, session: &mut Session, plaintext: &mut Plaintext<'_>) -> io::Result<&[u8]> {
        let output = std::mem::take(&mut session.output);
        let mut left = plaintext.bytes.min(PIECE_BYTES);
        let records = self.records.room(output.len() + encrypted_bytes_max(left));
        records[..output.len()].copy_from_slice(&output);
        let mut end = output.len();
        while left > 0 {
            let record = plaintext.take(left.min(RECORD_BYTES), &mut self.gathered);
            end += session.encrypt(record, &mut records[end..])?;
            left -= record.len();
        }
        Ok(&records[..end])
    }
}

impl PlacedBuffer {
    fn room(&mut self, bytes: usize) -> &mut [u8] {
        if self.0.len() < PAGE_BYTES + bytes {
            self.0 = vec![0; PAGE_BYTES + bytes];
        }
        let start = POSITION_IN_PAGE.wrapping_sub(self.0.as_ptr().addr()) % PAGE_BYTES;
        &mut self.0[start..start + bytes]
    }
}

impl<'a> Plaintext<'a> {
    /// The next `bytes` bytes. They are copied, into `gathered`, only if they span slices, or if rustls would be slow to
    /// copy them from where they lie.
    fn take<'b>(&mut self, bytes: usize, gathered: &'b mut PlacedBuffer) -> &'b [u8]
    where
        'a: 'b,
    {
        let mut part = self.take_part(bytes);
        if part.len() == bytes && !is_copied_slowly(part) {
            return part;
        }
        let (record, mut end) = (gathered.room(bytes), 0);
        loop {
            record[end..end + part.len()].copy_from_slice(part);
            end += part.len();
            if end == bytes {
                return record;
            }
            part = self.take_part(bytes - end);
        }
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

fn is_copied_slowly(record: &[u8]) -> bool {
    (1..32).contains(&(RECORD_HEADER_BYTES.wrapping_sub(record.as_ptr().addr()) % PAGE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_encrypted_where_it_lies_unless_that_is_slow() {
        let memory = Vec::from_iter((0..RECORD_BYTES + PAGE_BYTES).map(|index| (index % 251) as u8));
        let (mut gathered, mut copies) = (PlacedBuffer::default(), 0);
        for start in 0..PAGE_BYTES {
            let slice = &memory[start..start + RECORD_BYTES];
            let record = Plaintext { first: slice, others: &[], bytes: RECORD_BYTES }.take(RECORD_BYTES, &mut gathered);
            assert!(record == slice && !is_copied_slowly(record));
            copies += usize::from(record.as_ptr() != slice.as_ptr());
        }
        assert_eq!(copies, 31);
    }

    #[test]
    fn no_record_of_a_piece_begins_just_after_the_start_of_a_page() {
        let position = PlacedBuffer::default().room(PIECE_BYTES).as_ptr().addr() % PAGE_BYTES;
        assert!(position >= 32 && position + encrypted_bytes_max(PIECE_BYTES) - PIECE_BYTES < PAGE_BYTES);
    }
}
