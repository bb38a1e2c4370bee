//! A shard with one topic on a simulated machine. Tests call it as its own connections would.

use std::future::Future;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::publish::Publication;
use mesh::message::{
    Arrival, AwaitCurrent, ConnectionId, FetchPart, Fetched, InTransaction, Isolation, MetadataRequest, ProducePart,
    Request, ShardFetch, ShardProduce, ShardRequest,
};
use mesh::{Caller, Mesh, ReplyFuture};
use metadata::change::{
    Action, Change, ChangePartitions, CreateTopics, DeleteTopics, PartitionChange, PartitionRecord, TopicRecord,
};
use metadata::image::{Configs, Image};
use model::{Id, Monotonic, PartitionId, TopicId};
use net::stream::sim::{SimNet, SimNetOptions};
use records::batch::{self, BatchBuilder, NewRecord};
use replication::Acks;
use runtime::sim::SimRuntime;
use runtime::{Rt, local};
use storage::disk::{Disk, SimDisk, SimDiskOptions};
use uuid::Uuid;

use crate::Shard;
use crate::outbox::Outbox;
use crate::testing::{host, run, start_shard};

/// The simulated machine, and the shard on it.
pub(super) struct Rig {
    runtime: SimRuntime,
    rt: Rt,
    pub(super) disk: SimDisk,
    pub(super) shard: Rc<Shard>,
    /// The shard's calls to the coordinators of groups, for the test to answer.
    pub(super) group_calls: Rc<Outbox<Caller>>,
    _metadata_mesh: Mesh,
}

impl Rig {
    /// A shard that leads all partitions of one topic.
    pub(super) fn new(partitions: i32) -> Rig {
        let rig = Rig::empty(1);
        rig.create_topic(1, partitions, 1 << 30);
        rig
    }
    pub(super) fn empty(seed: u64) -> Rig {
        Rig::on_disk(seed, SimDiskOptions::default())
    }
    pub(super) fn on_disk(seed: u64, disk: SimDiskOptions) -> Rig {
        let runtime = SimRuntime::new(seed);
        let (_, rt) = runtime.new_executor("shard");
        let sim = SimDisk::new(seed, disk);
        let net = SimNet::new(seed, SimNetOptions::default()).host(Ipv4Addr::LOCALHOST.into());
        let group_calls = Rc::new(Outbox::default());
        let callers = group_calls.clone();
        let mut ends = mesh::full_mesh(1);
        // The metadata core only confirms that the shard's metadata is current.
        let unanswered = Outbox::default();
        let metadata_mesh = Mesh::start(&rt, ends.remove(0), move |request, caller| match request {
            Request::Metadata(MetadataRequest::AwaitCurrent(_)) => caller.reply::<AwaitCurrent>(true),
            _ => unanswered.push(caller),
        });
        let mesh = Mesh::start(&rt, ends.pop().expect("the shard's"), move |request, caller| {
            if let Request::Shard(ShardRequest::CoordinateGroup(_)) = request {
                callers.push(caller);
            }
        });
        let (host, image) = (host(rt.clone(), mesh), Arc::new(Image::empty("cluster", [])));
        let shard = run(&runtime, &rt, &sim, start_shard(host, Disk::Sim(sim.clone()), net, image));
        Rig { runtime, rt, disk: sim, shard, group_calls, _metadata_mesh: metadata_mesh }
    }
    /// Creates the topic, with `low` as the lower half of its id.
    pub(super) fn create_topic(&self, low: u64, partitions: i32, segment_bytes: u64) {
        self.run(self.begin_create_topic(low, partitions, segment_bytes)).expect("it is not given up");
    }
    /// Begins to create the topic. The returned future resolves when that is done.
    pub(super) fn begin_create_topic(
        &self,
        low: u64,
        partitions: i32,
        segment_bytes: u64,
    ) -> local::OneshotReceiver<()> {
        let records = (0..partitions).map(|partition| PartitionRecord {
            partition,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            ..PartitionRecord::default()
        });
        let configs = Configs::from([("segment.bytes".to_owned(), segment_bytes.to_string())]);
        let topic = TopicRecord {
            id: Id { high: 1, low },
            name: "topic".into(),
            partitions: records.collect(),
            configs,
            ..Default::default()
        };
        self.change(Action::CreateTopics(CreateTopics { topics: vec![topic] }))
    }
    /// Deletes the topic whose id has this lower half.
    pub(super) fn delete_topic(&self, low: u64) {
        let deleted = self.change(Action::DeleteTopics(DeleteTopics { ids: vec![Id { high: 1, low }], at_ms: 0 }));
        self.run(deleted).expect("it is not given up");
    }
    /// Makes this shard follow broker 2, which never answers.
    pub(super) fn follow(&self, partition: i32) {
        let before = PartitionRecord::of(partition, self.shard.cx.image().partition(id(partition)).expect("it exists"));
        let (leader_epoch, partition_epoch) = (before.leader_epoch + 1, before.partition_epoch + 1);
        let partition = PartitionRecord {
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader: 2,
            leader_epoch,
            partition_epoch,
            ..before
        };
        let partitions = vec![PartitionChange { topic_id: Id { high: 1, low: 1 }, partition }];
        let changed = self.change(Action::ChangePartitions(ChangePartitions { partitions, ..Default::default() }));
        self.run(changed).expect("it is not given up");
    }
    pub(super) fn change(&self, action: Action) -> local::OneshotReceiver<()> {
        let before = self.shard.cx.image();
        let (image, delta) = before.apply(before.version() + 1, &Change::new(action)).expect("it fits");
        let publication = Publication { image: Arc::new(image), delta: Arc::new(delta) };
        let shard = self.shard.clone();
        let (done, receiver) = local::oneshot();
        self.rt.spawn(async move {
            shard.assigner.on_publication(publication).await;
            done.send(());
        });
        receiver
    }
    /// Spawns a future on the shard's executor, and runs the simulation until the future completes.
    pub(super) fn run<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> T {
        run(&self.runtime, &self.rt, &self.disk, future)
    }
    pub(super) fn pass(&self, time: Duration) {
        let rt = self.rt.clone();
        self.run(async move { rt.sleep(time).await });
    }
    /// Stops the shard, with this much time for optional work.
    pub(super) fn stop(&self, time: Duration) {
        let shard = self.shard.clone();
        self.run(async move { shard.stop(shard.cx.rt.now().after(time)).await });
    }
    /// The simulated time, in ns.
    pub(super) fn now_ns(&self) -> u64 {
        self.runtime.now_ns()
    }

