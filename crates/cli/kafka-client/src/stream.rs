//! A connection to a broker, in plain text or TLS.
//!
//! The socket blocks while the stream is opened. Afterwards the owner may make it non-blocking.
//!
//! *Invariants*: with TLS, a write may leave encrypted bytes behind, which the next write or `flush` sends; and bytes
//! may be waiting to be read although the socket has none.

use std::io::{self, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};

use rustls::ClientConnection;
use rustls::pki_types::ServerName;

use crate::error::explain_silence;
use crate::session::Session;
use crate::{Error, Settings};

/// How much is encrypted for one system call.
const SEND_BYTES_MAX: usize = 256 << 10;
/// rustls alone would read 4 KiB at a time.
const RECEIVE_BYTES_MAX: usize = 32 << 10;

pub struct Stream {
    /// Buffers only with TLS.
    socket: BufReader<TcpStream>,
    tls: Option<Box<ClientConnection>>,
    pub(crate) session: Option<Session>,
    /// The listener's address, until it has answered a client in plain text. It may be one that expects TLS.
    unheard: Option<SocketAddr>,
}

/// Returns the host of an address `host:port`, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

impl Stream {
    /// Passes bytes on, and does nothing else.
    pub fn plain(socket: TcpStream) -> Stream {
        Stream { socket: BufReader::with_capacity(0, socket), tls: None, session: None, unheard: None }
    }

    /// Does the TLS handshake if `settings` ask for that, and does not log in. `socket` must have timeouts. The broker's
    /// certificate must be for the host of `address`, which is `host:port`.
    pub fn open(socket: TcpStream, address: &str, settings: &Settings) -> Result<Stream, Error> {
        let mut stream = Stream::plain(socket);
        let host = host_of(address);
        if let Some(tls) = &settings.tls {
            let name = ServerName::try_from(host.to_owned()).map_err(|_| {
                Error::Settings(format!("TLS needs a host name or an IP address, and {host} is neither"))
            })?;
            let mut connection = ClientConnection::new(tls.config.clone(), name)?;
            connection.set_buffer_limit(Some(SEND_BYTES_MAX));
            stream.socket = BufReader::with_capacity(RECEIVE_BYTES_MAX, stream.socket.into_inner());
            shake_hands(&mut connection, &mut stream.socket).map_err(explain_handshake)?;
            stream.tls = Some(Box::new(connection));
        } else {
            stream.unheard = stream.socket().peer_addr().ok();
        }
        Ok(stream)
    }

    /// For its options, and to wait for it.
    pub fn socket(&self) -> &TcpStream {
        self.socket.get_ref()
    }

    /// Whether the broker has closed an idle connection. The socket must block, and no request may be outstanding.
    pub fn is_closed(&self) -> bool {
        let peeked = self.socket().set_nonblocking(true).and_then(|()| self.socket().peek(&mut [0]));
        self.socket().set_nonblocking(false).is_err() || !peeked.is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
    }

    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The state of TLS: its version, the cipher suite, the broker's certificates.
    pub fn tls(&self) -> Option<&ClientConnection> {
        self.tls.as_deref()
    }

    /// Whether `flush` has something to send.
    pub fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    fn read_plain(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let outcome = self.socket.get_mut().read(buffer);
        match outcome.as_ref().map_err(io::Error::kind) {
            Ok(0) | Err(ErrorKind::ConnectionReset) => {
                self.unheard.take().and_then(explain_silence).map_or(outcome, |refusal| Err(refusal.into()))
            }
            _ => outcome.inspect(|_| self.unheard = None),
        }
    }
}

fn shake_hands(tls: &mut ClientConnection, socket: &mut BufReader<TcpStream>) -> io::Result<()> {
    while tls.is_handshaking() {
        send(tls, socket.get_ref())?;
        if receive(tls, socket)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    send(tls, socket.get_ref())
}

fn explain_handshake(error: io::Error) -> io::Error {
    let what = match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => "closed the connection during",
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "does not answer",
        _ => return error,
    };
    io::Error::other(format!(
        "the broker {what} the TLS handshake; if the listener has no TLS, change security.protocol"
    ))
}

fn send(tls: &mut ClientConnection, mut socket: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        match tls.write_tls(&mut socket) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Returns 0 at the end of the stream.
fn receive(tls: &mut ClientConnection, socket: &mut BufReader<TcpStream>) -> io::Result<usize> {
    let received = tls.read_tls(socket)?;
    if let Err(error) = tls.process_new_packets() {
        // The alert tells the broker's operator why. The error is reported whether it arrives or not.
        let _ = send(tls, socket.get_ref());
        return Err(Error::from(error).into());
    }
    Ok(received)
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.read_plain(buffer) };
        loop {
            match tls.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => receive(tls, &mut self.socket)?,
                // Frames have lengths, so a close without close_notify hides nothing.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                outcome => return outcome,
            };
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls {
            None => self.socket.get_mut().write(bytes),
            Some(_) => self.write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush()?;
        let Some(tls) = &mut self.tls else { return self.socket.get_mut().write_vectored(slices) };
        let taken = tls.writer().write_vectored(slices)?;
        // The bytes are taken, so this call must not fail. The next one meets the error again.
        let _ = send(tls, self.socket.get_ref());
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        send(tls, self.socket.get_ref()).map_err(|error| match error.kind() {
            // In TLS 1.3 the broker refuses a certificate after the client's handshake has ended. Its alert says why.
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset => {
                receive(tls, &mut self.socket).err().filter(|it| it.kind() == ErrorKind::InvalidData).unwrap_or(error)
            }
            _ => error,
        })
    }
}
