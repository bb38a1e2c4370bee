//! The acceptor: hands each new connection to the shard with the fewest connections, among those that run.
//!
//! *Which core*: metadata. *Invariants*: no connection is accepted beyond the limits in force, or the bounds of file
//! descriptors and memory: many clients must not keep the broker from opening its files. The call that hands a
//! connection to a shard is answered when the connection ends or moves; that is how open connections are counted.
//! A limit that was changed at run time never refuses the first few connections from the broker's own machine, so that
//! an operator can undo it there. An override for that address, given at the start, makes this reserve larger.
//! Before a connection is refused, the shards close connections that are slow to log in, to make room for it.
//! *Why* not SO_REUSEPORT: the kernel would distribute connections by hash, and could put a few large producers on the
//! same core.

mod open;

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::node::Node;
use config::Config;
use config::connections::ConnectionLimits;
use config::running::Running;
use futures_lite::future::or;
use futures_util::future::join_all;
use limits::ShardMemory;
use mesh::Mesh;
use mesh::message::{ClientConnection, Core, Destination, MakeRoom, MoveReason, keeps_counts_even};
use metrics::RefusalReason;
use model::{BrokerId, Monotonic, ShardId};
use net::stream::{Accepted, Listener};
use runtime::local::Pulse;
use runtime::{LogLimit, Rt};

use crate::server::metadata_core::BlockedShards;
use crate::server::{Setup, World};
use open::{ConnectionScope, OpenConnections};

/// How long a new connection over a limit waits for the shards to close others that are slow to log in.
const EVICTION_WAIT_MAX: Duration = Duration::from_secs(1);

struct Bounds {
    rt: Rt,
    node: Rc<Node>,
    me: BrokerId,
    shards: usize,
    dirs: usize,
    config: Arc<Config>,
    memory: usize,
    at_start: ConnectionLimits,
    /// The limits in force, and the version of the metadata that they come from.
    cached: Cell<Option<(u64, Rc<ConnectionLimits>)>>,
}

impl Bounds {
    fn new(world: &World, setup: &Setup, node: Rc<Node>) -> Bounds {
        let memory = ShardMemory::new(world.rt.memory_bytes(), setup.shards).connections * setup.shards;
        // The state of TLS takes as much again as the rest of a connection.
        let memory = if setup.config.process.listeners.iter().any(|it| it.tls.is_some()) { memory / 2 } else { memory };
        let (me, config) = (setup.config.process.node_id, setup.config.clone());
        let dirs = setup.config.process.data_dirs().count();
        let (at_start, cached) = (ConnectionLimits::of(&Running::from(&*config)), Cell::new(None));
        Bounds { rt: world.rt.clone(), node, me, shards: setup.shards, dirs, config, memory, at_start, cached }
    }

    fn in_force(&self) -> Rc<ConnectionLimits> {
        let image = self.node.image();
        let configured = match self.cached.take() {
            Some((version, configured)) if version == image.version() => configured,
            Some(_) | None => Rc::new(ConnectionLimits::of(&Running::of(&self.config, &image, self.me))),
        };
        self.cached.set(Some((image.version(), configured.clone())));
        configured
    }

    /// The smallest bound, and where it comes from. All but the memory can change while the broker runs.
    fn smallest(&self, configured: &ConnectionLimits) -> (usize, Bound) {
        let open_files_max = self.rt.open_files_max();
        let image = self.node.image();
        let peers = image.brokers().values().filter(|broker| broker.id != self.me).map(|broker| broker.shards);
        let needed = limits::descriptors_needed(self.shards, self.dirs, peers);
        let bounds = [
            (configured.total, Bound::Configured),
            (limits::connections_max(open_files_max, needed), Bound::OpenFiles(open_files_max)),
            (self.memory, Bound::Memory),
        ];
        bounds.into_iter().min_by_key(|(count, _)| *count).expect("there are three")
    }
}

/// Where the smallest bound comes from.
#[derive(Debug, thiserror::Error)]
enum Bound {
    #[error("max.connections sets this limit")]
    Configured,
    #[error("the max.connections of its listener sets this limit")]
    Listener,
    #[error("max.connections.per.ip sets this limit for its address")]
    Address,
    #[error("RLIMIT_NOFILE is {0}, and the broker needs the rest for files; raise it (LimitNOFILE=, ulimit -n)")]
    OpenFiles(u64),
    #[error("there is no memory for more")]
    Memory,
}

