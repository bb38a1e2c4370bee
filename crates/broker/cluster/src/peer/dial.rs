//! Dials a peer: connects, does the TLS handshake, sends a hello, and checks the answer.
//!
//! *Which core*: any.
//! *Invariants*: dialing ends within [`limits::PEER_HELLO_MAX`]; it succeeds only if the intended broker answers
//! with a welcome, which it sends only to brokers of its own cluster (or to any while a cluster is created). A
//! failure of TLS is never [`DialError::NobodyListens`], which fences the peer.
//! *Not here*: when to try again (the caller backs off).

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use futures_lite::future::or;
use futures_util::stream::{FuturesUnordered, StreamExt};
use model::{BrokerId, boxed};
use net::peer_frame::{self, PeerFrameError, PeerFrameReader};
use net::stream::{Net, ReadHalf, WriteHalf};
use runtime::{LogLimit, Rt, Urgency};

use super::hello::{ANY_BROKER, HELLO_BYTES_MAX, Hello, HelloReply, InvalidHello, PEER_FORMAT, Refusal, Welcome};
use super::supported::Supported;
use super::tls::{self, PeerTls};
use crate::limits;

/// The warnings about connections that have fallen back to plain text. All executors dial the same peers.
static FALLBACKS: Mutex<LogLimit> = Mutex::new(limits::peer_lines());

/// How an executor reaches peers.
#[derive(Clone)]
pub struct Dialer {
    pub net: Net,
    pub tls: Option<PeerTls>,
}

/// A connection to a peer that has completed the handshake.
pub struct Connection {
    pub reader: PeerFrameReader,
    /// Frames to the peer, written with [`peer_frame::write`].
    pub writer: WriteHalf,
    pub peer: Welcome,
    /// The protocol version that both ends use from now on.
    pub version: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The peer's address is known, but no process listens there.
    #[error("connection refused")]
    NobodyListens,
    #[error("broker {} has no address", .0.0)]
    Unknown(BrokerId),
    #[error("no answer within {} ms", limits::PEER_HELLO_MAX.as_millis())]
    TimedOut,
    #[error("TLS has failed: {0}")]
    Tls(String),
    /// A broker listens there, and tells nothing more without TLS.
    #[error("refused: {}", tls::REQUIRED)]
    NeedsTls,
    /// The process at the peer's address did not answer like a broker.
    #[error("the peer's reply is not a broker's: {0}")]
    Stranger(String),
    /// The peer has refused the connection, and said why.
    #[error("refused: {0}")]
    Refused(String),
    /// The peer says that this broker should exit.
    #[error("{}", .0.reason)]
    Dismissed(Refusal),
    #[error("the address of broker {wanted} belongs to broker {found}", found = found.0, wanted = wanted.0)]
    OtherBroker { wanted: BrokerId, found: BrokerId },
}

impl From<PeerFrameError> for DialError {
    fn from(error: PeerFrameError) -> DialError {
        match error {
            PeerFrameError::Io(error) => DialError::Io(error),
            other => DialError::Stranger(other.to_string()),
        }
    }
}

impl From<InvalidHello> for DialError {
    fn from(error: InvalidHello) -> DialError {
        DialError::Stranger(error.to_string())
    }
}

impl Dialer {
    /// Without TLS.
    pub fn plain(net: Net) -> Dialer {
        Dialer { net, tls: None }
    }

    /// Connects to a host, given by name or address, and sends `hello`. After the welcome, frames from the peer may have
    /// up to `frame_bytes_max` bytes.
    ///
    /// # Errors
    /// See [`DialError`]; the connection is closed.
    #[boxed(?Send)]
    pub async fn dial(
        &self,
        rt: &Rt,
        (host, port): (&str, u16),
        hello: &Hello,
        frame_bytes_max: usize,
    ) -> Result<Connection, DialError> {
        let late = async {
            rt.sleep(limits::PEER_HELLO_MAX).await;
            Err(DialError::TimedOut)
        };
        let dialed = async {
            let addresses = self.net.resolve(host).await?.into_iter().map(|ip| SocketAddr::new(ip, port));
            let greet = |address, halves| self.handshake(rt, (host, address), halves, hello, frame_bytes_max);
            first_to_answer(rt, &self.net, addresses.collect(), greet).await
        };
        or(dialed, late).await
    }

