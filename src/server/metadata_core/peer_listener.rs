//! The peer listener: accepts connections of other brokers, does the handshake, and hands each connection to its
//! receiver.
//!
//! *Which core*: metadata; a follower's stream is handed to the leader's shard.
//! *Invariants*: at most [`limits::PEER_CONNECTIONS_MAX`] connections at once, and far fewer without a hello; a peer that connects too early is told
//! so, and retries.

use std::cell::{Cell, OnceCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use cluster::peer::hello::Purpose;
use cluster::peer::{Incoming, IncomingError, Local, Newcomer, Newcomers, PeerTls, receive};
use cluster::quorum::{Bootstrap, Control, Transport};
use mesh::Mesh;
use mesh::message::{Core, ReplicaStream};
use metrics::Metrics;
use model::ShardId;
use net::stream::{Accepted, Listener, Net};
use runtime::{LogLimit, Rt};

use crate::server::{Setup, World};

pub(super) struct PeerListener {
    rt: Rt,
    net: Net,
    tls: Option<PeerTls>,
    metrics: Arc<Metrics>,
    shards: usize,
    local: RefCell<Local>,
    bootstrap: Rc<Bootstrap>,
    group: OnceCell<(Rc<Transport>, Rc<Control>)>,
    mesh: OnceCell<Mesh>,
    connections: Cell<usize>,
    logged: LogLimit,
}

impl PeerListener {
    /// Starts to listen for peers. Bootstrap connections are served immediately, before the metadata group is open.
    pub(super) fn listen(
        world: &World,
        setup: &Setup,
        address: SocketAddr,
        local: Local,
        bootstrap: Rc<Bootstrap>,
    ) -> Result<Rc<PeerListener>, String> {
        let listener = world
            .net
            .listen(address, limits::LISTEN_BACKLOG)
            .map_err(|error| format!("cannot listen on {address}: {error} (--raft-addr)"))?;
        let peer_listener = Rc::new(PeerListener {
            rt: world.rt.clone(),
            net: world.net.clone(),
            tls: setup.peer_tls(),
            metrics: setup.metrics.clone(),
            shards: setup.shards,
            local: RefCell::new(local),
            bootstrap,
            group: OnceCell::new(),
            mesh: OnceCell::new(),
            connections: Cell::new(0),
            logged: cluster::limits::peer_lines(),
        });
        world.rt.spawn(peer_listener.clone().accept(listener));
        Ok(peer_listener)
    }

    /// Starts serving raft and control connections.
    pub(super) fn open_group(&self, local: &Local, transport: Rc<Transport>, control: Rc<Control>) {
        self.local.replace(local.clone());
        assert!(self.group.set((transport, control)).is_ok(), "the group is there once");
    }

    /// Starts handing followers' replication streams to the shards.
    pub(super) fn open_shards(&self, mesh: Mesh) {
        assert!(self.mesh.set(mesh).is_ok(), "the shards begin once");
    }

    async fn accept(self: Rc<Self>, listener: Listener) {
        let mut backoff = limits::ACCEPT_BACKOFF;
        let newcomers = Newcomers::new(self.rt.clone());
        loop {
            match listener.accept().await {
                Ok(accepted) if self.connections.get() < limits::PEER_CONNECTIONS_MAX => {
                    backoff = limits::ACCEPT_BACKOFF;
                    self.connections.set(self.connections.get() + 1);
                    let (peer_listener, newcomer) = (self.clone(), newcomers.admit().await);
                    self.rt.spawn(async move {
                        let from = accepted.peer_address();
                        if let Err(error) = peer_listener.greet(accepted, newcomer).await {
                            peer_listener.log_closed(from, &error);
                        }
                        peer_listener.connections.set(peer_listener.connections.get() - 1);
                    });
                }
                Ok(_) if self.is_due("full") => {
                    tracing::warn!("refused a peer's connection: {} are already open", limits::PEER_CONNECTIONS_MAX)
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(
                        "cannot accept connections of peers, retrying in {} ms: {error}",
                        backoff.after(0).as_millis()
                    );
                    self.rt.sleep(backoff.pause()).await;
                }
            }
        }
    }

    fn is_due(&self, subject: &str) -> bool {
        self.logged.admit_about(subject, self.rt.now()).is_some()
    }

    fn log_closed(&self, from: SocketAddr, error: &IncomingError) {
        let line = format!("closed a connection from {} to the peer port: {error}", from.ip());
        match error {
            IncomingError::Tls(_) | IncomingError::LacksTls if self.is_due(&line) => tracing::warn!("{line}"),
            // This is expected while the brokers change to `prefer`.
            IncomingError::TlsIsOff if self.is_due(&line) => tracing::info!("{line}"),
            _ => tracing::debug!("closed the connection of peer {from}: {error}"),
        }
    }

    async fn greet(&self, accepted: Accepted, newcomer: Newcomer) -> Result<(), IncomingError> {
        let (local, from) = (self.local.borrow().clone(), accepted.peer_address().ip());
        let Some(received) = newcomer.until_displaced(receive(&self.rt, accepted, &local, self.tls.as_ref())).await
        else {
            if self.is_due("crowded") {
                tracing::warn!(
                    "too many connections to the peer port send no hello, so the oldest are closed, such as one from \
                     {from}. Let only brokers reach that port (--raft-addr)"
                );
            }
            return Ok(());
        };
        let incoming = received?;
        let open = self.metrics.process.peer_connections(incoming.is_tls());
        open.add(1);
        let served = self.serve(incoming, local).await;
        open.add(-1);
        served
    }

    async fn serve(&self, incoming: Incoming, local: Local) -> Result<(), IncomingError> {
        match incoming.hello.purpose {
            Purpose::Bootstrap => self.serve_bootstrap(incoming, &local).await,
            Purpose::Raft => self.serve_raft(incoming, &local).await,
            Purpose::Control => {
                let Some((_, control)) = self.group.get() else { return Err(refuse_while_starting(incoming).await) };
                let version = incoming.version();
                let (read, write) = incoming.welcome(&local).await?;
                control.clone().serve(read, write, version).await;
                Ok(())
            }
            Purpose::Replication { to_shard, .. } | Purpose::Repair { to_shard } | Purpose::Calls { to_shard } => {
                self.pass_to_shard(incoming, &local, to_shard as usize).await
            }
        }
    }

    async fn serve_bootstrap(&self, incoming: Incoming, local: &Local) -> Result<(), IncomingError> {
        let hello = incoming.hello.clone();
        let status = self.group.get().map(|(transport, _)| transport.status());
        let (read, write) = incoming.welcome_with(local, status).await?;
        if let Err(error) = self.bootstrap.serve(&hello, read, write).await {
            self.rt.die(&error.to_string());
        }
        Ok(())
    }

    async fn serve_raft(&self, incoming: Incoming, local: &Local) -> Result<(), IncomingError> {
        let Some((transport, _)) = self.group.get() else { return Err(refuse_while_starting(incoming).await) };
        let (hello, node) = (incoming.hello.clone(), incoming.hello.node.0);
        let raft_id = match transport.admit(&hello).await {
            Ok(raft_id) => raft_id,
            Err(refusal) => return Err(incoming.refuse(refusal).await),
        };
        // A broker that starts while DNS is down has no other way to reach its peers.
        incoming.hello.introduction.iter().for_each(|peer| self.net.suggest(&peer.host, incoming.source));
        // Nothing is sent on the writing half, but dropping it would close the connection.
        let (read, _write) = incoming.welcome(local).await?;
        if let Err(error) = transport.receive(raft_id, &hello, read).await {
            tracing::info!("metadata: the connection of broker {node} ended: {error}");
        }
        Ok(())
    }

    async fn pass_to_shard(&self, incoming: Incoming, local: &Local, shard: usize) -> Result<(), IncomingError> {
        let Some(mesh) = self.mesh.get() else { return Err(refuse_while_starting(incoming).await) };
        if shard >= self.shards {
            let reason = format!("shard {shard} does not exist: this broker has {} shards", self.shards);
            return Err(incoming.refuse(reason).await);
        }
        let hello = incoming.hello.clone();
        let (read, write) = incoming.welcome(local).await?;
        let connection = Accepted::unbind(read, write)?;
        // The call returns when the stream or the shard ends.
        let _ended = mesh.call(Core::Shard(ShardId(shard)), ReplicaStream { connection, hello }).await;
        Ok(())
    }
}

async fn refuse_while_starting(incoming: Incoming) -> IncomingError {
    incoming.refuse("this broker is still starting".to_owned()).await
}
