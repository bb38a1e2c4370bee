//! Brokers whose shards replicate over a simulated network.
//!
//! As in the real server, each broker has a disk, shards, and a metadata core that forwards publications, streams and
//! proposals.

use std::cell::{OnceCell, RefCell};
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::peer::hello::Purpose;
use cluster::peer::{self, Local};
use cluster::publish::Publication;
use metadata::change::{Action, EndpointRecord, RegisterBroker};
use metadata::image::{Delta, Image};
use model::{BrokerId, Id, LeaderEpoch, ShardId};
use net::stream::sim::{SimNet, SimNetOptions};
use net::stream::{Accepted, Listener};
use replication::Acks;
use runtime::sim::{SimExecutor, SimRuntime};
use runtime::{Rt, local};
use storage::batch::{self, BatchBuilder, NewRecord};
use storage::disk::{Disk, SimDisk, SimDiskOptions};
use uuid::Uuid;

use super::controller::{Controller, publish, serve_metadata};
use super::machine::{CLUSTER, config, host, start_shard};
use super::rig::id;
use crate::mesh::{self, Caller, Mesh, ReplyFuture};
use crate::message::{
    Core, DeleteRecordsError, DeleteRecordsPart, ProduceOutcome, ProducePart, ReplicaStream, Request, ShardProduce,
};
use crate::shard::replicas::Role;
use crate::shard::{Host, Shard};

const PEER_PORT: u16 = 9192;

pub(super) struct Cluster {
    runtime: SimRuntime,
    pub(super) net: SimNet,
    driver: Rt,
    pub(super) controller: Rc<RefCell<Controller>>,
    pub(super) brokers: Vec<Broker>,
}

/// A broker's machine, and the process on it.
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) disk: SimDisk,
    shards_count: usize,
    process: Option<Process>,
}

struct Process {
    executors: Vec<SimExecutor>,
    shards: Vec<Rc<Shard>>,
}

impl Cluster {
    /// Starts and registers brokers 1, 2, ..., each with the number of shards given in `shards`.
    pub(super) fn new(seed: u64, shards: &[usize]) -> Cluster {
        Cluster::on(seed, shards, SimNetOptions { refused_one_in: 0, ..SimNetOptions::default() })
    }

    pub(super) fn on(seed: u64, shards: &[usize], options: SimNetOptions) -> Cluster {
        let runtime = SimRuntime::new(seed);
        let (_, driver) = runtime.new_executor("driver");
        let controller = Controller {
            image: Arc::new(Image::empty(CLUSTER, []).with_controller(Some(BrokerId(1)))),
            subscribers: Vec::new(),
            answers: true,
            lost_reports: 0,
            committed: Vec::new(),
        };
        let brokers = (1..).zip(shards).map(|(id, shards_count)| Broker {
            id,
            disk: SimDisk::new(seed + id as u64, SimDiskOptions::default()),
            shards_count: *shards_count,
            process: None,
        });
        let mut cluster = Cluster {
            runtime,
            net: SimNet::new(seed, options),
            driver,
            controller: Rc::new(RefCell::new(controller)),
            brokers: brokers.collect(),
        };
        (1..=shards.len() as i32).for_each(|id| cluster.start(id));
        cluster
    }

    pub(super) fn ip(&self, broker: i32) -> IpAddr {
        ip(broker)
    }

    fn broker(&self, id: i32) -> &Broker {
        &self.brokers[id as usize - 1]
    }

    // Broker processes.