    async fn handshake(
        &self,
        rt: &Rt,
        (host, address): (&str, SocketAddr),
        halves: (ReadHalf, WriteHalf),
        hello: &Hello,
        frame_bytes_max: usize,
    ) -> Result<Connection, DialError> {
        let Some(tls) = &self.tls else { return greet(halves, hello, frame_bytes_max).await };
        // Every dial tries TLS first, so the connections to a peer are encrypted as soon as it has restarted with TLS.
        let failure = match net::stream::tls::connect(rt, halves, (tls.client)(), host, Urgency::Peer).await {
            Err(error) => tls::explain(&error),
            Ok(halves) => match greet(halves, hello, frame_bytes_max).await {
                // The peer refuses a certificate only after this side has finished its handshake.
                Err(DialError::Io(error)) if tls::cause_of(&error).is_some() => tls::explain(&error),
                outcome => return outcome,
            },
        };
        if tls.is_required {
            return Err(DialError::Tls(failure));
        }
        let plain = async { greet(self.net.connect(address).await?, hello, frame_bytes_max).await };
        let connection = plain.await.map_err(|error| match error {
            DialError::Io(_) | DialError::NeedsTls => DialError::Tls(failure.clone()),
            other => other,
        })?;
        let line = format!(
            "connections to broker {} at {host}:{} are not encrypted (peer.tls=prefer), because TLS has failed: {failure}",
            connection.peer.node.0,
            address.port()
        );
        if FALLBACKS.lock().unwrap_or_else(PoisonError::into_inner).admit_about(&line, rt.now()).is_some() {
            tracing::warn!("{line}");
        }
        Ok(connection)
    }
}

/// Connects to one address of a host after the other, without waiting long for a silent one (RFC 8305). Only one
/// connection is greeted at a time: a second hello would replace the stream of the first.
async fn first_to_answer<T, F: Future<Output = Result<T, DialError>>>(
    rt: &Rt,
    net: &Net,
    addresses: Vec<SocketAddr>,
    greet: impl Fn(SocketAddr, (ReadHalf, WriteHalf)) -> F,
) -> Result<T, DialError> {
    let (mut left, mut connecting, mut failed) = (addresses.into_iter(), FuturesUnordered::new(), Vec::new());
    loop {
        connecting.extend(left.next().map(|address| async move { (address, net.connect(address).await) }));
        if connecting.is_empty() {
            return Err(most_telling_error(failed));
        }
        let next_is_due = async {
            match left.len() {
                0 => std::future::pending().await,
                _ => rt.sleep(limits::NEXT_ADDRESS_AFTER).await,
            }
            None
        };
        let Some((address, connected)) = or(connecting.next(), next_is_due).await else { continue };
        match async { greet(address, connected?).await }.await {
            // A host name may resolve to addresses that the peer does not listen on, such as IPv6 addresses.
            Err(DialError::Io(error)) => failed.push(error),
            outcome => return outcome,
        }
    }
}

/// Chooses the error to return when connecting has failed for all of a peer's addresses.
fn most_telling_error(mut failed: Vec<io::Error>) -> DialError {
    let is = |kind| move |error: &io::Error| error.kind() == kind;
    let is_refused = is(io::ErrorKind::ConnectionRefused);
    // Ignore address families that this machine does not support: those failures say nothing about the peer.
    let counts = |error: &&io::Error| !is(io::ErrorKind::AddrNotAvailable)(error);
    if failed.iter().any(is_refused) && failed.iter().filter(counts).all(is_refused) {
        return DialError::NobodyListens;
    }
    DialError::Io(failed.pop().unwrap_or_else(|| io::ErrorKind::NotFound.into()))
}

