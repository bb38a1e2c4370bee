//! TCP, real or simulated, with or without TLS.
//!
//! *Which core*: a listener or connection belongs to the executor that created or bound it; only an [`Accepted`] moves
//! between executors.
//! *Invariants*: without TLS, bytes are copied only into the caller's buffer. A connection closes when both halves are dropped.
//! *Not here*: frames (`frame`), time-outs and limits (the caller's).
//! *Why own system calls*: one `recv` reads into spare capacity, and one `sendmsg` writes all slices; the ring is used
//! only to wait.

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]

mod plain;
pub mod sim;
mod socket;
pub mod tls;

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use model::boxed;

use plain::{PlainRead, PlainWrite};
use sim::{SimAccepted, SimHost, SimListener, SimReadHalf, SimWriteHalf};
use socket::{RingAccepted, RingListener, RingReadHalf, RingWriteHalf};
use tls::{TlsAccepted, TlsRead, TlsWrite};

/// A network. Cheap to clone.
#[derive(Clone)]
pub enum Net {
    Ring,
    /// A simulated network, as one host sees it.
    Sim(SimHost),
}

/// A socket that listens; it closes when dropped. Belongs to the executor it was made on.
pub enum Listener {
    Ring(RingListener),
    Sim(SimListener),
}

/// A connection on its way from the acceptor to the executor that will own it. `Send`; closes when dropped.
pub enum Accepted {
    Ring(RingAccepted),
    Sim(SimAccepted),
    /// A connection that was unbound after its TLS handshake.
    Tls(Box<TlsAccepted>),
}

/// A connection's reading side. One task reads while another writes.
pub struct ReadHalf(ReadSide);
pub struct WriteHalf(WriteSide);

/// What the kernel has not taken of a write, as it goes on the wire.
#[must_use = "the write must be finished"]
pub struct Unsent(Vec<u8>);

impl Unsent {
    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

enum ReadSide {
    Plain(PlainRead),
    Tls(TlsRead),
}

enum WriteSide {
    Plain(PlainWrite),
    Tls(TlsWrite),
}

impl Net {
    /// Listens on the current executor. A second listener on the same address fails with `AddrInUse` (SO_REUSEADDR,
    /// never SO_REUSEPORT). `[::]` accepts IPv4 connections too.
    pub fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Listener> {
        match self {
            Net::Ring => socket::listen(address, backlog).map(Listener::Ring),
            Net::Sim(host) => host.listen(address, backlog).map(Listener::Sim),
        }
    }

    /// Connects, with TCP_NODELAY. The only timeout is the kernel's, which can be minutes; drop the future to give up
    /// earlier.
    #[boxed(?Send)]
    pub async fn connect(&self, address: SocketAddr) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Net::Ring => socket::connect(address).await.map(halves),
            Net::Sim(host) => host.connect(address).await.map(sim_halves),
        }
    }
}

fn halves((read, write): (RingReadHalf, RingWriteHalf)) -> (ReadHalf, WriteHalf) {
    plain::halves(PlainRead::Ring(read), PlainWrite::Ring(write))
}

fn sim_halves((read, write): (SimReadHalf, SimWriteHalf)) -> (ReadHalf, WriteHalf) {
    plain::halves(PlainRead::Sim(read), PlainWrite::Sim(write))
}

impl Listener {
    /// The next connection. Errors such as EMFILE are returned at once: the caller must pause before it tries again.
    pub async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Listener::Ring(listener) => listener.accept().await.map(Accepted::Ring),
            Listener::Sim(listener) => listener.accept().await.map(Accepted::Sim),
        }
    }

    /// The address it listens on, with the actual port if port 0 was requested.
    pub fn local_address(&self) -> SocketAddr {
        match self {
            Listener::Ring(listener) => listener.local_address(),
            Listener::Sim(listener) => listener.local_address(),
        }
    }
}

impl Accepted {
    /// The peer's address. An IPv4-mapped IPv6 address is returned as plain IPv4.
    pub fn peer_address(&self) -> SocketAddr {
        match self {
            Accepted::Ring(accepted) => accepted.peer_address(),
            Accepted::Sim(accepted) => accepted.peer_address(),
            Accepted::Tls(accepted) => accepted.transport.peer_address(),
        }
    }

    /// Whether the peer is on this machine: it has the address that it connected to, or 127.0.0.1.
    pub fn is_local(&self) -> bool {
        match self {
            Accepted::Ring(accepted) => accepted.is_local(),
            Accepted::Sim(_) => false,
            Accepted::Tls(accepted) => accepted.transport.is_local(),
        }
    }

    /// Makes the connection end within seconds when the peer's machine stops answering. Connections that
    /// [`Net::connect`] makes always do so. For connections between brokers only: a client may be silent for longer.
    pub fn end_when_silent(&self) -> io::Result<()> {
        match self {
            Accepted::Ring(accepted) => accepted.end_when_silent(),
            Accepted::Sim(accepted) => {
                accepted.end_when_silent();
                Ok(())
            }
            Accepted::Tls(accepted) => accepted.transport.end_when_silent(),
        }
    }

    /// Limits what the kernel queues for a peer that does not read. Bytes in flight do not count, so long links stay fast.
    pub fn limit_unsent(&self, bytes: usize) -> io::Result<()> {
        match self {
            Accepted::Ring(accepted) => accepted.limit_unsent(bytes),
            Accepted::Sim(_) => Ok(()),
            Accepted::Tls(accepted) => accepted.transport.limit_unsent(bytes),
        }
    }