    /// Starts a broker's process, with a new broker epoch.
    pub(super) fn start(&mut self, broker: i32) {
        let (shards, ip) = (self.broker(broker).shards_count, ip(broker));
        self.apply(Action::RegisterBroker(RegisterBroker {
            broker,
            directory_id: Id { high: 2, low: broker as u64 },
            endpoints: vec![EndpointRecord { listener: "PLAINTEXT".into(), host: ip.to_string(), port: 9092 }],
            rack: None,
            fenced: false,
            peer: Some(EndpointRecord { listener: "PEER".into(), host: ip.to_string(), port: PEER_PORT.into() }),
            shards: shards as u32,
            default_stride: 0,
            created_level: 0,
            partitions: self.without_failures_of(broker),
        }));
        let net = self.net.host(ip);
        let disk = Disk::Sim(self.broker(broker).disk.clone());
        let mut ends = mesh::full_mesh(shards).into_iter();
        let (executor, rt) = self.runtime.new_executor(&format!("{broker} metadata"));
        let controller = self.controller.clone();
        let serving = rt.clone();
        let mesh = Mesh::start(&rt, ends.next().expect("one for each core"), move |request, caller| {
            serve_metadata(&serving, &controller, broker, request, caller);
        });
        let mut process = Process { executors: vec![executor], shards: Vec::new() };
        for (index, ends) in ends.enumerate() {
            let (executor, rt) = self.runtime.new_executor(&format!("{broker} shard {index}"));
            process.executors.push(executor);
            let served: Rc<OnceCell<Rc<Shard>>> = Rc::default();
            let cell = served.clone();
            let mesh = Mesh::start(&rt, ends, move |request, caller| {
                let Request::Shard(request) = request else { unreachable!("it is no executor") };
                cell.get().expect("nobody calls before it has begun").serve(request, caller);
            });
            let image = Arc::new(Image::empty(CLUSTER, []));
            let mut config = config();
            // Every flush cycle that can use the journal does so.
            config.journal.writes_min = 1;
            let host = Host { id: ShardId(index), shards, config: Arc::new(config), ..host(rt.clone(), mesh) };
            let shard = self.run_on(&rt, start_shard(host, broker, disk.clone(), net.clone(), image));
            assert!(served.set(shard.clone()).is_ok());
            process.shards.push(shard);
        }
        let (subscriber, publications) = tokio::sync::mpsc::unbounded_channel();
        {
            let controller = &mut *self.controller.borrow_mut();
            let delta = Delta::between(&Image::empty("", []), &controller.image);
            let first = Publication { image: controller.image.clone(), delta: Arc::new(delta) };
            assert!(subscriber.send(first).is_ok());
            controller.subscribers.retain(|(id, _)| *id != broker);
            controller.subscribers.push((broker, subscriber));
        }
        rt.spawn(publish(mesh.clone(), shards, publications));
        let address = SocketAddr::new(ip, PEER_PORT);
        let listener = net.listen(address, 64).expect("the port is free");
        rt.spawn(accept(rt.clone(), listener, mesh, broker));
        self.brokers[broker as usize - 1].process = Some(process);
    }

    /// Kills a broker's process. With `loses_power`, its machine also loses everything that was not flushed.
    pub(super) fn crash(&mut self, broker: i32, loses_power: bool, seed: u64) {
        let process = self.brokers[broker as usize - 1].process.take().expect("it runs");
        self.controller.borrow_mut().subscribers.retain(|(id, _)| *id != broker);
        if loses_power {
            self.net.power_off_host(ip(broker));
        } else {
            self.net.crash_host(ip(broker));
        }
        let Process { executors, shards } = process;
        executors.into_iter().for_each(|executor| self.runtime.kill_executor(executor));
        drop(shards);
        let disk = &self.broker(broker).disk;
        if loses_power {
            disk.crash(seed);
        } else {
            disk.kill(seed);
        }
    }

    /// The shard that owns a partition on a broker.
    pub(super) fn shard(&self, broker: i32, partition: i32) -> &Rc<Shard> {
        let shards = &self.broker(broker).process.as_ref().expect("it runs").shards;
        &shards[shards[0].cx.shard_of(id(partition)).0]
    }

    // Requests from clients.

    /// Sends a batch of one record to a broker.
    pub(super) fn begin_produce(
        &self,
        broker: i32,
        partition: i32,
        value: &[u8],
        acks: Acks,
    ) -> ReplyFuture<ShardProduce> {
        self.begin_produce_all(broker, partition, &[value], acks)
    }

