//! A broker of one shard on a simulated machine, with a controller whose delay each test chooses.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::publish::Publication;
use mesh::Mesh;
use mesh::message::{Core, MetadataRequest, Request};
use metadata::change::{
    Action, Change, ChangePartitions, EndpointRecord, PartitionChange, PartitionRecord, RegisterBroker,
};
use metadata::controller::{allocate_producer_ids, alter_configs, create_topics};
use metadata::image::Image;
use metadata::request::{self as metadata_request, SubmitError};
use model::{BrokerId, Id, ShardId, TopicId};
use net::stream::sim::{SimNet, SimNetOptions};
use runtime::Rt;
use runtime::local::Budget;
use runtime::sim::SimRuntime;
use shard::Shard;
use shard::testing::{config, host, run, start_shard};
use storage::disk::{Disk, SimDisk, SimDiskOptions};
use uuid::Uuid;

use crate::broker::{BatchChecks, Broker, FetchSessions, HandlerMemory, ProducerIds};

pub(super) struct Rig {
    runtime: SimRuntime,
    disk: SimDisk,
    pub(super) broker: Rc<Broker>,
    pub(super) controller: Rc<Controller>,
}

/// A stand-in for the controller and for the part of the metadata core that connects it to the shard.
pub(super) struct Controller {
    rt: Rt,
    mesh: OnceCell<Mesh>,
    image: RefCell<Arc<Image>>,
    /// How long it takes to answer a request.
    pub(super) takes: Cell<Duration>,
    /// The error with which it answers every request, if set.
    pub(super) refuses: RefCell<Option<SubmitError>>,
    pub(super) asked: Cell<usize>,
}

impl Rig {
    /// A broker without topics.
    pub(super) fn new() -> Rig {
        Rig::with_security_of(&config())
    }

    /// As [`Rig::new`], with an authorizer that has no ACLs.
    pub(super) fn denying_all() -> Rig {
        let mut secured = config();
        secured.security.authorizer =
            Some(metadata::image::Authorizer { super_users: Vec::new(), allows_without_acl: false });
        Rig::with_security_of(&secured)
    }

    fn with_security_of(secured: &config::Config) -> Rig {
        let runtime = SimRuntime::new(1);
        let (_, metadata_rt) = runtime.new_executor("metadata");
        let (_, rt) = runtime.new_executor("shard");
        let mut ends = mesh::full_mesh(1).into_iter();
        let controller = Rc::new(Controller {
            rt: metadata_rt.clone(),
            mesh: OnceCell::new(),
            image: RefCell::new(Arc::new(Image::empty("cluster", []).with_controller(Some(BrokerId(1))))),
            takes: Cell::new(Duration::from_millis(5)),
            refuses: RefCell::default(),
            asked: Cell::new(0),
        });
        let serving = controller.clone();
        let mesh = Mesh::start(&metadata_rt, ends.next().expect("the metadata core's"), move |request, caller| {
            let Request::Metadata(MetadataRequest::Controller(request)) = request else {
                unreachable!("a shard asks for nothing else")
            };
            let controller = serving.clone();
            serving.rt.spawn(async move { caller.reply::<metadata_request::Request>(controller.serve(request).await) });
        });
        assert!(controller.mesh.set(mesh).is_ok());
        let served: Rc<OnceCell<Rc<Shard>>> = Rc::default();
        let cell = served.clone();
        let mesh = Mesh::start(&rt, ends.next().expect("the shard's"), move |request, caller| {
            let Request::Shard(request) = request else { unreachable!("it is no executor") };
            cell.get().expect("nobody calls before it has begun").serve(request, caller);
        });
        let disk = SimDisk::new(1, SimDiskOptions::default());
        let net = SimNet::new(1, SimNetOptions::default()).host(Ipv4Addr::LOCALHOST.into());
        let image = controller.image.borrow().clone();
        let shard = start_shard(host(rt.clone(), mesh.clone()), Disk::Sim(disk.clone()), net, image);
        let shard = run(&runtime, &rt, &disk, shard);
        let (config, metrics) = (shard.cx.config.clone(), shard.cx.metrics.clone());
        assert!(served.set(shard.clone()).is_ok());
        let broker = Rc::new(Broker {
            fetch_sessions: FetchSessions::new(shard.clone()),
            batch_checks: BatchChecks::new(true, crate::LargeBatches::new(u64::MAX, 1)),
            security: security::Security::start(secured, &Arc::default(), [0; 32]).expect("there are no files"),
            admin: Default::default(),
            login_lines: limits::client_lines(),
            closing_lines: limits::client_lines(),
            rt,
            shard,
            mesh,
            config,
            metrics,
            shards: 1,
            producer_ids: ProducerIds::default(),
            small_bytes: Budget::new(limits::SMALL_BYTES_PER_SHARD_MAX),
            memory: HandlerMemory::new(&limits::ShardMemory::new(128 << 20, 1)),
        });
        let rig = Rig { runtime, disk, broker, controller };
        let controller = rig.controller.clone();
        rig.run(async move { controller.apply(Action::RegisterBroker(registration())).await });
        rig
    }