impl Bound {
    fn refusal_reason(&self) -> RefusalReason {
        match self {
            Bound::Configured => RefusalReason::BrokerLimit,
            Bound::Listener => RefusalReason::ListenerLimit,
            Bound::Address => RefusalReason::AddressLimit,
            Bound::OpenFiles(_) => RefusalReason::OpenFiles,
            Bound::Memory => RefusalReason::Memory,
        }
    }

    /// The request that asks the shards to close connections that count against this bound.
    fn eviction_request(&self, listener: usize, accepted: &Accepted) -> MakeRoom {
        match self {
            Bound::Configured | Bound::OpenFiles(_) | Bound::Memory => MakeRoom::InBroker,
            Bound::Listener => MakeRoom::AtListener(listener),
            Bound::Address => MakeRoom::ForAddress(accepted.peer_address().ip()),
        }
    }
}

/// What the loops of all listeners share.
struct Acceptor {
    world: World,
    setup: Setup,
    mesh: Mesh,
    blocked: BlockedShards,
    bounds: Bounds,
    open_connections: RefCell<OpenConnections>,
    /// The time by which `max.connection.creation.rate` allows for the connections so far.
    paced_until: Cell<Monotonic>,
    ended_connections: Cell<usize>,
    connection_ended: Pulse,
}

/// Accepts client connections for as long as the broker runs. `listeners` are in the order of the settings.
pub(crate) fn start(
    world: &World,
    setup: &Setup,
    mesh: &Mesh,
    listeners: Vec<Listener>,
    node: Rc<Node>,
    blocked: BlockedShards,
) {
    let bounds = Bounds::new(world, setup, node);
    let (connections_max, why) = bounds.smallest(&bounds.in_force());
    if connections_max < limits::CONNECTIONS_MIN && !matches!(why, Bound::Configured) {
        tracing::warn!("at most {connections_max} connections of clients are accepted: {why}");
    }
    let open_connections = RefCell::new(OpenConnections::new(setup.shards));
    let setup = setup.clone();
    let mesh = mesh.clone();
    let paced_until = Cell::new(Monotonic(0));
    let acceptor = Rc::new(Acceptor {
        world: world.clone(),
        setup,
        mesh,
        blocked,
        bounds,
        open_connections,
        paced_until,
        ended_connections: Cell::new(0),
        connection_ended: Pulse::default(),
    });
    for (index, listener) in listeners.into_iter().enumerate() {
        world.rt.spawn(acceptor.clone().run(index, listener));
    }
}

