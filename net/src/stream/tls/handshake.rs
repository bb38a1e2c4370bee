//! The handshake, for both sides. Its steps take up to milliseconds, so they run in [`Rt::compute`].
//!
//! *Invariants*: a failed handshake sends its alert, unless the peer does not speak TLS: a Kafka client would take the
//! alert for the length of a huge response. Data that arrives with the last step is kept for the first read.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use futures_lite::future::{or, pending};
use runtime::{Rt, Urgency};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::{ClientConfig, ContentType, ServerConfig};

use super::session::{Session, Side};
use super::{PlainRead, PlainWrite, ReadHalf, ReadSide, WriteHalf, plain};

/// Size of a receive. Most flights of a handshake fit.
const RECEIVE_BYTES: usize = 8 << 10;

/// Describes the next computation of a TLS handshake, so that the caller of [`accept`] can decide when it may run.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// Whether the step handles the client's first message: the server has sent nothing yet.
    pub is_client_hello: bool,
    /// The capacity of the buffer that holds the peer's unprocessed messages while the step waits.
    pub buffer_bytes: usize,
}

/// Why a handshake has failed, unless the socket has. [`HandshakeError::of`] finds it in an [`io::Error`].
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// A health check does this.
    #[error("the peer closed the connection before it sent anything")]
    Silent,
    #[error("the peer closed the connection during the TLS handshake")]
    Closed,
    #[error("the peer sent plain text where TLS is expected")]
    PlainText,
    #[error("too many TLS handshakes are waiting")]
    Busy,
    #[error("the TLS handshake failed: {0}")]
    Tls(#[from] rustls::Error),
}

impl HandshakeError {
    pub fn of(error: &io::Error) -> Option<&HandshakeError> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> io::Error {
        let kind = match error {
            HandshakeError::Silent | HandshakeError::Closed => io::ErrorKind::UnexpectedEof,
            HandshakeError::PlainText | HandshakeError::Tls(_) => io::ErrorKind::InvalidData,
            HandshakeError::Busy => io::ErrorKind::ResourceBusy,
        };
        io::Error::new(kind, error)
    }
}

/// Waits for the first byte of a new connection, and leaves it there. Returns whether it begins a TLS handshake; `None`:
/// the peer has closed the connection.
pub async fn is_offered(read: &mut ReadHalf) -> io::Result<Option<bool>> {
    let ReadSide::Plain(read) = &mut read.0 else { unreachable!("TLS does not run inside TLS") };
    Ok(read.peek().await?.map(|byte| ContentType::from(byte) == ContentType::Handshake))
}

/// Does the server's handshake. Also returns the client's certificate, if `config` has asked for one and verified it.
/// Before each step is computed, the handshake awaits `admit`. It holds the value that `admit` returns, such as a
/// permit, until the step is done.
///
/// # Errors
/// The socket's, or a [`HandshakeError`]; the connection is closed.
pub async fn accept<T>(
    rt: &Rt,
    halves: (ReadHalf, WriteHalf),
    config: Arc<ServerConfig>,
    urgency: Urgency,
    admit: impl AsyncFn(Step) -> T,
) -> io::Result<(ReadHalf, WriteHalf, Option<CertificateDer<'static>>)> {
    let (mut read, write) = plain::parts(halves);
    let connection = UnbufferedServerConnection::new(config).map_err(HandshakeError::Tls)?;
    let session = Session::new(Side::Server(Box::new(connection)));
    // Boxed, so that the task of an established connection does not keep the handshake's memory.
    let session = Box::pin(run_handshake(rt, &mut read, &write, session, urgency, admit)).await?;
    let certificate = session.state().peer_certificates().and_then(<[_]>::first).cloned();
    let (read, write) = super::halves(read, write, session);
    Ok((read, write, certificate))
}

/// Does the client's handshake with `host`, a name or an IP address. With TLS 1.3 the server checks the client's
/// certificate only afterwards: its refusal is the error of the first read.
///
/// # Errors
/// The socket's, or a [`HandshakeError`]; the connection is closed.
pub async fn connect(
    rt: &Rt,
    halves: (ReadHalf, WriteHalf),
    config: Arc<ClientConfig>,
    host: &str,
    urgency: Urgency,
) -> io::Result<(ReadHalf, WriteHalf)> {
    let (mut read, write) = plain::parts(halves);
    // A certificate has its names without the dot that ends an absolute name.
    let name = ServerName::try_from(host.trim_end_matches('.').to_owned())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid name for TLS")))?;
    let begin = move || {
        let mut session = Session::new(Side::Client(Box::new(UnbufferedClientConnection::new(config, name)?)));
        session.process(&mut [], &mut BytesMut::new()).map(|()| session)
    };
    let session = rt.compute(urgency, begin).await.ok_or(HandshakeError::Busy)?.map_err(HandshakeError::Tls)?;
    let session = Box::pin(run_handshake(rt, &mut read, &write, session, urgency, async |_| ())).await?;
    Ok(super::halves(read, write, session))
}

async fn run_handshake<T>(
    rt: &Rt,
    read: &mut PlainRead,
    write: &PlainWrite,
    mut session: Session,
    urgency: Urgency,
    admit: impl AsyncFn(Step) -> T,
) -> io::Result<Session> {
    let mut is_client_hello = true;
    let mut is_first = true;
    loop {
        is_client_hello &= session.output.is_empty();
        write.write_all_vectored(&[&std::mem::take(&mut session.output)]).await?;
        if !session.state().is_handshaking() {
            return Ok(session);
        }
        let mut received = BytesMut::with_capacity(session.input.len() + RECEIVE_BYTES);
        received.extend_from_slice(&std::mem::take(&mut session.input));
        if read.read_buf(&mut received).await? == 0 {
            return Err(if is_first { HandshakeError::Silent } else { HandshakeError::Closed }.into());
        }
        if std::mem::take(&mut is_first) && !matches!(received[0].into(), ContentType::Handshake | ContentType::Alert) {
            return Err(HandshakeError::PlainText.into());
        }
        let admitted = admit(Step { is_client_hello, buffer_bytes: received.capacity() });
        let _admitted = or(async { Ok(admitted.await) }, fail_when_closed(read, &mut received)).await?;
        let step = move || (session.process(&mut received, &mut BytesMut::new()), session);
        let outcome;
        (outcome, session) = rt.compute(urgency, step).await.ok_or(HandshakeError::Busy)?;
        if let Err(error) = outcome {
            write.offer(&[&session.output]);
            return Err(HandshakeError::Tls(error).into());
        }
    }
}

/// Keeps reading into `received` while a step waits for admission, and never succeeds. Fails if the peer closes the
/// connection, so that no computation is spent on an abandoned handshake.
async fn fail_when_closed<T>(read: &mut PlainRead, received: &mut BytesMut) -> io::Result<T> {
    while received.len() < received.capacity() {
        if read.read_buf(received).await? == 0 {
            return Err(HandshakeError::Closed.into());
        }
    }
    pending().await
}