async fn greet(
    (mut reader, mut writer): (ReadHalf, WriteHalf),
    hello: &Hello,
    frame_bytes_max: usize,
) -> Result<Connection, DialError> {
    peer_frame::write(&mut writer, &[&hello.to_bytes()]).await?;
    let answer = peer_frame::read_exactly(&mut reader, HELLO_BYTES_MAX).await?;
    let answer = answer.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    match HelloReply::from_bytes(&answer)? {
        HelloReply::Refused(refusal) if refusal.dismissal.is_some() => Err(DialError::Dismissed(refusal)),
        HelloReply::Refused(Refusal { reason, .. }) if reason == tls::REQUIRED => Err(DialError::NeedsTls),
        HelloReply::Refused(Refusal { reason, .. }) => Err(DialError::Refused(reason)),
        HelloReply::Welcome(welcome) if welcome.format != PEER_FORMAT => Err(DialError::Stranger(format!(
            "the peer uses format {}, this broker format {PEER_FORMAT}",
            welcome.format
        ))),
        HelloReply::Welcome(welcome) if welcome.node != hello.to && hello.to != ANY_BROKER => {
            Err(DialError::OtherBroker { wanted: hello.to, found: welcome.node })
        }
        HelloReply::Welcome(peer) => match Supported::OURS.version_with(&peer.supports) {
            None => Err(DialError::Stranger(Supported::OURS.mismatch(&peer.supports))),
            Some(version) => {
                Ok(Connection { reader: PeerFrameReader::new(reader, frame_bytes_max), writer, peer, version })
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::ErrorKind::{AddrNotAvailable, ConnectionRefused, ConnectionReset};
    use std::net::IpAddr;
    use std::rc::Rc;
    use std::time::Duration;

    use net::stream::sim::{SimNet, SimNetOptions};
    use runtime::sim::SimRuntime;

    use super::*;

    #[test]
    fn a_silent_address_delays_the_next_one_only_briefly() {
        let (runtime, sim) = (SimRuntime::new(1), SimNet::new(1, SimNetOptions::default()));
        let [me, silent, closed, open] = [1, 2, 3, 4].map(|host| SocketAddr::new(IpAddr::from([10, 0, 0, host]), 9192));
        let [net, _, _, peer] = [me, silent, closed, open].map(|address| sim.host(address.ip()));
        let _listener = peer.listen(open, 8).expect("the port is free");
        sim.cut(me.ip(), silent.ip());
        let ((_executor, rt), reached) = (runtime.new_executor("dialer"), Rc::new(Cell::new(None)));
        let result = reached.clone();
        rt.clone().spawn(async move {
            let greet = |address, _| async move { Ok(address) };
            result.set(first_to_answer(&rt, &net, vec![silent, closed, open], greet).await.ok());
        });
        runtime.run_ready();
        while reached.get().is_none() {
            let due = [runtime.next_due(), sim.next_due()].into_iter().flatten().min().expect("the dial goes on");
            let due = due.max(runtime.now_ns());
            assert!(Duration::from_nanos(due) < 2 * limits::NEXT_ADDRESS_AFTER, "a refusal needs no wait");
            sim.run_due(due);
            runtime.run_due(due);
            runtime.run_ready();
        }
        assert_eq!(reached.get(), Some(open));
    }

    #[test]
    fn a_port_counts_as_closed_only_if_every_available_address_refuses() {
        let is_refused = |kinds: &[io::ErrorKind]| {
            let failed = kinds.iter().map(|kind| io::Error::from(*kind)).collect();
            matches!(most_telling_error(failed), DialError::NobodyListens)
        };
        assert!(is_refused(&[ConnectionRefused]));
        assert!(is_refused(&[AddrNotAvailable, ConnectionRefused]));
        assert!(!is_refused(&[]));
        assert!(!is_refused(&[AddrNotAvailable]));
        assert!(!is_refused(&[ConnectionRefused, ConnectionReset]));
    }
}