impl Acceptor {
    async fn run(self: Rc<Self>, index: usize, listener: Listener) {
        let rt = &self.world.rt;
        let metrics = &self.setup.metrics.process;
        let lines = LogLimit::new(1, limits::REFUSALS_LOGGED);
        let mut backoff = limits::ACCEPT_BACKOFF;
        while !self.setup.stop.is_raised() {
            // `accept` does not wait while connections are queued, and raft runs on this core too.
            rt.yield_if_needed().await;
            let accepted = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // EMFILE and similar errors return at once, again and again, for as long as the shortage lasts.
                    if lines.admit_about("failure", rt.now()).is_some() {
                        tracing::warn!("cannot accept connections, retrying: {error}");
                    }
                    metrics.accept_failed();
                    rt.sleep(backoff.pause()).await;
                    continue;
                }
            };
            backoff = limits::ACCEPT_BACKOFF;
            if let Some((_, bound)) = self.refusal(index, &accepted) {
                let limit = bound.eviction_request(index, &accepted);
                let may_ask = self.open_connections.borrow().may_request_eviction(limit, rt.now());
                if may_ask && !self.evict_slow_logins(limit).await {
                    self.open_connections.borrow_mut().on_nothing_evicted(limit, rt.now());
                }
            }
            // Refused connections do not count, or a banned client could use up the rate.
            if self.refusal(index, &accepted).is_none() {
                self.keep_pace().await;
            }
            let client = accepted.peer_address();
            // Check the limits again: other listeners may have accepted connections while this one waited for room or
            // for the rate limit.
            match self.refusal(index, &accepted) {
                None => self.hand_on(ClientConnection { accepted, listener: index, moving: None }),
                Some((open_count, why)) => {
                    metrics.connection_refused(why.refusal_reason());
                    if let Some(left_out) = lines.admit_about(&why.to_string(), rt.now()) {
                        tracing::warn!("refused the connection of {client}, {open_count} are open: {why}{left_out}");
                    }
                }
            }
        }
    }

    /// Asks the shards to close connections that are slow to log in, and waits for those to end. Returns whether any
    /// have ended in time.
    async fn evict_slow_logins(&self, request: MakeRoom) -> bool {
        let made = async {
            let ended_before = self.ended_connections.get();
            let shards = (0..self.setup.shards).map(ShardId).filter(|shard| !self.blocked.contains(*shard));
            let replies = join_all(shards.map(|shard| self.mesh.call(Core::Shard(shard), request))).await;
            let closed: usize = replies.into_iter().flatten().sum();
            while self.ended_connections.get() < ended_before + closed {
                self.connection_ended.next().await;
            }
            closed > 0
        };
        let late = async {
            self.world.rt.sleep(EVICTION_WAIT_MAX).await;
            false
        };
        or(made, late).await
    }

    /// Waits as long as `max.connection.creation.rate` demands. A second's worth may come at once.
    async fn keep_pace(&self) {
        const BURST: Duration = Duration::from_secs(1);
        let Some(rate) = self.bounds.in_force().per_second else { return };
        let rt = &self.world.rt;
        self.paced_until.set(self.paced_until.get().max(rt.now()).after(BURST.div_f64(rate as f64)));
        rt.sleep_until(self.paced_until.get().before(BURST)).await;
    }

    /// Why a connection is refused, if it is.
    fn refusal(&self, listener: usize, accepted: &Accepted) -> Option<(usize, Bound)> {
        let ip = accepted.peer_address().ip();
        let exceeded = self.exceeded(&self.bounds.in_force(), listener, ip)?;
        let has_few = self.open_connections.borrow().count_under(MakeRoom::ForAddress(ip))
            < self.bounds.at_start.reserve_of(ip).max(1);
        if has_few && accepted.is_local() { self.exceeded(&self.bounds.at_start, listener, ip) } else { Some(exceeded) }
    }

    /// Returns the narrowest bound that another connection would exceed, with the number of connections that count
    /// against it. Closing connections within a wider bound would not help.
    fn exceeded(&self, configured: &ConnectionLimits, listener: usize, ip: IpAddr) -> Option<(usize, Bound)> {
        let open = self.open_connections.borrow();
        let config = &self.setup.config;
        let all = [
            (open.count_under(MakeRoom::ForAddress(ip)), (configured.of_address(ip), Bound::Address)),
            (
                open.count_under(MakeRoom::AtListener(listener)),
                (config.process.listeners[listener].max_connections, Bound::Listener),
            ),
            (open.count_under(MakeRoom::InBroker), self.bounds.smallest(configured)),
        ];
        all.into_iter().find(|(count, (max, _))| count >= max).map(|(count, (_, why))| (count, why))
    }

    fn hand_on(self: &Rc<Self>, client: ClientConnection) {
        let metrics = &self.setup.metrics.process;
        let shard = fewest(self.open_connections.borrow().counts_by_shard(), &self.blocked);
        if self.blocked.contains(ShardId(shard)) && self.setup.config.process.cluster.is_some() {
            // The client would wait for its timeout. Without the connection, it asks another broker at once.
            return metrics.connection_refused(RefusalReason::ShardsBlocked);
        }
        metrics.connection_accepted();
        self.hand_to(ShardId(shard), client);
    }

    /// The destination may have agreed long ago, and to many connections. Heavy connections are few.
    fn may_move(&self, from: ShardId, to: Destination) -> bool {
        let count = |shard: ShardId| self.open_connections.borrow().counts_by_shard()[shard.0];
        let has_room = to.reason == MoveReason::Crowding || keeps_counts_even(count(from), count(to.shard));
        has_room && !self.blocked.contains(to.shard)
    }

    fn hand_to(self: &Rc<Self>, ShardId(shard): ShardId, client: ClientConnection) {
        let acceptor = self.clone();
        let scope = ConnectionScope { shard, listener_index: client.listener, ip: client.accepted.peer_address().ip() };
        self.open_connections.borrow_mut().add(scope, self.world.rt.now());
        let ended = self.mesh.call(Core::Shard(ShardId(shard)), client);
        self.world.rt.spawn(async move {
            // An error means that the shard has stopped, which also closes the connection.
            let moved = ended.await;
            if let Ok(Some((destination, client))) = moved {
                let from = ShardId(shard);
                acceptor.hand_to(if acceptor.may_move(from, destination) { destination.shard } else { from }, client);
            }
            acceptor.open_connections.borrow_mut().remove(scope);
            acceptor.ended_connections.update(|count| count + 1);
            acceptor.connection_ended.beat();
        });
    }
}

/// The shard with the fewest connections; a blocked one only if all are blocked.
fn fewest(open: &[usize], blocked: &BlockedShards) -> usize {
    (0..open.len()).min_by_key(|shard| (blocked.contains(ShardId(*shard)), open[*shard])).unwrap_or(0)
}
