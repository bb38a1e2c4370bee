//! Real sockets: system calls that never block, and the ring to wait for readiness.
//!
//! *Which core*: any executor; only the executor that a socket is bound to waits on it.
//! *Invariants*: no call here blocks: `MSG_DONTWAIT` on every receive and send, `O_NONBLOCK` on sockets that listen or
//! connect.
//! *Why wait before a read that follows a short one*: the kernel had no more data then, so another `recv` would most
//! often find none; one entry in the ring is cheaper than that system call.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use smallvec::SmallVec;
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use super::TcpFigures;

/// Maximum number of slices per system call.
const SLICES_MAX: usize = libc::UIO_MAXIOV as usize;

/// Either side drops a connection between brokers when the other machine has been silent for this long. Otherwise the
/// kernel would keep retransmitting to a dead or unreachable machine for 15 minutes, and a side that only reads would
/// never notice. When a leader and a follower lose contact, producers wait slightly longer than this.
pub(super) const SILENCE_MAX: Duration = Duration::from_millis(2_500);
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

pub struct RingListener {
    socket: Socket,
    local_address: SocketAddr,
}

/// A real connection on its way to an executor.
pub struct RingAccepted {
    socket: Socket,
    peer_address: SocketAddr,
}

/// A connection on its executor, shared by its halves.
struct Connection {
    /// `None` only while it is handed on to another executor.
    socket: Option<Socket>,
}

pub(super) struct RingReadHalf {
    connection: Rc<Connection>,
    /// Whether the last read took all available bytes.
    is_drained: bool,
    /// The socket's `SO_RCVLOWAT`.
    wakes_at: usize,
}

pub(super) struct RingWriteHalf {
    pub(super) sent_bytes: Rc<Cell<usize>>,
    connection: Rc<Connection>,
}

pub(super) fn listen(address: SocketAddr, backlog: i32) -> io::Result<RingListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.cloexec(), Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    // Accepted sockets inherit this. The machine's keepalive times then end connections that a NAT has forgotten.
    socket.set_keepalive(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    socket.set_nonblocking(true)?;
    let local_address = ip_address(&socket.local_addr()?)?;
    Ok(RingListener { socket, local_address })
}

pub(super) async fn connect(address: SocketAddr) -> io::Result<(RingReadHalf, RingWriteHalf)> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.cloexec().nonblocking(), Some(Protocol::TCP))?;
    socket.set_tcp_nodelay(true)?;
    end_when_silent(&socket)?;
    match socket.connect(&address.into()) {
        Ok(()) => return split(socket),
        Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {}
        Err(error) => return Err(error),
    }
    reactor::writable(&socket).await?;
    match socket.take_error()? {
        None => split(socket),
        Some(error) => Err(error),
    }
}

/// See [`SILENCE_MAX`], which also bounds how long probes go unanswered.
fn end_when_silent(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(SILENCE_MAX))?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL))
}

fn split(socket: Socket) -> io::Result<(RingReadHalf, RingWriteHalf)> {
    let connection = Rc::new(Connection { socket: Some(socket) });
    let read = RingReadHalf { connection: connection.clone(), is_drained: false, wakes_at: 1 };
    Ok((read, RingWriteHalf { connection, sent_bytes: Rc::default() }))
}

fn ip_address(address: &socket2::SockAddr) -> io::Result<SocketAddr> {
    address.as_socket().ok_or_else(|| io::Error::other("not an IP address"))
}

