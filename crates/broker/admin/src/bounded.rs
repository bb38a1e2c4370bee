//! A listener that bounds the number, the age and the silence of its connections, and speaks TLS on them.
//!
//! *Which core*: the admin thread.
//! *Invariants*: a handshake runs in its connection's task, so it never delays the next accept. No connection keeps
//! the probes out, whatever it does: when all places are taken, the oldest makes room.
//! *Why* an old connection reads an end of file instead of an error: the HTTP server then still sends what it has
//! buffered before it closes the connection.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use futures_util::future::BoxFuture;
use rustls::{ContentType, ServerConfig};
use security::Reloaded;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, Sleep};
use tokio_rustls::TlsAcceptor;

const CONNECTIONS_MAX: usize = 64;
/// A connection makes room for another only from this age on, so that a burst of short requests merely queues.
const AGE_MIN: Duration = Duration::from_millis(500);
/// For how long a client may take nothing of a response.
const STALL_MAX: Duration = Duration::from_secs(10);
/// Age after which nothing more is read from a connection.
const AGE_MAX: Duration = Duration::from_secs(120);
/// The time for a request's head, from the accept or the last response on. Silent connections must not keep the probes
/// waiting.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) struct Bounded {
    listener: TcpListener,
    tls: Option<Arc<Reloaded<ServerConfig>>>,
    places: Arc<Semaphore>,
    /// When each connection was accepted, the oldest first. A message ends it.
    open: VecDeque<(Instant, oneshot::Sender<()>)>,
}

/// What a connection and its requests know of each other.
#[derive(Clone)]
pub(super) struct Client(Arc<Facts>);

struct Facts {
    address: SocketAddr,
    uses_tls: AtomicBool,
    is_served: AtomicBool,
}

/// Keeps a connection open until it is dropped.
pub(super) struct Serving<'a>(&'a Facts);

/// A connection that reads an end of file once it is too old, or has been silent for too long.
pub(super) struct Connection {
    stream: Stream,
    client: Client,
    accepted: Instant,
    end: Pin<Box<Sleep>>,
    /// Runs while a write waits for the client.
    stall: Option<Pin<Box<Sleep>>>,
    displaced: oneshot::Receiver<()>,
    _place: OwnedSemaphorePermit,
}

trait Io: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Io for T {}

enum Stream {
    Opening(BoxFuture<'static, io::Result<Pin<Box<dyn Io>>>>),
    Open(Pin<Box<dyn Io>>),
    Failed,
}

impl Bounded {
    pub(super) fn new(listener: TcpListener, tls: Option<Arc<Reloaded<ServerConfig>>>) -> Bounded {
        Bounded { listener, tls, places: Arc::new(Semaphore::new(CONNECTIONS_MAX)), open: VecDeque::new() }
    }

    async fn take_place(&mut self) -> OwnedSemaphorePermit {
        self.open.retain(|(_, connection)| !connection.is_closed());
        let place = || self.places.clone().acquire_owned();
        if let Some((accepted, _)) = self.open.front() {
            if let Ok(Ok(place)) = tokio::time::timeout_at(*accepted + AGE_MIN, place()).await {
                return place;
            }
            _ = self.open.pop_front().map(|(_, oldest)| oldest.send(()));
        }
        place().await.expect("the semaphore is never closed")
    }
}

impl Listener for Bounded {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        // axum's `Listener::accept` pauses after errors such as too many open files; tokio's own `accept` does not.
        let (stream, peer) = Listener::accept(&mut self.listener).await;
        let place = self.take_place().await;
        let (accepted, (displace, displaced)) = (super::now().into(), oneshot::channel());
        self.open.push_back((accepted, displace));
        let address = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let client = Client(Arc::new(Facts { address, uses_tls: false.into(), is_served: false.into() }));
        let stream = match &self.tls {
            Some(tls) => Stream::Opening(Box::pin(open(stream, tls.get(), client.clone()))),
            None => Stream::Open(Box::pin(stream)),
        };
        let end = Box::pin(tokio::time::sleep(HEAD_TIME_MAX));
        (Connection { stream, client, accepted, end, stall: None, displaced, _place: place }, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Does the handshake if the client begins one. Plain HTTP gets as far as the guard, which tells it what is wrong.
async fn open(stream: TcpStream, config: Arc<ServerConfig>, client: Client) -> io::Result<Pin<Box<dyn Io>>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if ContentType::from(first[0]) != ContentType::Handshake {
        return Ok(Box::pin(stream));
    }
    // A handshake's flights are several writes, and none may wait for the acknowledgement of another.
    stream.set_nodelay(true)?;
    let stream = TlsAcceptor::from(config).accept(stream).await.inspect_err(|error| {
        tracing::debug!("admin listener: the TLS handshake with {} failed: {error}", client.address());
    })?;
    client.0.uses_tls.store(true, Relaxed);
    Ok(Box::pin(stream))
}

impl Client {
    pub(super) fn address(&self) -> SocketAddr {
        self.0.address
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.0.uses_tls.load(Relaxed)
    }

    pub(super) fn begin_request(&self) -> Serving<'_> {
        self.0.is_served.store(true, Relaxed);
        Serving(&self.0)
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.is_served.store(false, Relaxed);
    }
}

impl Connected<IncomingStream<'_, Bounded>> for Client {
    fn connect_info(stream: IncomingStream<'_, Bounded>) -> Client {
        stream.io().client.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_place(cx)?;
        if self.end.as_mut().poll(cx).is_ready() && !self.client.0.is_served.load(Relaxed) {
            return Poll::Ready(Ok(()));
        }
        if let Stream::Opening(opening) = &mut self.stream {
            self.stream = ready!(opening.as_mut().poll(cx)).map_or(Stream::Failed, Stream::Open);
        }
        self.if_open((), |stream| stream.poll_read(cx, into))
    }
}

impl Connection {
    fn check_place(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        // The sender is only dropped when the listener stops, and requests in flight are then still answered.
        if !self.displaced.is_terminated() && Pin::new(&mut self.displaced).poll(cx) == Poll::Ready(Ok(())) {
            self.stream = Stream::Failed;
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    /// Passes on the outcome of a write, unless the client has kept it waiting for too long.
    fn unless_stalled<T>(&mut self, cx: &mut Context<'_>, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            return outcome;
        }
        self.check_place(cx)?;
        let stall = self.stall.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_MAX)));
        stall.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Polls the stream. Without one, the result is `otherwise`: nothing was read or written.
    fn if_open<T>(
        &mut self,
        otherwise: T,
        poll: impl FnOnce(Pin<&mut dyn Io>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut self.stream {
            Stream::Open(stream) => poll(stream.as_mut()),
            Stream::Opening(_) | Stream::Failed => Poll::Ready(Ok(otherwise)),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// Otherwise the HTTP server would copy each response into a buffer that no budget covers.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_place(cx)?;
        let outcome = self.if_open(0, |stream| stream.poll_write_vectored(cx, slices));
        let written = ready!(self.unless_stalled(cx, outcome));
        self.stall = None;
        let end = Instant::from(super::now() + HEAD_TIME_MAX).min(self.accepted + AGE_MAX);
        self.end.as_mut().reset(end);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = self.if_open((), |stream| stream.poll_flush(cx));
        self.unless_stalled(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = self.if_open((), |stream| stream.poll_shutdown(cx));
        self.unless_stalled(cx, outcome)
    }
}