    /// Appends a batch with one record of this size, and waits until it is durable.
    pub(super) fn produce(&self, partition: i32, value_bytes: usize) {
        let outcomes = self.run(self.begin_produce(partition, value_bytes)).expect("it is answered");
        assert!(outcomes[0].is_ok(), "{outcomes:?}");
    }
    /// Appends a batch with one record of this size.
    pub(super) fn begin_produce(&self, partition: i32, value_bytes: usize) -> ReplyFuture<ShardProduce> {
        let value = vec![partition as u8; value_bytes];
        self.begin_append(partition, BatchBuilder::new(0).with(NewRecord::value(&value)))
    }
    pub(super) fn begin_append(&self, partition: i32, batch: BatchBuilder) -> ReplyFuture<ShardProduce> {
        self.begin_append_in(partition, batch, None)
    }
    pub(super) fn begin_append_in(
        &self,
        partition: i32,
        batch: BatchBuilder,
        transaction: Option<InTransaction>,
    ) -> ReplyFuture<ShardProduce> {
        self.begin_append_bytes(partition, batch.build(), transaction)
    }
    pub(super) fn begin_append_bytes(
        &self,
        partition: i32,
        bytes: Vec<u8>,
        transaction: Option<InTransaction>,
    ) -> ReplyFuture<ShardProduce> {
        let header = batch::validate_but_crc(&bytes).expect("a valid header");
        let part = ProducePart {
            partition: id(partition),
            batch: Bytes::from(bytes),
            header,
            transaction,
            follows_refusal: false,
        };
        let (received, deadline) = (self.rt.now(), self.rt.now().after(Duration::from_secs(60)));
        let (caller, reply) = Caller::here();
        let arrival = Arrival { connection: ConnectionId(Monotonic(0)), received };
        let call = ShardProduce { acks: Acks::All, deadline, arrival, parts: vec![part] };
        self.shard.replicas.produce(call, caller);
        reply
    }
    pub(super) fn has_directory(&self, partition: i32) -> bool {
        let path = self.shard.dirs.all()[0].data_dir().partition_path("topic", partition);
        let disk = self.shard.dirs.all()[0].disk.clone();
        self.run(async move { disk.exists(&path).await }).expect("an answer")
    }
    pub(super) fn memory_bytes(&self) -> Vec<usize> {
        self.shard.replicas.table().iter().map(|replica| replica.log.memory_bytes()).collect()
    }
    /// Reads a partition, as a consumer would.
    pub(super) fn fetch(&self, partition: i32, offset: i64, bytes_max: usize) -> Fetched {
        let part = FetchPart {
            is_in_doubt: false,
            partition: id(partition),
            offset,
            bytes_max,
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let call = ShardFetch {
            is_concurrent: false,
            parts: vec![part],
            bytes_max,
            first_batch_bytes_max: Some(usize::MAX),
            reader: mesh::message::Reader { isolation: Isolation::ReadUncommitted, location: None },
            subscribe: None,
        };
        let shard = self.shard.clone();
        let outcome = self.run(async move { shard.reads.fetch(call).await }).pop().expect("one part, one outcome");
        outcome.expect("it can be read")
    }
}

pub(super) fn id(partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(Uuid::from_u64_pair(1, 1)), partition }
}