impl RingListener {
    pub(super) async fn accept(&self) -> io::Result<RingAccepted> {
        loop {
            match self.socket.accept() {
                Ok((socket, address)) => {
                    let peer = ip_address(&address).unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
                    let peer_address = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    return Ok(RingAccepted { socket, peer_address });
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => reactor::readable(&self.socket).await?,
                // The peer closed the connection before it was accepted: accept the next one without a pause.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        self.local_address
    }
}

impl RingAccepted {
    pub(super) fn is_local(&self) -> bool {
        let (peer, own) = (self.peer_address.ip(), self.socket.local_addr().and_then(|own| ip_address(&own)));
        peer == Ipv4Addr::LOCALHOST || own.is_ok_and(|own| own.ip().to_canonical() == peer)
    }

    pub(super) fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    pub(super) fn end_when_silent(&self) -> io::Result<()> {
        end_when_silent(&self.socket)
    }

    pub(super) fn limit_unsent(&self, bytes: usize) -> io::Result<()> {
        self.socket.set_tcp_notsent_lowat(bytes.min(i32::MAX as usize) as u32)
    }

    pub(super) fn bind(self) -> io::Result<(RingReadHalf, RingWriteHalf)> {
        self.socket.set_tcp_nodelay(true)?;
        split(self.socket)
    }

    pub(super) fn unbind(mut read: RingReadHalf, write: RingWriteHalf) -> io::Result<RingAccepted> {
        read.wake_at(1)?;
        drop(write);
        let socket = Rc::into_inner(read.connection)
            .and_then(|mut it| it.socket.take())
            .expect("the halves are of one connection");
        let peer_address = ip_address(&socket.peer_addr()?)?;
        let peer_address = SocketAddr::new(peer_address.ip().to_canonical(), peer_address.port());
        Ok(RingAccepted { socket, peer_address })
    }
}

impl Connection {
    fn socket(&self) -> &Socket {
        self.socket.as_ref().expect("it is bound")
    }

    fn fd(&self) -> RawFd {
        self.socket().as_raw_fd()
    }

    fn shutdown(&self) {
        // This fails only if the connection has ended already.
        let _ = self.socket().shutdown(std::net::Shutdown::Both);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A poll that is pending in the kernel keeps the socket open until the reactor runs again, so shut the socket
        // down now.
        if self.socket.is_some() {
            self.shutdown();
        }
    }
}

impl RingReadHalf {
    pub(super) fn is_drained(&self) -> bool {
        self.is_drained
    }

    pub(super) fn expect_bytes(&mut self) {
        self.is_drained = false;
    }

    pub(super) async fn read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        loop {
            self.readable().await?;
            if let Some(bytes) = self.try_read(buffer, usize::MAX)? {
                return Ok(bytes);
            }
        }
    }

    pub(super) async fn peek(&mut self) -> io::Result<Option<u8>> {
        let mut byte = BytesMut::with_capacity(1);
        loop {
            self.readable().await?;
            match receive(self.connection.fd(), &mut byte, 1, libc::MSG_PEEK) {
                Ok(_) => return Ok(byte.first().copied()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_drained = true,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// From now on, a wait ends only when this many bytes have arrived, the window is full, or the stream ends.
    pub(super) fn wake_at(&mut self, bytes: usize) -> io::Result<()> {
        if bytes != self.wakes_at {
            let value = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
            let (place, size) = ((&raw const value).cast(), size_of_val(&value) as libc::socklen_t);
            // SAFETY: the kernel reads `size` bytes of `value`.
            if unsafe { libc::setsockopt(self.connection.fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, place, size) } != 0
            {
                return Err(io::Error::last_os_error());
            }
            self.wakes_at = bytes;
        }
        Ok(())
    }

    pub(super) async fn readable(&mut self) -> io::Result<()> {
        if self.is_drained {
            reactor::readable(self.connection.socket()).await?;
            self.is_drained = false;
        }
        Ok(())
    }

    pub(super) fn try_read(&mut self, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<Option<usize>> {
        loop {
            match receive(self.connection.fd(), buffer, bytes_max, 0) {
                Ok((bytes, room)) => {
                    self.is_drained = bytes < room;
                    return Ok(Some(bytes));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_drained = true;
                    return Ok(None);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Receives into the spare capacity. Returns how many bytes came, and how many there was room for. This and [`send`] go
/// through libc, where `tests/costs` counts the calls.
fn receive(fd: RawFd, buffer: &mut BytesMut, bytes_max: usize, flags: libc::c_int) -> io::Result<(usize, usize)> {
    let spare = buffer.spare_capacity_mut();
    let room = spare.len().min(bytes_max);
    // SAFETY: the kernel writes at most `room` bytes into memory that is ours alone during the call.
    let result = unsafe { libc::recv(fd, spare.as_mut_ptr().cast(), room, libc::MSG_DONTWAIT | flags) };
    let bytes = usize::try_from(result).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has initialised the first `bytes` of the spare capacity.
    unsafe { buffer.set_len(buffer.len() + bytes) };
    Ok((bytes, room))
}

impl RingWriteHalf {
    pub(super) async fn write_all_vectored(&self, slices: &[&[u8]]) -> io::Result<()> {
        let mut slices: SmallVec<IoSlice<'_>, 16> =
            slices.iter().filter(|slice| !slice.is_empty()).map(|slice| IoSlice::new(slice)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match send(self.connection.fd(), rest) {
                Ok(bytes) => {
                    self.sent_bytes.update(|sent| sent + bytes);
                    IoSlice::advance_slices(&mut rest, bytes);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    reactor::writable(self.connection.socket()).await?;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(super) fn offer(&self, slices: &[&[u8]]) -> usize {
        let slices: SmallVec<IoSlice<'_>, 16> = slices.iter().map(|slice| IoSlice::new(slice)).collect();
        let bytes = send(self.connection.fd(), &slices).unwrap_or(0);
        self.sent_bytes.update(|sent| sent + bytes);
        bytes
    }

    /// The kernel refuses no size, but cuts it to its limits.
    pub(super) fn set_buffers(&self, send_bytes: i32, receive_bytes: i32) {
        if send_bytes > 0 {
            let _ = self.connection.socket().set_send_buffer_size(send_bytes as usize);
        }
        if receive_bytes > 0 {
            let _ = self.connection.socket().set_recv_buffer_size(receive_bytes as usize);
        }
    }

    pub(super) fn tcp_figures(&self) -> TcpFigures {
        // SAFETY: the struct consists of integers.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut bytes = size_of_val(&info) as libc::socklen_t;
        let (fd, into) = (self.connection.fd(), (&raw mut info).cast());
        // SAFETY: the kernel writes at most `bytes` into `info`. If the call fails, the figures stay zero.
        unsafe { libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, into, &raw mut bytes) };
        let mut queued_bytes: libc::c_int = 0;
        // SAFETY: the kernel writes one integer: the bytes that are unsent or unacknowledged.
        unsafe { libc::ioctl(fd, libc::TIOCOUTQ, &raw mut queued_bytes) };
        // The peer may delay its ack for the last segment.
        let undelivered_bytes = match info.tcpi_snd_wnd < info.tcpi_snd_mss {
            true => 0,
            false => queued_bytes.cast_unsigned().saturating_sub(info.tcpi_snd_mss),
        };
        TcpFigures {
            written_bytes: self.sent_bytes.get(),
            delivered_bytes: self.sent_bytes.get().saturating_sub(undelivered_bytes as usize),
            round_trip: Duration::from_micros(info.tcpi_rtt.into()),
            sent_segments: info.tcpi_data_segs_out,
            // The peer had these segments already, so they were late and not lost.
            retransmitted_segments: info.tcpi_total_retrans.wrapping_sub(info.tcpi_dsack_dups),
        }
    }

    pub(super) fn shutdown(&self) {
        self.connection.shutdown();
    }
}

/// Sends as many bytes of the slices as the kernel takes, at least one.
fn send(fd: RawFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    // SAFETY: a zeroed msghdr is an empty one.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    // An IoSlice is an iovec; the kernel only reads it.
    message.msg_iov = slices.as_ptr().cast_mut().cast();
    message.msg_iovlen = slices.len().min(SLICES_MAX) as _;
    // SAFETY: the message and all it points to live through the call.
    let result = unsafe { libc::sendmsg(fd, &raw const message, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_buffer_with_a_size_is_changed() {
        let (_, write) = split(Socket::new(Domain::IPV4, Type::STREAM, None).unwrap()).unwrap();
        let socket = write.connection.socket();
        let sizes = || (socket.send_buffer_size().unwrap(), socket.recv_buffer_size().unwrap());
        let before = sizes();
        // The kernel doubles a size, for its own records.
        write.set_buffers(50_000, -1);
        assert_eq!(sizes(), (100_000, before.1));
        write.set_buffers(0, 20_000);
        assert_eq!(sizes(), (100_000, 40_000));
    }

    #[test]
    fn bytes_that_wait_for_a_peer_that_does_not_read_count_as_delivered() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (_, write) = split(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap().into()).unwrap();
        let written_bytes = write.offer(&[&vec![7; 16 << 20]]);
        assert_eq!(write.tcp_figures().written_bytes, written_bytes);
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        while write.tcp_figures().delivered_bytes < written_bytes {
            assert!(std::time::Instant::now() < deadline, "{:?}", write.tcp_figures());
            std::thread::yield_now();
        }
    }
}