    /// Runs a future as a task of the shard's executor, and simulates until it ends.
    pub(super) fn run<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> T {
        run(&self.runtime, &self.broker.rt, &self.disk, future)
    }

    /// Like `run`, and returns how long the future took.
    pub(super) fn time<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> (T, Duration) {
        let begun = self.runtime.now_ns();
        let value = self.run(future);
        (value, Duration::from_nanos(self.runtime.now_ns() - begun))
    }

    pub(super) fn pass(&self, time: Duration) {
        let rt = self.broker.rt.clone();
        self.run(async move { rt.sleep(time).await });
    }
}

impl Controller {
    async fn serve(&self, request: metadata_request::Request) -> Result<metadata_request::Reply, SubmitError> {
        self.asked.set(self.asked.get() + 1);
        self.rt.sleep(self.takes.get()).await;
        if let Some(error) = self.refuses.borrow().clone() {
            return Err(error);
        }
        let image = self.image.borrow().clone();
        let decision = match &request {
            metadata_request::Request::CreateTopics(metadata_request::CreateTopics { topics, .. }) => {
                let id = |_| TopicId(Uuid::from_u64_pair(self.rt.random_u64(), self.rt.random_u64()));
                let ids: Vec<TopicId> = topics.iter().map(id).collect();
                create_topics(&image, topics, &ids, &config().rules(1, u64::MAX))
                    .map(metadata_request::Reply::CreateTopics)
            }
            metadata_request::Request::AllocateProducerIds(metadata_request::AllocateProducerIds { broker, epoch }) => {
                allocate_producer_ids(&image, *broker, *epoch).map(metadata_request::Reply::AllocateProducerIds)
            }
            metadata_request::Request::AlterConfigs(metadata_request::AlterConfigs { resources, .. }) => {
                alter_configs(&image, resources, &config().rules(1, u64::MAX))
                    .map(metadata_request::Reply::AlterConfigs)
            }
            other => unreachable!("no test leads to {other:?}"),
        };
        for action in decision.changes.into_iter().filter_map(|change| change.action) {
            self.apply(action).await;
        }
        Ok(decision.outcome)
    }

    /// Elects this broker again as the leader of a partition, in the next leader epoch.
    pub(super) async fn elect_again(&self, topic: &str, index: i32) {
        let image = self.image.borrow().clone();
        let topic = image.topic_by_name(topic).expect("it was created");
        let mut partition = PartitionRecord::of(index, topic.partition(index).expect("it has as many"));
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
        let partitions = vec![PartitionChange { topic_id: topic.id.into(), partition }];
        self.apply(Action::ChangePartitions(ChangePartitions { partitions, ..ChangePartitions::default() })).await;
    }

    /// Changes the metadata. Returns once the shard has applied the change.
    async fn apply(&self, action: Action) {
        let before = self.image.borrow().clone();
        let (image, delta) = before.apply(before.version() + 1, &Change::new(action)).expect("it fits");
        let publication = Publication { image: Arc::new(image), delta: Arc::new(delta) };
        self.image.replace(publication.image.clone());
        let mesh = self.mesh.get().expect("it is there since the start");
        mesh.call(Core::Shard(ShardId(0)), publication).await.expect("the shard lives");
    }
}

fn registration() -> RegisterBroker {
    RegisterBroker {
        broker: 1,
        directory_id: Id { high: 2, low: 2 },
        endpoints: vec![EndpointRecord { listener: "PLAINTEXT".into(), host: "localhost".into(), port: 9092 }],
        rack: None,
        fenced: false,
        peer: None,
        shards: 1,
        default_stride: 0,
        created_level: 0,
        partitions: Vec::new(),
    }
}
