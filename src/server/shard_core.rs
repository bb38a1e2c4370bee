//! The lifecycle of a shard executor: it waits until the metadata core starts it, serves requests, and shuts down.

use std::cell::OnceCell;
use std::rc::Rc;

use api::Clients;
use cluster::peer::Dialer;
use limits::ShardMemory;
use mesh::message::{Request, ShardCoreRequest, ShardStart, Stop};
use mesh::{Caller, Mesh, MeshEnds};
use model::{Monotonic, ShardId};
use runtime::local::Notify;
use shard::{Host, Shard};

use crate::server::{STOP_OPTIONAL_WORK_MAX, Setup, World, end_with_a_failed_flush};

struct ShardCore {
    world: World,
    setup: Setup,
    id: ShardId,
    mesh: OnceCell<Mesh>,
    begun: OnceCell<Begun>,
    memory: ShardMemory,
    shutdown_begun_at: OnceCell<Monotonic>,
    stopped: Notify,
}

struct Begun {
    shard: Rc<Shard>,
    clients: Clients,
}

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
    rt.use_huge_pages(memory.huge_pages);
    storage::producers::limit_memory(setup.config.producer_bytes_max.unwrap_or(memory.producers));
    let core = Rc::new(ShardCore {
        world,
        setup,
        id,
        mesh: OnceCell::new(),
        begun: OnceCell::new(),
        memory,
        shutdown_begun_at: OnceCell::new(),
        stopped: Notify::default(),
    });
    let serving = core.clone();
    let mesh = Mesh::start(&rt, ends, move |request, caller| serving.clone().serve(request, caller));
    assert!(core.mesh.set(mesh).is_ok(), "the mesh is started once");
    core.setup.stop.raised().await;
    core.shutdown_begun_at.get_or_init(|| rt.now());
    core.stopped.notified().await;
}

impl ShardCore {
    fn serve(self: Rc<Self>, request: Request, caller: Caller) {
        let rt = self.world.rt.clone();
        match request {
            Request::Shard(request) => self.begun().shard.serve(request, caller),
            Request::ShardCore(ShardCoreRequest::Begin(start)) => rt.spawn(async move {
                self.begin(*start).await;
                caller.reply::<Box<ShardStart>>(());
            }),
            Request::ShardCore(ShardCoreRequest::Connection(client)) => self.begun().clients.serve(client, caller),
            Request::ShardCore(ShardCoreRequest::HasRoom(question)) => {
                self.begun().clients.answer_for_room(question, caller)
            }
            Request::ShardCore(ShardCoreRequest::MakeRoom(among)) => {
                self.begun().clients.close_slow_logins(among, caller)
            }
            Request::ShardCore(ShardCoreRequest::TakeClientUsage(_)) => {
                self.begun().clients.reply_with_client_usage(caller)
            }
            Request::ShardCore(ShardCoreRequest::Stop(Stop)) => rt.spawn(async move {
                if let Some(Begun { shard, clients }) = self.begun.get() {
                    let begun = self.shutdown_begun_at.get_or_init(|| self.world.rt.now());
                    let deadline = begun.after(STOP_OPTIONAL_WORK_MAX);
                    clients.stop(deadline).await;
                    shard.stop(deadline).await;
                }
                caller.reply::<Stop>(());
                self.stopped.notify();
            }),
            Request::Metadata(_) => unreachable!("the metadata is asked of the metadata core"),
        }
    }

    fn begun(&self) -> &Begun {
        self.begun.get().expect("the metadata core begins every shard before anything else")
    }

    async fn begin(&self, start: ShardStart) {
        let World { rt, disk, net, store } = self.world.clone();
        let Setup {
            config,
            metrics,
            shards,
            large_batches,
            security,
            admin,
            disk_status,
            cluster_clock,
            copy_links,
            stop,
        } = self.setup.clone();
        let mesh = self.mesh.get().expect("calls arrive only over the mesh").clone();
        let metrics = metrics.shard(self.id.0).clone();
        let host =
            Host { id: self.id, shards, rt, mesh, config, metrics, disk_status, cluster_clock, copy_links, store };
        let shard = Shard::start(host.clone(), disk, Dialer { net, tls: self.setup.peer_tls() }, start).await;
        let clients = Clients::start(host, shard.clone(), &self.memory, large_batches, security, admin, stop);
        assert!(self.begun.set(Begun { shard, clients }).is_ok(), "a shard begins once");
    }
}
