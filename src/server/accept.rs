//! The acceptor: hands each new connection to the shard with the fewest connections, among those that run.
//!
//! *Which core*: metadata. *Invariants*: open connections never exceed `max.connections`, nor the bounds set by file
//! descriptors and memory: many clients must not keep the broker from opening its files. The call that hands a
//! connection to a shard is answered when the connection ends; that is how open connections are counted.
//! *Why* not SO_REUSEPORT: the kernel would distribute connections by hash, and could put a few large producers on the
//! same core.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use cluster::node::Node;
use config::Config;
use config::running::Running;
use model::{BrokerId, Monotonic, ShardId};
use net::stream::Listener;
use runtime::Rt;

use crate::limits::{self, ShardMemory};
use crate::mesh::Mesh;
use crate::message::Core;
use crate::server::metadata_core::BlockedShards;
use crate::server::{Setup, World};

/// The bounds on the number of connections.
struct Bounds {
    rt: Rt,
    node: Rc<Node>,
    me: BrokerId,
    shards: usize,
    dirs: usize,
    config: Arc<Config>,
    memory: usize,
}

impl Bounds {
    fn new(world: &World, setup: &Setup, node: Rc<Node>) -> Bounds {
        let memory = ShardMemory::new(world.rt.memory_bytes(), setup.shards).connections * setup.shards;
        let (me, config) = (setup.config.process.node_id, setup.config.clone());
        let dirs = setup.config.process.data_dirs().count();
        Bounds { rt: world.rt.clone(), node, me, shards: setup.shards, dirs, config, memory }
    }

    /// The smallest bound, and where it comes from. All but the memory can change while the broker runs.
    fn smallest(&self) -> (usize, Bound) {
        let open_files_max = self.rt.open_files_max();
        let image = self.node.image();
        let peers = image.brokers().values().filter(|broker| broker.id != self.me).map(|broker| broker.shards);
        let needed = limits::descriptors_needed(self.shards, self.dirs, peers);
        let bounds = [
            (Running::of(&self.config, &image, self.me).broker().max_connections, Bound::Configured),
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
    #[error("RLIMIT_NOFILE is {0}, and the broker needs the rest for files; raise it (LimitNOFILE=, ulimit -n)")]
    OpenFiles(u64),
    #[error("there is no memory for more")]
    Memory,
}

/// Limits how often a log line is written.
#[derive(Default)]
struct LogThrottle(Option<Monotonic>);

impl LogThrottle {
    fn is_due(&mut self, now: Monotonic) -> bool {
        let is_due = self.0.is_none_or(|last| now.since(last) >= limits::REFUSALS_LOGGED);
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

/// Accepts client connections for as long as the broker runs.
pub(crate) async fn run(
    world: World,
    setup: Setup,
    mesh: Mesh,
    listener: Listener,
    node: Rc<Node>,
    blocked: BlockedShards,
) {
    let open = Rc::new(RefCell::new(vec![0usize; setup.shards]));
    let bounds = Bounds::new(&world, &setup, node);
    let (connections_max, why) = bounds.smallest();
    if connections_max < limits::CONNECTIONS_MIN && !matches!(why, Bound::Configured) {
        tracing::warn!("at most {connections_max} connections of clients are accepted: {why}");
    }
    let (mut refusal_line, mut failure_line) = (LogThrottle::default(), LogThrottle::default());
    let mut backoff = limits::ACCEPT_BACKOFF_MIN;
    while !setup.stop.is_raised() {
        // `accept` does not wait while connections are queued, and raft runs on this core too.
        world.rt.yield_if_needed().await;
        let accepted = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // EMFILE and similar errors return at once, again and again, for as long as the shortage lasts.
                if failure_line.is_due(world.rt.now()) {
                    tracing::warn!("cannot accept connections, retrying: {error}");
                }
                setup.metrics.process.accept_failed();
                world.rt.sleep(backoff).await;
                backoff = (backoff * 2).min(limits::ACCEPT_BACKOFF_MAX);
                continue;
            }
        };
        backoff = limits::ACCEPT_BACKOFF_MIN;
        let open_count = open.borrow().iter().sum::<usize>();
        let (connections_max, why) = bounds.smallest();
        if open_count >= connections_max {
            setup.metrics.process.connection_refused();
            if refusal_line.is_due(world.rt.now()) {
                let client = accepted.peer_address();
                tracing::warn!("refused the connection of {client}, {open_count} are open: {why}");
            }
            continue;
        }
        let shard = fewest(&open.borrow(), &blocked);
        if blocked.contains(ShardId(shard)) && setup.config.process.cluster.is_some() {
            // The client would wait for its timeout. Without the connection, it asks another broker at once.
            setup.metrics.process.connection_refused();
            continue;
        }
        setup.metrics.process.connection_accepted();
        open.borrow_mut()[shard] += 1;
        let ended = mesh.call(Core::Shard(ShardId(shard)), accepted);
        let open = open.clone();
        world.rt.spawn(async move {
            // An error means that the shard has stopped, which also closes the connection.
            let _ended = ended.await;
            open.borrow_mut()[shard] -= 1;
        });
    }
}

/// The shard with the fewest connections; a blocked one only if all are blocked.
fn fewest(open: &[usize], blocked: &BlockedShards) -> usize {
    (0..open.len()).min_by_key(|shard| (blocked.contains(ShardId(*shard)), open[*shard])).unwrap_or(0)
}
