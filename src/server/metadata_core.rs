//! The lifecycle of the metadata executor: it opens the data directory, joins the metadata group, publishes images to
//! the shards, accepts clients, and shuts down.
//!
//! *Invariants*: the peer listener opens before the metadata group is formed. Clients are accepted only after this
//! broker has caught up with the group, is registered and unfenced, and has opened every partition of the first image.
//! The broker reports ready once it is also in sync. On shutdown, the acceptor stops, other brokers take over the
//! leaderships, then the shards stop, then the node. A stop request during startup terminates the broker at once.

mod admin;
mod archive;
mod clocks;
mod compactions;
mod group;
mod load;
mod memory;
mod own_disks;
mod peer_listener;
mod replica_logs;
pub mod session;
mod shards;
mod throttle;
mod watch;

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use cluster::node::{Node, NodeFailure};
use cluster::quorum::Control;
use config::security::PLAINTEXT;
use extensions::set_aside::AsideCommand;
use futures_lite::future::or;
use futures_util::future::{LocalBoxFuture, join_all};
use mesh::message::{
    AwaitCurrent, Copied, Core, EndCompaction, ListAside, ListMoves, MetadataRequest, MoveReplicas, Request, Stop,
};
use mesh::{Caller, Mesh, MeshEnds};
use metadata::controller::BrokerRegistration;
use metadata::image::{Endpoint, Image, PeerAddress, ShardMap};
use metadata::request as metadata_request;
use metrics::State;
use model::{BrokerId, ShardId};
use net::stream::Listener;
use runtime::Rt;
use storage::data_dir::DataDir;
use storage::data_dir::identity::Identity;
use uuid::Uuid;

use crate::disks::Directories;
use crate::server::{Setup, World, accept, cannot_listen, end_with_a_failed_flush};
use compactions::Compactions;
use group::Group;
use own_disks::OwnDisks;
use session::Session;
use throttle::Buckets;

pub(super) use watch::BlockedShards;

/// If opening the data directory takes longer than this, the broker logs the reason for the delay.
const SYNC_PATIENCE: Duration = Duration::from_secs(5);

/// A removed broker runs on for this long: the request to remove it may have come through it, and awaits its response.
const REMOVED_LINGER: Duration = Duration::from_secs(1);

/// Runs the metadata core until the broker must stop.
/// The future is boxed, because the simulator would otherwise compile all of it again.
pub fn run(world: World, setup: Setup, ends: MeshEnds) -> LocalBoxFuture<'static, ()> {
    Box::pin(run_until_stop(world, setup, ends))
}

async fn run_until_stop(world: World, setup: Setup, ends: MeshEnds) {
    let rt = world.rt.clone();
    rt.spawn(end_with_a_failed_flush(world.clone()));
    let control = Rc::new(OnceCell::new());
    let mesh = {
        let (rt, control, compactions) = (rt.clone(), control.clone(), Compactions::start(&rt));
        let buckets = RefCell::default();
        Mesh::start(&world.rt, ends, move |request, caller| {
            serve(&rt, &control, &compactions, &buckets, request, caller)
        })
    };
    let starting = async { Some(start(&world, &setup, &mesh, &control).await) };
    let stopped = async {
        setup.stop.raised().await;
        None
    };
    let running = match or(starting, stopped).await {
        Some(Ok(running)) => running,
        Some(Err(reason)) => rt.die(&reason),
        None => return stop_shards(&mesh, setup.shards).await,
    };
    let health = &setup.metrics.process;
    health.set_state(State::CatchingUp);
    let serving = async {
        if let Some(session) = &running.session {
            session.caught_up(|id| running.directories.is_missing(id)).await;
        }
        health.set_state(State::Ready);
        std::future::pending().await
    };
    or(serving, setup.stop.raised()).await;
    health.set_state(State::Stopping);
    if let Some(session) = &running.session {
        session.leave().await;
    }
    running.blocked.stop_watching();
    stop_shards(&mesh, setup.shards).await;
    running.node.stop().await;
}

/// What the shards' requests need.
type Served = (Rc<Control>, Rc<Directories>);

struct Running {
    node: Rc<Node>,
    /// None for a standalone broker: no other broker depends on its heartbeats.
    session: Option<Rc<Session>>,
    directories: Rc<Directories>,
    blocked: BlockedShards,
}

async fn stop_shards(mesh: &Mesh, shards: usize) {
    join_all((0..shards).map(|shard| mesh.call(Core::Shard(ShardId(shard)), Stop))).await;
}

