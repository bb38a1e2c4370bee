//! The lifecycle of a shard executor: it waits until the metadata core starts it, serves requests, and shuts down.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use cluster::peer::Dialer;
use model::ShardId;
use runtime::StopFlag;
use runtime::local::Notify;

use crate::broker::{BatchChecks, Broker, FetchSessions, HandlerMemory, ProducerIds};
use crate::connection::{self, Connections};
use crate::limits::{self, ShardMemory};
use crate::mesh::{Caller, Mesh, MeshEnds};
use crate::message::{ClientConnection, CoreLoad, Request, ShardCoreRequest, ShardStart, Stop};
use crate::server::{Setup, World, end_with_a_failed_flush};
use crate::shard::{Host, Shard};

struct ShardCore {
    world: World,
    setup: Setup,
    id: ShardId,
    mesh: OnceCell<Mesh>,
    broker: OnceCell<Rc<Broker>>,
    memory: ShardMemory,
    connections: Rc<Connections>,
    stopped: Notify,
}

/// Runs a shard until it is told to stop.
pub async fn run(world: World, setup: Setup, id: ShardId, ends: MeshEnds) {
    let rt = world.rt.clone();
    rt.spawn(end_with_a_failed_flush(world.clone()));
    let memory = ShardMemory::new(rt.memory_bytes(), setup.shards);
    let memory = match setup.config.broker.queued_request_bytes_max() {
        Some(bytes) => memory.with_queued_requests(bytes, setup.shards),
        None => memory,
    };
    let memory = ShardMemory { fetched: setup.config.fetched_bytes_max.unwrap_or(memory.fetched), ..memory };
    storage::disk::keep_buffers_up_to(memory.kept_buffers);
    storage::producers::limit_memory(setup.config.producer_bytes_max.unwrap_or(memory.producers));
    let core = Rc::new(ShardCore {
        world,
        setup,
        id,
        mesh: OnceCell::new(),
        broker: OnceCell::new(),
        connections: Rc::new(Connections::new(&memory)),
        memory,
        stopped: Notify::default(),
    });
    let serving = core.clone();
    let mesh = Mesh::start(&rt, ends, move |request, caller| serving.clone().serve(request, caller));
    assert!(core.mesh.set(mesh).is_ok(), "the mesh is started once");
    core.stopped.notified().await;
}

impl ShardCore {
    fn serve(self: Rc<Self>, request: Request, caller: Caller) {
        let rt = self.world.rt.clone();
        match request {
            Request::Shard(request) => self.broker().shard.serve(request, caller),
            Request::ShardCore(ShardCoreRequest::Begin(start)) => rt.spawn(async move {
                self.begin(*start).await;
                caller.reply::<Box<ShardStart>>(());
            }),
            Request::ShardCore(ShardCoreRequest::Connection(client)) => {
                let (broker, connections) = (self.broker().clone(), self.connections.clone());
                rt.spawn(async move {
                    caller.reply::<ClientConnection>(connection::serve(broker, connections, client).await);
                });
            }
            Request::ShardCore(ShardCoreRequest::HasRoom(other)) => rt.spawn(async move {
                caller.reply::<CoreLoad>(self.connections.has_room(&self.world.rt, other).await);
            }),
            Request::ShardCore(ShardCoreRequest::Stop(Stop)) => rt.spawn(async move {
                self.stop().await;
                caller.reply::<Stop>(());
                self.stopped.notify();
            }),
            Request::Metadata(_) => unreachable!("the metadata is asked of the metadata core"),
        }
    }

    fn broker(&self) -> &Rc<Broker> {
        self.broker.get().expect("the metadata core begins every shard before anything else")
    }