    /// Sends a batch of these records to a broker.
    fn begin_produce_all(
        &self,
        broker: i32,
        partition: i32,
        values: &[&[u8]],
        acks: Acks,
    ) -> ReplyFuture<ShardProduce> {
        let batch = values.iter().fold(BatchBuilder::new(0), |batch, value| batch.with(NewRecord::value(value)));
        let bytes = batch.build();
        let header = batch::validate(&bytes).expect("a valid batch");
        let part = ProducePart { partition: id(partition), batch: Bytes::from(bytes), header, transaction: None };
        let (received, deadline) = (self.driver.now(), self.driver.now().after(Duration::from_secs(30)));
        let (caller, reply) = Caller::here();
        let call = ShardProduce { acks, deadline, received, parts: vec![part] };
        self.shard(broker, partition).replicas.produce(call, caller);
        reply
    }

    /// Sends a batch to a broker, and waits for the outcome.
    pub(super) fn produce(&self, broker: i32, partition: i32, value: &[u8], acks: Acks) -> ProduceOutcome {
        let answer = self.begin_produce(broker, partition, value, acks);
        self.run(answer).expect("it is answered").pop().expect("one part, one outcome")
    }

    /// Sends a batch of `count` records to a broker, and waits until all in-sync replicas have it.
    pub(super) fn produce_all(&self, broker: i32, partition: i32, count: usize) {
        let records = vec![&b"record"[..]; count];
        let answer = self.begin_produce_all(broker, partition, &records, Acks::All);
        let answer = self.run(answer).expect("it is answered");
        assert!(answer.iter().all(Result::is_ok), "{answer:?}");
    }

    /// Deletes the records of a partition below an offset.
    pub(super) fn delete_records(
        &self,
        broker: i32,
        partition: i32,
        before_offset: i64,
        timeout: Duration,
    ) -> Result<i64, DeleteRecordsError> {
        let shard = self.shard(broker, partition).clone();
        let part = DeleteRecordsPart { partition: id(partition), before_offset: Some(before_offset) };
        self.run(async move { shard.leaders.delete_records(vec![part], timeout).await.remove(0) })
    }

    // Simulated time.

    /// Runs the simulation until `future` completes. The future runs outside all brokers.
    pub(super) fn run<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> T {
        self.run_on(&self.driver, future)
    }

    /// Starts a future that runs beside the rest of the simulation.
    pub(super) fn begin<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> local::OneshotReceiver<T> {
        let (sender, receiver) = local::oneshot();
        self.driver.spawn(async move { sender.send(future.await) });
        receiver
    }