async fn start(world: &World, setup: &Setup, mesh: &Mesh, control: &OnceCell<Served>) -> Result<Running, String> {
    // This comes first: a second broker on this port must fail before it changes any file.
    let listen = |it: &config::security::Listener| {
        world.net.listen(it.bind, limits::LISTEN_BACKLOG).map_err(|error| cannot_listen(&setup.config, it.bind, &error))
    };
    let listeners = setup.config.process.listeners.iter().map(listen).collect::<Result<Vec<_>, _>>()?;
    crate::disks::check_metadata_is_not_lost(world, setup).await?;
    let mut data_dir = open_data_dir(world, setup).await?;
    let me = registration(setup, data_dir.identity(), &listeners);
    let Group { node, control: forwarding, peer_listener, initial_voters } =
        group::form(world, setup, &mut data_dir, &me).await?;
    world.rt.spawn(exit_on_failure(node.clone(), world.rt.clone()));
    world.rt.spawn(forwarding.clone().hold_configured_elections());
    clocks::serve(&world.rt, &forwarding);
    admin::serve(&world.rt, &setup.admin, &node, &forwarding);
    let identity = data_dir.identity().clone();
    setup.metrics.process.health.set_cluster_id(identity.cluster_id.clone().unwrap_or_default());
    let directories = Directories::open(world, setup, data_dir, node.clone(), &forwarding).await?;
    if !node.caught_up().await {
        return Err(node.failed().await.to_string());
    }
    node.until_raised().await?;
    let interval = Duration::from_millis(setup.config.broker.broker_heartbeat_interval_ms);
    // Other members may have shown only by now that the directory is a copy.
    let me = BrokerRegistration { is_copy: node.status().is_copy, ..me };
    let session = Session::begin(&world.rt, node.clone(), forwarding.clone(), me, interval, setup).await?;
    node.on_registered().await;
    assert!(control.set((forwarding.clone(), directories.clone())).is_ok(), "the core starts once");
    if peer_listener.is_some() {
        clocks::begin_comparing(&world.rt, setup, &node, &forwarding).await;
    }
    let image = shards::begin(world, setup, mesh, &directories, &node, &session).await?;
    let map = ShardMap::local(&image, BrokerId(identity.node_id), setup.shards);
    replica_logs::serve(&forwarding, mesh.clone(), node.clone(), directories.clone(), map);
    directories.clone().serve_sizes(&forwarding, mesh.clone());
    world.rt.spawn(directories.clone().replace_lost(mesh.clone()));
    if peer_listener.is_none() {
        session.declare_store(setup.config.declared()).await;
    }
    let session = peer_listener.map(|peer_listener| {
        peer_listener.open_shards(mesh.clone());
        session
    });
    let blocked = BlockedShards::watch(&world.rt, &node, mesh, setup.shards);
    world.rt.spawn(memory::report(world.rt.clone(), mesh.clone(), setup.shards, blocked.clone()));
    world.rt.spawn(directories.clone().purge_regularly(mesh.clone(), forwarding.clone()));
    if let Some(session) = &session {
        // The defaults rise as the cluster grows to three brokers.
        let config = setup.config.clone();
        let defaults = move |image: &Image| config.replication_defaults(initial_voters.max(image.brokers().len()));
        let disks = OwnDisks::new(&world.rt, setup, &node, mesh, &blocked);
        world.rt.spawn(session.clone().keep(defaults, setup.config.declared(), disks));
        world.rt.spawn(directories.clone().move_regularly(mesh.clone(), session.clone()));
        world.rt.spawn(load::report(
            world.rt.clone(),
            setup.clone(),
            mesh.clone(),
            node.clone(),
            forwarding,
            directories.clone(),
        ));
        session.unfenced().await;
    }
    let addresses =
        Vec::from_iter(setup.config.process.listeners.iter().zip(&listeners).map(
            |(it, listener)| match it.protocol() {
                PLAINTEXT => listener.local_address().to_string(),
                protocol => format!("{} ({protocol})", listener.local_address()),
            },
        ));
    tracing::info!(
        topics = image.topic_count(),
        partitions = image.partition_count(),
        "broker {} serves Kafka clients on {}",
        identity.node_id,
        addresses.join(", ")
    );
    accept::start(world, setup, mesh, listeners, node.clone(), blocked.clone());
    Ok(Running { node, session, directories, blocked })
}

