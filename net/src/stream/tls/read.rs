//! The reading half: receives many records with one system call, and decrypts them into the caller's buffer.
//!
//! *Invariants*: the thread's buffer is used only between two waits, so dropping a read loses nothing. A connection
//! receives at most a record more than its reader has room for.

use std::cell::RefCell;
use std::io;

use bytes::BytesMut;

use super::session::{INPUT_BYTES_MAX, Session};
use super::{Handle, PlainRead, RECORD_BYTES, RECORD_OVERHEAD_BYTES};

/// Maximum size of a receive. The bytes must still be in the processor's cache when they are decrypted.
const RECEIVE_BYTES_MAX: usize = 256 << 10;

thread_local! {
    static RECEIVED: RefCell<BytesMut> = RefCell::new(BytesMut::with_capacity(INPUT_BYTES_MAX + RECEIVE_BYTES_MAX));
}

pub(in crate::stream) struct TlsRead {
    pub(super) transport: PlainRead,
    pub(super) shared: Handle,
}

impl TlsRead {
    pub(in crate::stream) async fn read_buf(&mut self, buffer: &mut BytesMut, awaited: usize) -> io::Result<usize> {
        let before = buffer.len();
        loop {
            if !self.shared.session.borrow().has_news() {
                // Clients write each record by itself, and a wake-up costs more than decrypting one.
                let missing = awaited.saturating_sub(self.shared.session.borrow().input.len());
                let bytes = if missing > RECORD_BYTES { missing.min(RECEIVE_BYTES_MAX) } else { 1 };
                self.transport.readable(bytes).await?;
            }
            let session = &mut *self.shared.session.borrow_mut();
            session.take_plaintext(buffer);
            if buffer.len() < buffer.capacity()
                && !session.has_ended
                && (buffer.len() == before || !self.transport.is_drained())
            {
                // The data in front of an error is delivered first.
                session.error = receive(&mut self.transport, session, buffer).err();
                session.has_ended |= session.error.is_some();
            }
            if buffer.len() > before {
                return Ok(buffer.len() - before);
            }
            if session.has_ended {
                return session.error.take().map_or(Ok(0), Err);
            }
        }
    }

    pub(in crate::stream) async fn readable(&mut self) -> io::Result<()> {
        self.transport.readable(1).await
    }

    pub(in crate::stream) fn expect_bytes(&mut self) {
        self.transport.expect_bytes();
    }

    pub(in crate::stream) fn is_drained(&self) -> bool {
        self.transport.is_drained() && !self.shared.session.borrow().has_news()
    }
}

/// Receives once, without waiting, and decrypts all whole records.
fn receive(transport: &mut PlainRead, session: &mut Session, buffer: &mut BytesMut) -> io::Result<()> {
    // Enough to fill the room, wherever the records end.
    let room = buffer.capacity() - buffer.len();
    let wanted = room + RECORD_BYTES + (room / RECORD_BYTES + 2) * RECORD_OVERHEAD_BYTES;
    let bytes_max = (wanted - session.input.len().min(RECORD_BYTES)).min(RECEIVE_BYTES_MAX);
    RECEIVED.with_borrow_mut(|received| {
        received.clear();
        received.extend_from_slice(&session.input);
        match transport.try_read(received, bytes_max)? {
            None => {}
            Some(0) if session.input.is_empty() => session.has_ended = true,
            Some(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Some(_) => {
                session.input = Vec::new();
                session.process(received, buffer).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            }
        }
        Ok(())
    })
}
