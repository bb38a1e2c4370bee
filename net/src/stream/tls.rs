//! TLS around a connection, real or simulated.
//!
//! *Which core*: the connection's, for records; the handshake's steps run in [`runtime::Rt::compute`].
//! *Invariants*: only the writing half sends. An idle connection holds no buffer: the large ones belong to the thread.
//! An end of the stream between records is a normal close, even without close_notify: frames carry their own lengths.
//! *Not here*: certificates and keys (the crate `tls`), time-outs (the caller's).
//! *Why* rustls's unbuffered interface: the buffered one receives 4 KiB at a time and keeps its buffers.

mod handshake;
mod read;
mod session;
mod write;

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Deref;
use std::rc::Rc;

pub use handshake::{HandshakeError, Step, accept, connect, is_offered};
pub(super) use read::TlsRead;
use session::Session;
pub(super) use write::TlsWrite;

use super::plain::{self, PlainRead, PlainWrite};
use super::{Accepted, ReadHalf, ReadSide, WriteHalf, WriteSide};

/// The most plain text that a record holds.
const RECORD_BYTES: usize = 16 << 10;
/// More than the header, nonce and tag of a record take, with every cipher suite.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// What the halves of a connection share.
struct Shared {
    session: RefCell<Session>,
    transport: PlainWrite,
    /// False during a write, and for ever after one that did not finish: part of a record may have been sent.
    may_send: Cell<bool>,
}

/// A half's reference to [`Shared`]. The last one closes the connection.
#[derive(Clone)]
struct Handle(Rc<Shared>);

/// A TLS connection on its way to another executor.
pub struct TlsAccepted {
    pub(super) transport: Accepted,
    session: Session,
}

fn halves(read: PlainRead, transport: PlainWrite, session: Session) -> (ReadHalf, WriteHalf) {
    let shared = Handle(Rc::new(Shared { session: RefCell::new(session), transport, may_send: Cell::new(true) }));
    let read = TlsRead { transport: read, shared: shared.clone() };
    (ReadHalf(ReadSide::Tls(read)), WriteHalf(WriteSide::Tls(TlsWrite { shared })))
}

impl Shared {
    /// Sends close_notify, or the alert of a failure, if that takes no wait. Some clients log an error without it.
    fn notify_of_close(&self) {
        if self.may_send.replace(false) {
            self.transport.offer(&[&self.session.borrow_mut().close()]);
        }
    }
}

impl Deref for Handle {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if Rc::strong_count(&self.0) == 1 {
            self.notify_of_close();
        }
    }
}

impl TlsAccepted {
    pub(super) fn unbind(read: TlsRead, write: TlsWrite) -> io::Result<Accepted> {
        let shared = Rc::clone(&write.shared.0);
        drop((read.shared, write));
        let Shared { session, transport, may_send } = Rc::into_inner(shared).expect("the halves are of one connection");
        if !may_send.get() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let transport = plain::unbind(read.transport, transport)?;
        Ok(Accepted::Tls(Box::new(TlsAccepted { transport, session: session.into_inner() })))
    }

    pub(super) fn bind(self) -> io::Result<(ReadHalf, WriteHalf)> {
        let (read, write) = plain::parts(self.transport.bind()?);
        Ok(halves(read, write, self.session))
    }
}

#[cfg(test)]
mod tests;
