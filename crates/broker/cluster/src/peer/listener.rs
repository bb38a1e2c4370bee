//! The listening side: does the TLS handshake of a new connection, reads its hello, and welcomes or refuses the peer.
//!
//! *Which core*: metadata. *Invariants*: reading a hello has a size limit and a timeout. Nothing after the hello is
//! read here, so that another core can take over the connection. If a peer has a different cluster or format, or wants
//! to reach a different broker, it is told why it is refused and its connection is closed. If TLS is required, a hello
//! without it is not decoded.
//! *Not here*: accepting connections (server), what they are used for.

use std::io;
use std::net::IpAddr;

use futures_lite::future::or;
use model::BrokerId;
use net::peer_frame::{self, PeerFrameError};
use net::stream::{Accepted, ReadHalf, WriteHalf};
use runtime::{Rt, Urgency};
use uuid::Uuid;

use super::hello::{
    ANY_BROKER, HELLO_BYTES_MAX, Hello, HelloReply, InvalidHello, PEER_FORMAT, Purpose, Refusal, Welcome,
};
use super::status::NodeStatus;
use super::supported::Supported;
use super::tls::{self, PeerTls};
use crate::limits;

#[derive(Clone, Debug)]
pub struct Local {
    /// This broker's cluster; `None` if it does not belong to one yet.
    pub cluster_id: Option<String>,
    pub node: BrokerId,
    pub directory_id: Uuid,
    /// See [`Supported::holds_upgrade`].
    pub holds_upgrade: bool,
}

/// A peer that has sent its hello and waits for the answer.
pub struct Incoming {
    pub hello: Hello,
    pub source: IpAddr,
    read: ReadHalf,
    write: WriteHalf,
}

#[derive(Debug, thiserror::Error)]
pub enum IncomingError {
    /// The socket failed, or the peer sent an invalid frame.
    #[error(transparent)]
    Frame(#[from] PeerFrameError),
    #[error("the peer closed the connection without a hello")]
    Silent,
    #[error("no hello within {} ms", limits::PEER_HELLO_MAX.as_millis())]
    TimedOut,
    #[error("TLS has failed: {0}")]
    Tls(String),
    #[error(
        "it has no TLS, and this broker has peer.tls=require. If it is a broker, set peer.tls and peer.ssl.* there; \
         a client has the wrong port"
    )]
    LacksTls,
    #[error(
        "it begins with TLS, and this broker has peer.tls=off. A broker with peer.tls=prefer goes on without TLS; \
         for one with require, set peer.tls and peer.ssl.* here"
    )]
    TlsIsOff,
    #[error(transparent)]
    NotABroker(#[from] InvalidHello),
    /// The peer was refused, and has been told why.
    #[error("refused: {0}")]
    Refused(String),
}

impl From<io::Error> for IncomingError {
    fn from(error: io::Error) -> IncomingError {
        IncomingError::Frame(error.into())
    }
}

/// Reads a connection's hello. Refuses a peer that this broker cannot communicate with.
///
/// # Errors
/// See [`IncomingError`]; the connection is closed.
pub async fn receive(
    rt: &Rt,
    accepted: Accepted,
    local: &Local,
    tls: Option<&PeerTls>,
) -> Result<Incoming, IncomingError> {
    let late = async {
        rt.sleep(limits::PEER_HELLO_MAX).await;
        Err(IncomingError::TimedOut)
    };
    or(read_hello(rt, accepted, local, tls), late).await
}