    fn run_on<T: 'static>(&self, rt: &Rt, future: impl Future<Output = T> + 'static) -> T {
        let result = Rc::new(RefCell::new(None));
        let place = result.clone();
        rt.spawn(async move {
            let value = future.await;
            place.borrow_mut().replace(value);
        });
        loop {
            self.runtime.run_ready();
            if let Some(value) = result.borrow_mut().take() {
                return value;
            }
            assert!(self.step(), "the future waits for something that never comes");
        }
    }

    /// Runs the simulation until `holds` returns true.
    pub(super) fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let limit_ns = self.runtime.now_ns() + 60_000_000_000;
        loop {
            self.runtime.run_ready();
            if holds() {
                return;
            }
            assert!(self.runtime.now_ns() < limit_ns && self.step(), "{what}: not within a minute");
        }
    }

    /// Runs the simulation for this time.
    pub(super) fn pass(&self, time: Duration) {
        let rt = self.driver.clone();
        self.run(async move { rt.sleep(time).await });
    }

    pub(super) fn now_ns(&self) -> u64 {
        self.runtime.now_ns()
    }

    fn step(&self) -> bool {
        let disks = self.brokers.iter().map(|broker| broker.disk.next_due());
        let due = disks.chain([self.runtime.next_due(), self.net.next_due()]).flatten().min();
        let Some(due_ns) = due.map(|due_ns| due_ns.max(self.runtime.now_ns())) else { return false };
        self.brokers.iter().for_each(|broker| broker.disk.run_due(due_ns));
        self.net.run_due(due_ns);
        self.runtime.run_due(due_ns);
        true
    }

    // State of replicas.

    /// Log start, high watermark, flushed end and log end of a replica; `None`: it is not open.
    pub(super) fn offsets(&self, broker: i32, partition: i32) -> Option<[i64; 4]> {
        let table = self.shard(broker, partition).replicas.table();
        let offsets = table.get(id(partition))?.role.offsets();
        let all = [offsets.log_start().0, offsets.high_watermark().0, offsets.flushed_end().0, offsets.log_end().0];
        Some(all)
    }

    /// Does this broker believe that it leads the partition?
    pub(super) fn leads(&self, broker: i32, partition: i32) -> bool {
        let table = self.shard(broker, partition).replicas.table();
        table.get(id(partition)).is_some_and(|replica| matches!(replica.role, Role::Leader(_)))
    }

    /// Waits until this broker believes that it leads the partition.
    pub(super) fn until_led(&self, broker: i32, partition: i32) {
        self.until("it leads", || self.leads(broker, partition));
    }

    /// The leader epochs of a replica's log, with their start offsets.
    pub(super) fn epochs(&self, broker: i32, partition: i32) -> Vec<(LeaderEpoch, i64)> {
        let table = self.shard(broker, partition).replicas.table();
        table.get(id(partition)).expect("it is open").log.epochs().entries().to_vec()
    }

    /// Every byte of a replica's log, from its start to its end.
    pub(super) fn log(&self, broker: i32, partition: i32) -> Vec<u8> {
        let shard = self.shard(broker, partition).clone();
        self.run(async move {
            let (mut bytes, mut at) = (Vec::new(), None);
            loop {
                let plan = {
                    let table = &mut *shard.replicas.table_mut();
                    let replica = table.get_mut(id(partition)).expect("it is open");
                    let offsets = replica.log.offsets();
                    let from = at.unwrap_or(offsets.log_start_offset);
                    if from == offsets.log_end_offset {
                        return bytes;
                    }
                    replica.log.read_plan(from, offsets.log_end_offset, 1 << 20, true).expect("it can be read")
                };
                let done = plan.execute().await.expect("it can be read");
                bytes.extend_from_slice(&done.records);
                at = Some(done.next_offset);
            }
        })
    }

    /// Waits until all replicas of a partition are complete and in sync, and know it.
    pub(super) fn wait_for_replicas(&self, partition: i32) {
        let all: Vec<i32> = self.brokers.iter().map(|broker| broker.id).collect();
        self.until("all replicas are the same", || {
            let of_all: Vec<Option<[i64; 4]>> = all.iter().map(|id| self.offsets(*id, partition)).collect();
            let is_even = |offsets: &[i64; 4]| offsets[1] == offsets[3] && offsets[2] == offsets[3];
            let first = of_all[0].filter(is_even);
            first.is_some() && of_all.iter().all(|offsets| *offsets == first) && self.isr(partition) == all
        });
        let logs: Vec<Vec<u8>> = all.iter().map(|id| self.log(*id, partition)).collect();
        assert!(logs.iter().all(|log| *log == logs[0]), "the logs are the same, byte by byte");
    }
}

/// Passes followers' streams on to shards, as the server's peer listener does.
async fn accept(rt: Rt, listener: Listener, mesh: Mesh, broker: i32) {
    let directory_id = Uuid::from_u64_pair(2, broker as u64);
    let local = Local { cluster_id: Some(CLUSTER.into()), node: BrokerId(broker), directory_id, holds_upgrade: false };
    while let Ok(accepted) = listener.accept().await {
        let (rt_of_task, mesh, local) = (rt.clone(), mesh.clone(), local.clone());
        rt.spawn(async move {
            let Ok(incoming) = peer::receive(&rt_of_task, accepted, &local, None).await else { return };
            let hello = incoming.hello.clone();
            let (Purpose::Replication { to_shard, .. } | Purpose::Repair { to_shard }) = hello.purpose else { return };
            let Ok((read, write)) = incoming.welcome(&local).await else { return };
            let connection = Accepted::unbind(read, write).expect("nobody waits on it");
            let to = Core::Shard(ShardId(to_shard as usize));
            let _ended = mesh.call(to, ReplicaStream { connection, hello }).await;
        });
    }
}

fn ip(broker: i32) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, broker as u8).into()
}