    /// Binds the connection to the current executor and sets TCP_NODELAY.
    pub fn bind(self) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Accepted::Ring(accepted) => accepted.bind().map(halves),
            Accepted::Sim(accepted) => Ok(sim_halves(accepted.bind())),
            Accepted::Tls(accepted) => accepted.bind(),
        }
    }

    /// The reverse of [`Accepted::bind`]: releases a connection from this executor, so that another can bind it. Bytes
    /// that the caller has read do not move with it; the state of TLS and its buffers do. No task may be waiting on the
    /// connection.
    pub fn unbind(read: ReadHalf, write: WriteHalf) -> io::Result<Accepted> {
        match (read.0, write.0) {
            (ReadSide::Plain(read), WriteSide::Plain(write)) => plain::unbind(read, write),
            (ReadSide::Tls(read), WriteSide::Tls(write)) => TlsAccepted::unbind(read, write),
            _ => unreachable!("both halves of a connection use TLS, or neither"),
        }
    }
}

impl ReadHalf {
    /// Reads some bytes into the spare capacity of `buffer`, which must have some; 0: the peer has closed the
    /// connection. Dropping the future loses nothing.
    pub async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.read_towards(buffer, 1).await
    }

    /// As [`Self::read_buf`], for a reader that can do nothing before `awaited` more bytes have come. It may wait for them.
    pub(crate) async fn read_towards(&mut self, buffer: &mut BytesMut, awaited: usize) -> io::Result<usize> {
        assert!(buffer.capacity() > buffer.len(), "a read without room would look like the end");
        match &mut self.0 {
            ReadSide::Plain(half) => half.read_buf(buffer).await,
            ReadSide::Tls(half) => half.read_buf(buffer, awaited).await,
        }
    }

    /// Waits until a stream that [is drained](Self::is_drained) probably has more bytes, or has ended.
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match &mut self.0 {
            ReadSide::Plain(half) => half.readable(1).await,
            ReadSide::Tls(half) => half.readable().await,
        }
    }

    pub fn is_tls(&self) -> bool {
        matches!(self.0, ReadSide::Tls(_))
    }

    /// Makes the next read try the socket first, also if the stream [is drained](Self::is_drained).
    pub(crate) fn expect_bytes(&mut self) {
        match &mut self.0 {
            ReadSide::Plain(half) => half.expect_bytes(),
            ReadSide::Tls(half) => half.expect_bytes(),
        }
    }

    /// Whether the last read took all available bytes. If so, the next one most likely waits for the peer.
    pub(crate) fn is_drained(&self) -> bool {
        match &self.0 {
            ReadSide::Plain(half) => half.is_drained(),
            ReadSide::Tls(half) => half.is_drained(),
        }
    }
}

impl WriteHalf {
    /// For slices that cannot be kept during a wait. Sends what the kernel takes at once, and returns a copy of the rest.
    /// The next call on this half must be [`Self::finish_write`].
    pub fn begin_write(&mut self, slices: &[&[u8]]) -> io::Result<Unsent> {
        match &self.0 {
            WriteSide::Plain(half) => Ok(half.begin_write(slices)),
            WriteSide::Tls(half) => half.begin_write(slices),
        }
    }

    /// Sends the rest of a write. It fails in the same ways as [`Self::write_all_vectored`].
    pub async fn finish_write(&self, unsent: Unsent) -> io::Result<()> {
        match &self.0 {
            WriteSide::Plain(half) => half.write_all_vectored(&[&unsent.0]).await,
            WriteSide::Tls(half) => half.finish_write(unsent).await,
        }
    }

    /// Writes all bytes of all slices; without TLS, with one `sendmsg` if the kernel takes them at once. After an error,
    /// or if the future is dropped before it ends, an unknown part was written: the connection can only be shut down
    /// ([`WriteHalf::shutdown`]).
    pub async fn write_all_vectored(&mut self, slices: &[&[u8]]) -> io::Result<()> {
        match &self.0 {
            WriteSide::Plain(half) => half.write_all_vectored(slices).await,
            WriteSide::Tls(half) => half.write_all_vectored(slices).await,
        }
    }

    /// Counts the bytes that the kernel has taken, also during a write. Simulations count none.
    #[inline]
    pub fn sent_bytes(&self) -> Rc<Cell<usize>> {
        self.transport().sent_bytes()
    }

    /// Fixes the sizes of the socket's buffers, up to `net.core.wmem_max` and `rmem_max`. A size below 1 leaves that
    /// buffer to the kernel, which adapts it to the link.
    pub fn set_buffers(&self, send_bytes: i32, receive_bytes: i32) {
        if let PlainWrite::Ring(half) = self.transport() {
            half.set_buffers(send_bytes, receive_bytes);
        }
    }

    fn transport(&self) -> &PlainWrite {
        match &self.0 {
            WriteSide::Plain(half) => half,
            WriteSide::Tls(half) => half.transport(),
        }
    }

    pub fn tcp_figures(&self) -> TcpFigures {
        self.transport().tcp_figures()
    }

    /// Shuts down both directions now (FIN), whatever the read half is doing: a pending read returns 0.
    pub fn shutdown(&self) {
        match &self.0 {
            WriteSide::Plain(half) => half.shutdown(),
            WriteSide::Tls(half) => half.shutdown(),
        }
    }
}

/// What the kernel has measured on a connection. A figure is zero if it is not known. The counts wrap around.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpFigures {
    pub round_trip: Duration,
    pub sent_segments: u32,
    pub retransmitted_segments: u32,
    /// The bytes that the kernel has taken from this half.
    pub written_bytes: usize,
    /// The part of `written_bytes` that no longer loads the link: it has arrived, or waits for a peer that does not read.
    pub delivered_bytes: usize,
}

#[cfg(test)]
mod tests;