async fn open_data_dir(world: &World, setup: &Setup) -> Result<DataDir, String> {
    let process = &setup.config.process;
    let directory_id = Uuid::from_u64_pair(world.rt.random_u64(), world.rt.random_u64());
    let wanted = Identity { cluster_id: None, node_id: process.node_id.0, directory_id };
    let opened =
        async { DataDir::open(&world.disk, &process.data_dir, &wanted).await.map_err(|error| error.to_string()) };
    let explained = async {
        world.rt.sleep(SYNC_PATIENCE).await;
        let path = process.data_dir.display();
        tracing::info!("waiting until the kernel has flushed the file system of {path}; the broker starts after that");
        std::future::pending().await
    };
    let opened = or(opened, explained).await?;
    opened.make_room().await;
    let path = opened.path().display();
    match &opened.identity().cluster_id {
        Some(cluster_id) => tracing::info!("data directory {path} of cluster {cluster_id}"),
        None => tracing::info!("data directory {path} is new"),
    }
    Ok(opened)
}

/// Serves a shard's request. `control` is always set before the shards start.
fn serve(
    rt: &Rt,
    control: &OnceCell<Served>,
    compactions: &Compactions,
    buckets: &RefCell<Buckets>,
    request: Request,
    caller: Caller,
) {
    let Request::Metadata(request) = request else { unreachable!("only metadata is asked of the metadata core") };
    let (control, directories) = control.get().expect("the shards begin after it is there");
    match request {
        MetadataRequest::Controller(request) => {
            let control = control.clone();
            rt.spawn(async move { caller.reply::<metadata_request::Request>(control.ask(request).await) });
        }
        MetadataRequest::AwaitCurrent(AwaitCurrent) => {
            let control = control.clone();
            rt.spawn(async move { caller.reply::<AwaitCurrent>(control.await_current().await) });
        }
        MetadataRequest::MoveReplicas(MoveReplicas(moves)) => {
            caller.reply::<MoveReplicas>(moves.iter().map(|(id, path)| directories.request_move(*id, path)).collect());
        }
        MetadataRequest::ListMoves(ListMoves) => caller.reply::<ListMoves>(directories.moves()),
        MetadataRequest::ListAside(ListAside) => {
            let directories = directories.clone();
            rt.spawn(async move { caller.reply::<ListAside>(directories.list_aside().await) });
        }
        MetadataRequest::AsideCommand(command) => {
            let (control, directories) = (control.clone(), directories.clone());
            rt.spawn(
                async move { caller.reply::<AsideCommand>(directories.on_aside_command(&control, command).await) },
            );
        }
        MetadataRequest::CompactionTurn(turn) => compactions.on_turn(turn, caller),
        MetadataRequest::EndCompaction(EndCompaction(shard)) => {
            compactions.on_end(shard);
            caller.reply::<EndCompaction>(());
        }
        MetadataRequest::Copied(copied) => caller.reply::<Copied>(buckets.borrow_mut().on_copied(copied, rt.now())),
    }
}

async fn exit_on_failure(node: Rc<Node>, rt: Rt) {
    let failure = node.failed().await;
    if matches!(failure, NodeFailure::Removed(_)) {
        rt.sleep(REMOVED_LINGER).await;
    }
    rt.die(&failure.to_string());
}

fn registration(setup: &Setup, identity: &Identity, listeners: &[Listener]) -> BrokerRegistration {
    let process = &setup.config.process;
    let mut endpoints = Vec::from_iter(process.listeners.iter().zip(listeners).map(|(it, listener)| {
        // Behind a forwarded port, clients connect to a port other than the listener's.
        let port = it.advertised.port.unwrap_or(listener.local_address().port());
        Endpoint { listener: it.name.clone(), host: it.advertised.host.clone(), port }
    }));
    // Earlier builds tell their clients the first.
    endpoints.sort_by_key(|endpoint| endpoint.listener != PLAINTEXT);
    BrokerRegistration {
        broker: BrokerId(identity.node_id),
        directory_id: identity.directory_id,
        endpoints,
        rack: setup.config.broker.broker_rack.clone(),
        peer: process
            .cluster
            .as_ref()
            .map(|cluster| PeerAddress { host: process.advertised().host.clone(), port: cluster.raft_bind.port() }),
        shards: u32::try_from(setup.shards).unwrap_or(u32::MAX),
        is_copy: false,
    }
}
