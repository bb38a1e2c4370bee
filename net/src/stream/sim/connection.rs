//! A simulated connection: two endpoints ("ends"), each with a pipe of incoming packets.
//!
//! *Invariants*: the unacknowledged bytes in a direction never exceed the window; packets of a pipe arrive in the order
//! in which they were pushed. An end that is gone (dropped, or its process dead) is never touched by its handles again.
//! *Not here*: when an endpoint times out, and which packets are lost permanently (`silence`).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use rand::RngExt;

use super::network::{ConnectionId, Network, Side, wake};
use super::{Shared, lock};
use crate::stream::TcpFigures;

const SMALL_PACKET_BYTES_MAX: usize = 1500;

/// What travels in one direction.
pub(super) enum Packet {
    Data(Bytes),
    Fin,
    /// The sender's kernel has dropped the connection.
    Reset,
}

/// The packets in flight to an endpoint, and the data that it has received.
#[derive(Default)]
pub(super) struct Pipe {
    /// Packets in flight with their arrival times in ns, earliest first.
    on_its_way: VecDeque<(u64, Packet)>,
    arrived: BytesMut,
    has_ended: bool,
}

impl Pipe {
    /// Queues a packet and returns its arrival time, which is never earlier than that of the packets ahead of it.
    pub(super) fn push(&mut self, due_ns: u64, packet: Packet) -> u64 {
        let due_ns = self.on_its_way.back().map_or(due_ns, |(last_ns, _)| due_ns.max(*last_ns));
        self.on_its_way.push_back((due_ns, packet));
        due_ns
    }

    /// Whether a packet should have arrived by now, but was held back.
    pub(super) fn is_late(&self, now_ns: u64) -> bool {
        self.first_due_ns().is_some_and(|due_ns| due_ns <= now_ns)
    }

    /// When the next packet arrives, or should have arrived.
    pub(super) fn first_due_ns(&self) -> Option<u64> {
        self.on_its_way.front().map(|(due_ns, _)| *due_ns)
    }

    pub(super) fn lose_packets(&mut self) {
        self.on_its_way.clear();
    }

    pub(super) fn is_next_large(&self) -> bool {
        matches!(self.on_its_way.front(), Some((_, Packet::Data(bytes))) if bytes.len() > SMALL_PACKET_BYTES_MAX)
    }

    fn pop_due(&mut self, now_ns: u64, drops_large: bool) -> Option<Packet> {
        if self.is_late(now_ns) && !(drops_large && self.is_next_large()) {
            self.on_its_way.pop_front().map(|(_, packet)| packet)
        } else {
            None
        }
    }
}

pub(super) struct End {
    pub(super) address: SocketAddr,
    pub(super) incoming: Pipe,
    /// The owner has shut this endpoint down: reads return 0 bytes, writes fail.
    pub(super) is_closed: bool,
    /// The endpoint's handles were dropped, or its process is dead.
    pub(super) is_gone: bool,
    /// Why reads and writes fail.
    failure: Option<io::ErrorKind>,
    /// When this end's kernel dropped the connection. The kernel answers later packets with a reset.
    pub(super) unknown_since_ns: Option<u64>,
    /// Whether this endpoint times out when the peer's machine stops responding.
    pub(super) ends_when_silent: bool,
    /// When the peer's receive window became too small for what this end writes.
    pub(super) blocked_since_ns: Option<u64>,
    /// Whether a network cut is holding back a packet that this endpoint sent.
    pub(super) is_held_back: bool,
    /// Number of bytes that this endpoint has written and the peer has not acknowledged.
    outstanding: usize,
    written_bytes: usize,
    /// Number of bytes that this endpoint has read but not yet acknowledged.
    unacknowledged: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl End {
    fn new(address: SocketAddr) -> End {
        End {
            address,
            incoming: Pipe::default(),
            is_closed: false,
            is_gone: false,
            failure: None,
            unknown_since_ns: None,
            ends_when_silent: false,
            blocked_since_ns: None,
            is_held_back: false,
            outstanding: 0,
            written_bytes: 0,
            unacknowledged: 0,
            reader: None,
            writer: None,
        }
    }

    fn wake_both(&mut self) {
        wake(&mut self.reader);
        wake(&mut self.writer);
    }

    /// Marks this endpoint as failed: reads and writes return an error from now on.
    pub(super) fn fail(&mut self, now_ns: u64, failure: io::ErrorKind) {
        self.failure.get_or_insert(failure);
        self.unknown_since_ns.get_or_insert(now_ns);
        self.incoming.lose_packets();
        self.wake_both();
    }
}

pub(super) struct Connection {
    pub(super) ends: [End; 2],
}

impl Connection {
    pub(super) fn new(from: SocketAddr, to: SocketAddr) -> Connection {
        Connection { ends: [End::new(from), End::new(to)] }
    }
}

impl Network {
    /// Delivers the packets that are due at an endpoint, unless the network is cut in that direction.
    pub(super) fn arrive(&mut self, id: ConnectionId, side: Side) {
        let now_ns = self.now_ns;
        let Some(connection) = self.connections.get(&id) else { return };
        let (own_ip, peer_ip) = (connection.ends[side].address.ip(), connection.ends[1 - side].address.ip());
        if self.is_cut(peer_ip, own_ip) {
            return self.hold_back(id, 1 - side);
        }
        let (is_powered, drops_large) = (self.is_powered(own_ip), self.narrow.contains(&(peer_ip, own_ip)));
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[1 - side].is_held_back = false;
        let end = &mut connection.ends[side];
        let mut is_unwanted = false;
        while let Some(packet) = end.incoming.pop_due(now_ns, drops_large) {
            match packet {
                Packet::Data(_) if end.is_closed || end.unknown_since_ns.is_some() => is_unwanted = true,
                Packet::Data(bytes) => end.incoming.arrived.extend_from_slice(&bytes),
                Packet::Fin => end.incoming.has_ended = true,
                Packet::Reset => end.fail(now_ns, io::ErrorKind::ConnectionReset),
            }
            wake(&mut end.reader);
        }
        if end.incoming.is_late(now_ns) {
            self.hold_back(id, 1 - side);
        }
        if is_unwanted && is_powered {
            self.abandon(id, side);
        }
    }