async fn read_hello(
    rt: &Rt,
    accepted: Accepted,
    local: &Local,
    tls: Option<&PeerTls>,
) -> Result<Incoming, IncomingError> {
    accepted.end_when_silent()?;
    let source = accepted.peer_address().ip();
    let (mut read, mut write) = accepted.bind()?;
    if net::stream::tls::is_offered(&mut read).await?.ok_or(IncomingError::Silent)? {
        let config = (tls.ok_or(IncomingError::TlsIsOff)?.server)();
        let secured = net::stream::tls::accept(rt, (read, write), config, Urgency::Peer, async |_| ()).await;
        (read, write, _) = secured.map_err(|error| match tls::cause_of(&error) {
            Some(_) => IncomingError::Tls(tls::explain(&error)),
            None => error.into(),
        })?;
    }
    let frame = peer_frame::read_exactly(&mut read, HELLO_BYTES_MAX).await;
    if !read.is_tls() && tls.is_some_and(|tls| tls.is_required) {
        if frame.is_ok() {
            _ = peer_frame::write(&mut write, &[&HelloReply::Refused(tls::REQUIRED.to_owned().into()).to_bytes()])
                .await;
        }
        return Err(IncomingError::LacksTls);
    }
    let bytes = frame?.ok_or(IncomingError::Silent)?;
    let incoming = Incoming { hello: Hello::from_bytes(&bytes)?, source, read, write };
    match local.refusal_reason(&incoming.hello) {
        None => Ok(incoming),
        Some(reason) => Err(incoming.refuse(reason).await),
    }
}

impl Local {
    /// The reason to refuse this peer, if there is one.
    fn refusal_reason(&self, hello: &Hello) -> Option<String> {
        if hello.format != PEER_FORMAT {
            return Some(format!("your format is {}, mine {PEER_FORMAT}", hello.format));
        }
        if Supported::OURS.version_with(&hello.supports).is_none() {
            return Some(Supported::OURS.mismatch(&hello.supports));
        }
        if hello.to == ANY_BROKER && hello.purpose == Purpose::Bootstrap {
            return None;
        }
        if hello.to != self.node {
            return Some(format!("this is broker {}, not broker {}", self.node.0, hello.to.0));
        }
        if hello.node == self.node {
            return Some(format!("this is broker {}, and so are you", self.node.0));
        }
        match (&self.cluster_id, &hello.cluster_id) {
            // Brokers that are creating a cluster have no cluster id yet.
            _ if hello.purpose == Purpose::Bootstrap => None,
            (Some(mine), Some(yours)) if mine == yours => None,
            (Some(mine), Some(yours)) => Some(format!("this is cluster {mine}, not {yours}")),
            (None, _) => Some("it is starting, or has not joined a cluster yet".into()),
            (_, None) => Some("you belong to no cluster yet".into()),
        }
    }

    fn welcome(&self, status: Option<NodeStatus>) -> HelloReply {
        HelloReply::Welcome(Welcome {
            format: PEER_FORMAT,
            cluster_id: self.cluster_id.clone(),
            node: self.node,
            directory_id: self.directory_id,
            supports: self.supports(),
            status: status.map(Box::new),
        })
    }

    pub(crate) fn supports(&self) -> Supported {
        Supported { holds_upgrade: self.holds_upgrade, ..Supported::OURS }
    }
}

impl Incoming {
    pub fn version(&self) -> u32 {
        Supported::OURS.version_with(&self.hello.supports).expect("a peer without a common version is refused")
    }

    pub fn is_tls(&self) -> bool {
        self.read.is_tls()
    }

    /// Accepts the connection.
    ///
    /// # Errors
    /// The connection has ended.
    pub async fn welcome(self, local: &Local) -> io::Result<(ReadHalf, WriteHalf)> {
        self.welcome_with(local, None).await
    }

    /// Like [`Incoming::welcome`], and tells the peer this broker's status.
    ///
    /// # Errors
    /// The connection has ended.
    pub async fn welcome_with(
        mut self,
        local: &Local,
        status: Option<NodeStatus>,
    ) -> io::Result<(ReadHalf, WriteHalf)> {
        peer_frame::write(&mut self.write, &[&local.welcome(status).to_bytes()]).await?;
        Ok((self.read, self.write))
    }

    /// Refuses the connection, and sends the reason to the peer. Returns the reason as an error.
    pub async fn refuse(mut self, refusal: impl Into<Refusal>) -> IncomingError {
        let refusal = refusal.into();
        match peer_frame::write(&mut self.write, &[&HelloReply::Refused(refusal.clone()).to_bytes()]).await {
            Ok(()) => IncomingError::Refused(refusal.reason),
            Err(error) => error.into(),
        }
    }
}