    async fn begin(&self, start: ShardStart) {
        let World { rt, disk, net, store } = self.world.clone();
        let Setup { config, metrics, shards, .. } = self.setup.clone();
        let metrics = metrics.shard(self.id.0).clone();
        let mesh = self.mesh.get().expect("calls arrive only over the mesh").clone();
        let host = Host {
            id: self.id,
            shards,
            rt: rt.clone(),
            mesh: mesh.clone(),
            config: config.clone(),
            metrics: metrics.clone(),
            store,
        };
        let shard = Shard::start(host, disk, Dialer { net, tls: self.setup.peer_tls() }, start).await;
        let producer_ids = ProducerIds::default();
        let batch_checks = BatchChecks::new(config.broker.record_validation_enable);
        let small_bytes = self.connections.small_request_bytes();
        let broker = Broker {
            fetch_sessions: FetchSessions::new(shard.clone()),
            rt,
            shard,
            mesh,
            config,
            metrics,
            shards,
            producer_ids,
            batch_checks,
            small_bytes,
            memory: HandlerMemory::new(&self.memory),
            security: self.setup.security.clone(),
            admin: self.setup.admin.clone(),
            login_lines: Default::default(),
            closing_lines: Default::default(),
        };
        assert!(self.broker.set(Rc::new(broker)).is_ok(), "a shard begins once");
        self.world.rt.spawn(sweep(self.broker().clone(), self.connections.clone()));
        if self.id.0 == 0 {
            self.world.rt.spawn(list_members(self.broker().clone()));
        }
        let stop = self.setup.stop.clone();
        self.world.rt.spawn(redirect_clients(self.broker().clone(), self.connections.clone(), stop));
    }

    /// Waits for requests in flight, then flushes and closes all logs.
    async fn stop(&self) {
        let Some(broker) = self.broker.get() else { return };
        let rt = &self.world.rt;
        self.connections.stop_reading();
        broker.shard.stop_waiting();
        let deadline = rt.now().after(limits::DRAIN_MAX);
        // No request can be answered while the disk does not respond.
        let is_in_vain = || broker.shard.dirs.any_stalls_for(limits::DISK_STALL_WHEN_STOPPING_MAX);
        while self.connections.count() > 0 && rt.now() < deadline && !is_in_vain() {
            rt.sleep(limits::DRAIN_POLL).await;
        }
        self.connections.end_all();
        broker.shard.stop().await;
    }
}

/// Passes the status page's questions to the coordinators of groups. It passes one at a time and pauses after each, so
/// that no number of open pages keeps a shard busy.
async fn list_members(broker: Rc<Broker>) {
    loop {
        let (call, reply) = broker.admin.members.next().await;
        reply(broker.ask(broker.shard_of(call.partition), call).await.unwrap_or(Err(groups::Error::NotCoordinator)));
        broker.rt.sleep(limits::MEMBERS_SHOWN_PAUSE).await;
    }
}

/// Keeps closing all connections, including new ones, while the disk is unresponsive and other brokers have taken over
/// leadership.
async fn redirect_clients(broker: Rc<Broker>, connections: Rc<Connections>, stop: StopFlag) {
    loop {
        broker.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
        if broker.shard.redirects_clients(stop.is_raised()) {
            connections.end_all();
        }
    }
}

/// Closes connections that have been idle for too long, including those whose client has sent a partial request or has
/// stopped reading. Also reports the memory that requests hold.
async fn sweep(broker: Rc<Broker>, connections: Rc<Connections>) {
    let idle_max = u64::try_from(broker.config.broker.connections_max_idle_ms).map(Duration::from_millis);
    let shown_every = limits::HOUSEKEEPING_INTERVAL;
    let pause = idle_max.map_or(shown_every, |idle| (idle / 4).clamp(Duration::from_millis(100), shown_every));
    loop {
        broker.rt.sleep(pause).await;
        connections.show_memory(&broker.metrics);
        broker.memory.show(&broker.metrics);
        let Ok(idle_max) = idle_max else { continue };
        let ended = connections.end_idle(broker.rt.now().before(idle_max));
        broker.metrics.connections_idle_ended(ended);
    }
}