    fn poll_read(
        &mut self,
        id: ConnectionId,
        side: Side,
        buffer: &mut BytesMut,
        cx: &Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let is_piece = self.chance(self.options.pieces_one_in);
        let Some(connection) = self.connections.get_mut(&id) else { return Poll::Ready(Ok(0)) };
        let end = &mut connection.ends[side];
        if end.is_closed {
            return Poll::Ready(Ok(0));
        }
        let available = end.incoming.arrived.len().min(buffer.capacity() - buffer.len());
        if available > 0 {
            let bytes = if is_piece { self.dice.random_range(1..=available) } else { available };
            buffer.extend_from_slice(&end.incoming.arrived[..bytes]);
            end.incoming.arrived.advance(bytes);
            end.unacknowledged += bytes;
            self.acknowledge(id);
            return Poll::Ready(Ok(bytes));
        }
        if let Some(failure) = end.failure {
            return Poll::Ready(Err(failure.into()));
        }
        if end.incoming.has_ended {
            return Poll::Ready(Ok(0));
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Writes some of `bytes`; returns how many.
    fn poll_write(&mut self, id: ConnectionId, side: Side, bytes: &[u8], cx: &Context<'_>) -> Poll<io::Result<usize>> {
        let is_piece = self.chance(self.options.pieces_one_in);
        let window_bytes = self.options.window_bytes;
        let Some(connection) = self.connections.get_mut(&id) else { return broken_pipe() };
        let end = &mut connection.ends[side];
        if end.is_closed {
            return broken_pipe();
        }
        if let Some(failure) = end.failure {
            return Poll::Ready(Err(failure.into()));
        }
        let room = (window_bytes - end.outstanding).min(bytes.len());
        if room == 0 {
            end.writer = Some(cx.waker().clone());
            self.on_blocked(id, side);
            return Poll::Pending;
        }
        let taken = if is_piece { self.dice.random_range(1..=room) } else { room };
        end.outstanding += taken;
        end.written_bytes += taken;
        self.dispatch(id, 1 - side, Packet::Data(Bytes::copy_from_slice(&bytes[..taken])));
        Poll::Ready(Ok(taken))
    }

    /// Tells each end what the other has read, unless that direction is cut.
    pub(super) fn acknowledge(&mut self, id: ConnectionId) {
        for side in 0..2 {
            let Some(connection) = self.connections.get(&id) else { return };
            let (own_ip, peer_ip) = (connection.ends[side].address.ip(), connection.ends[1 - side].address.ip());
            let is_cut = self.is_cut(own_ip, peer_ip);
            let Some(connection) = self.connections.get_mut(&id) else { return };
            let read = connection.ends[side].unacknowledged;
            if read > 0 && !is_cut {
                connection.ends[side].unacknowledged = 0;
                connection.ends[1 - side].outstanding -= read;
                connection.ends[1 - side].blocked_since_ns = None;
                wake(&mut connection.ends[1 - side].writer);
            }
        }
    }

    /// Closes both directions from one side. The peer gets a FIN, or a reset if bytes were left unread.
    fn close(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let end = &mut connection.ends[side];
        if end.is_closed {
            return;
        }
        end.is_closed = true;
        end.wake_both();
        if end.unknown_since_ns.is_some() {
            return;
        }
        if end.incoming.arrived.is_empty() {
            self.dispatch(id, 1 - side, Packet::Fin);
        } else {
            self.abandon(id, side);
        }
    }

    /// Called when the handles of an endpoint were dropped.
    pub(super) fn release(&mut self, id: ConnectionId, side: Side) {
        self.close(id, side);
        self.forget_end(id, side);
    }

    /// Called when an endpoint's process has died: closes the endpoint without sending anything.
    pub(super) fn kill_end(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let end = &mut connection.ends[side];
        end.is_closed = true;
        end.reader = None;
        end.writer = None;
        self.forget_end(id, side);
    }

    fn forget_end(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[side].is_gone = true;
        if connection.ends.iter().all(|end| end.is_gone) {
            self.connections.remove(&id);
        }
    }
}

fn broken_pipe() -> Poll<io::Result<usize>> {
    Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
}

/// The owner's handle to an endpoint. Both halves share it; the endpoint is released when both are dropped.
pub(super) struct Handle {
    shared: Shared,
    id: ConnectionId,
    side: Side,
    pub(super) peer_address: SocketAddr,
}

impl Handle {
    pub(super) fn new(shared: Shared, id: ConnectionId, side: Side, peer_address: SocketAddr) -> Handle {
        Handle { shared, id, side, peer_address }
    }

    pub(super) fn split(self) -> (SimReadHalf, SimWriteHalf) {
        let handle = Arc::new(self);
        (SimReadHalf(handle.clone()), SimWriteHalf(handle))
    }

    pub(super) fn end_when_silent(&self) {
        lock(&self.shared).end_when_silent(self.id, self.side);
    }

    /// The reverse of [`Handle::split`].
    pub(super) fn join(read: SimReadHalf, write: SimWriteHalf) -> Handle {
        assert!(Arc::ptr_eq(&read.0, &write.0), "the halves are of one connection");
        drop(read);
        Arc::into_inner(write.0).expect("a connection has two halves")
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        lock(&self.shared).release(self.id, self.side);
    }
}

pub(in crate::stream) struct SimReadHalf(Arc<Handle>);
pub(in crate::stream) struct SimWriteHalf(Arc<Handle>);

impl SimReadHalf {
    pub(in crate::stream) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let Handle { shared, id, side, .. } = &*self.0;
        poll_fn(|cx| lock(shared).poll_read(*id, *side, buffer, cx)).await
    }

    /// Waits until a read would not wait. Returns the next byte without consuming it, if there is one.
    pub(in crate::stream) async fn peek(&self) -> Option<u8> {
        let Handle { shared, id, side, .. } = &*self.0;
        poll_fn(|cx| {
            let mut network = lock(shared);
            let Some(connection) = network.connections.get_mut(id) else { return Poll::Ready(None) };
            let end = &mut connection.ends[*side];
            let next = end.incoming.arrived.first().copied();
            if next.is_some() || end.is_closed || end.failure.is_some() || end.incoming.has_ended {
                return Poll::Ready(next);
            }
            end.reader = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    pub(in crate::stream) fn is_drained(&self) -> bool {
        let Handle { shared, id, side, .. } = &*self.0;
        lock(shared).connections.get(id).is_none_or(|connection| connection.ends[*side].incoming.arrived.is_empty())
    }
}

impl SimWriteHalf {
    pub(in crate::stream) async fn write_all_vectored(&self, slices: &[&[u8]]) -> io::Result<()> {
        self.write_counting(slices, &mut 0).await
    }

    pub(in crate::stream) fn offer(&self, slices: &[&[u8]]) -> usize {
        let mut sent = 0;
        futures_util::FutureExt::now_or_never(self.write_counting(slices, &mut sent));
        sent
    }

    async fn write_counting(&self, slices: &[&[u8]], sent: &mut usize) -> io::Result<()> {
        let Handle { shared, id, side, .. } = &*self.0;
        lock(shared).send_count += u64::from(slices.iter().any(|slice| !slice.is_empty()));
        for slice in slices {
            let mut rest = *slice;
            while !rest.is_empty() {
                let taken = poll_fn(|cx| lock(shared).poll_write(*id, *side, rest, cx)).await?;
                rest = &rest[taken..];
                *sent += taken;
            }
        }
        Ok(())
    }

    pub(in crate::stream) fn tcp_figures(&self) -> TcpFigures {
        let network = lock(&self.0.shared);
        let Some(connection) = network.connections.get(&self.0.id) else { return TcpFigures::default() };
        let (own, peer) = (&connection.ends[self.0.side], &connection.ends[1 - self.0.side]);
        let one_way_ns = |from: &End, to: &End| {
            network.options.latency_min_ns + network.distances.get(&(from.address.ip(), to.address.ip())).unwrap_or(&0)
        };
        TcpFigures {
            round_trip: Duration::from_nanos(one_way_ns(own, peer) + one_way_ns(peer, own)),
            written_bytes: own.written_bytes,
            delivered_bytes: own.written_bytes - (own.outstanding - peer.incoming.arrived.len()),
            ..TcpFigures::default()
        }
    }

    pub(in crate::stream) fn shutdown(&self) {
        lock(&self.0.shared).close(self.0.id, self.0.side);
    }
}
