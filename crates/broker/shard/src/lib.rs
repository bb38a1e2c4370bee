//! The partitions of one core, called a shard: it stores and replicates them, serves their reads and writes, and runs
//! the coordinators of groups and transactions.
//!
//! *Which core*: its own executor; nothing here is shared with another.
//! *Not here*: Kafka's wire structs and the sockets of clients (`api`), files (`storage`).
//! *Why* [`Shard::start`] and [`Shard::stop`] box their futures: an `async fn` is compiled in the crate that awaits it.
//!
//! A shard is made of parts. Each has private state, and may use only parts from lower rows:
//! ```text
//! housekeeping                    what is due by the clock: checkpoints, metrics, retention, compaction
//! tiering                         uploads segments of tiered topics, and applies their retention
//! repair, scrub                   repairs damaged logs from other replicas; looks for damage
//! assign                          applies new metadata: opens and closes replicas, and sets their roles
//! queues                          the locks of share groups on the partitions that the shard leads
//! lead, follow                    replication, on the leaders' side and on the followers'
//! logs, reads, coordinator        flushes and maintains the logs; reads them for consumers; groups and transactions
//! calls                           calls between coordinators and leaders, also on other brokers
//! replicas                        the table of replicas; appends; the requests that wait for a replica
//! log_dirs, log_dir, streams      the data directories, their flush cycles and time slices; what is queued for other brokers
//! remote                          memory, caches and rate limits for the store of tiered topics
//! context, destinations           the shard's ids, runtime and settings, and its view of the cluster
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod age_clock;
mod assign;
mod budgets;
mod calls;
mod context;
mod coordinator;
mod destinations;
mod follow;
mod housekeeping;
mod lead;
mod log_dir;
mod log_dirs;
mod logs;
mod outbox;
mod peer;
mod queues;
mod reads;
mod remote;
mod repair;
mod replicas;
mod scrub;
mod streams;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod tiering;
mod view;

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use cluster::peer::Dialer;
use cluster::peer::hello::Purpose;
use futures_lite::future::or;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use hashbrown::HashMap;
use limits::MemoryLeft;
use mesh::Caller;
use mesh::message::{
    AcknowledgeShares, AcquireShares, AwaitShares, Call, CheckDirectories, CloseShare, DescribeDamage, DescribeLoad,
    DescribeLogs, DescribeProducers, ListEnds, ListGroups, ListMembers, MeasureShares, MetadataHealth, ProbeDisks,
    ProlongShares, ShardImport, ShardLoad, ShardRequest, ShardStart, Unsubscribe,
};
use mesh::meter;
use model::share::{FindStarts, Starts};
use model::{BrokerId, Monotonic, PartitionId};
use runtime::local::Flag;
use storage::data_dir::places::Places;
use storage::disk::Disk;

use self::queues::Queues;
use assign::Assigner;
use calls::Calls;
use context::Context;
use coordinator::{GroupCoordinators, TransactionCoordinators};
use follow::Followers;
use housekeeping::{Cleaner, Housekeeping};
use lead::Leaders;
use log_dirs::LogDirs;
use logs::Logs;
use reads::Reads;
use repair::Repairs;
use replicas::{FailureReporter, Replicas, RetryComparer};
use scrub::Scrubber;
use tiering::Tiering;

pub use calls::LogOffsets;
pub use context::Host;
pub use destinations::{Destination, TopicKey};

/// A map that iterates in the same order in every run, so that the simulator can repeat a run.
type Map<K, V> = HashMap<K, V, foldhash::fast::FixedState>;

/// The parts that are visible are those that the shard's connections use directly.
pub struct Shard {
    pub cx: Rc<Context>,
    pub dirs: Rc<LogDirs>,
    pub(crate) replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    pub reads: Reads,
    queues: Rc<Queues>,
    coordinators: Rc<GroupCoordinators>,
    transactions: Rc<TransactionCoordinators>,
    calls: Rc<Calls>,
    leaders: Rc<Leaders>,
    pub followers: Rc<Followers>,
    assigner: Rc<Assigner>,
    repairs: Rc<Repairs>,
    pub housekeeping: Rc<Housekeeping>,
    /// Raised when the broker is about to stop: clients that wait for records are answered.
    waiting_is_over: Flag,
}

impl Shard {
    /// Makes a shard without partitions and starts its tasks.
    pub fn start(host: Host, disk: Disk, dialer: Dialer, start: ShardStart) -> LocalBoxFuture<'static, Rc<Shard>> {
        Box::pin(Shard::build(host, disk, dialer, start))
    }

    async fn build(host: Host, disk: Disk, dialer: Dialer, start: ShardStart) -> Rc<Shard> {
        let cx = Rc::new(Context::new(host, BrokerId(start.dirs[0].identity.node_id), start.image));
        let dirs = Rc::new(LogDirs::attach(&cx, &disk, start.dirs).await);
        let replicas = Rc::new(Replicas::new(cx.clone()));
        let logs = Rc::new(Logs::new(cx.clone(), dirs.clone(), replicas.clone()));
        let reads = Reads::new(cx.clone(), replicas.clone());
        let coordinators = Rc::new(GroupCoordinators::new(cx.clone(), replicas.clone(), Default::default()));
        let calls = Rc::new(Calls::new(cx.clone(), dialer.clone()));
        let transactions = Rc::new(TransactionCoordinators::new(cx.clone(), replicas.clone(), calls.clone().into()));
        let queues = Rc::new(Queues::new(cx.clone(), replicas.clone(), reads.clone(), calls.clone()));
        let leaders = Rc::new(Leaders::new(cx.clone(), replicas.clone(), logs.clone()));
        let followers = Rc::new(Followers::new(cx.clone(), dialer.clone(), replicas.clone(), logs.clone()));
        let assigner = Rc::new(Assigner {
            cx: cx.clone(),
            replicas: replicas.clone(),
            logs: logs.clone(),
            leaders: leaders.clone(),
            followers: followers.clone(),
            coordinators: coordinators.clone(),
            assigning: Default::default(),
            backlog: Default::default(),
        });
        let repairs = Rc::new(Repairs::new(cx.clone(), dialer, replicas.clone(), logs.clone(), assigner.clone()));
        let housekeeping = Rc::new(Housekeeping::new(cx.clone(), replicas.clone(), logs.clone()));

        let scrubber = Scrubber::new(cx.clone(), replicas.clone(), logs.clone());
        for dir in dirs.all() {
            cx.rt.spawn(scrubber.clone().run(dir.clone()));
            cx.rt.spawn(logs.clone().run_flush_cycles(dir.clone()));
            cx.rt.spawn(logs.clone().watch_reuse(dir.clone()));
            cx.rt.spawn(logs.clone().close_when_failed(dir.clone()));
            cx.rt.spawn(followers.clone().send_log_starts(dir.clone()));
        }
        cx.rt.spawn(leaders.clone().keep_time());
        cx.rt.spawn(housekeeping.clone().run(
            assigner.clone(),
            coordinators.clone(),
            transactions.clone(),
            queues.clone(),
        ));
        cx.rt.spawn(Cleaner::new(cx.clone(), replicas.clone(), logs.clone()).run());
        cx.rt.spawn(repairs.clone().run());
        cx.rt.spawn(reads.clone().deliver_to_subscribers());
        cx.rt.spawn(leaders.clone().propose());
        cx.rt.spawn(FailureReporter::new(cx.clone(), replicas.clone()).run());
        cx.rt.spawn(RetryComparer::new(cx.clone(), replicas.clone()).run());
        cx.rt.spawn(logs.clone().watch_disks());
        cx.rt.spawn(track_leaderships(replicas.clone(), coordinators.clone(), transactions.clone()));
        cx.rt.spawn(transactions.clone().keep_time());
        cx.rt.spawn(calls.clone().enlist_partitions(replicas.clone()));
        cx.rt.spawn(calls.clone().ask_successors(replicas.clone()));
        cx.rt.spawn(coordinators.clone().keep_time());
        Tiering::start(cx.clone(), replicas.clone(), logs.clone());
        let waiting_is_over = Flag::default();
        Rc::new(Shard {
            cx,
            dirs,
            replicas,
            logs,
            reads,
            queues,
            coordinators,
            transactions,
            calls,
            leaders,
            followers,
            assigner,
            repairs,
            housekeeping,
            waiting_is_over,
        })
    }

    /// Serves a call from the shard's own connections or from another core. Calls that must keep their order (appends,
    /// publications) are begun, or queued in order, before this returns.
    pub fn serve(self: &Rc<Self>, request: ShardRequest, caller: Caller) {
        match request {
            ShardRequest::Produce(call) => self.replicas.produce(call, caller),
            ShardRequest::Import(call) => {
                let replicated = self.replicas.import(call);
                self.cx.rt.spawn(async move { caller.reply::<ShardImport>(replicated.await) });
            }
            ShardRequest::Fetch(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.reads.fetch(call).await)
            }
            ShardRequest::ConfirmReads(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.reads.confirm(&call.0).await)
            }
            ShardRequest::Unsubscribe(call) => {
                self.reads.subscriptions.unsubscribe(call);
                caller.reply::<Unsubscribe>(());
            }
            ShardRequest::AcknowledgeShares(call) => {
                self.finish_in_task::<AcknowledgeShares>(caller, self.queues.clone().acknowledge(call))
            }
            ShardRequest::AcquireShares(call) => {
                self.finish_in_task::<AcquireShares>(caller, self.queues.clone().acquire(call))
            }
            ShardRequest::MeasureShares(call) => {
                caller.reply::<MeasureShares>(self.queues.estimate_available_bytes(&call))
            }
            ShardRequest::AwaitShares(call) => {
                self.finish_in_task::<AwaitShares>(caller, self.queues.clone().wait(call))
            }
            ShardRequest::ProlongShares(call) => {
                self.queues.prolong(&call);
                caller.reply::<ProlongShares>(());
            }
            ShardRequest::CloseShare(call) => {
                self.finish_in_task::<CloseShare>(caller, self.queues.clone().close(call.0))
            }
            ShardRequest::ListOffsets(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.reads.list_offsets(call.0).await);
            }
            ShardRequest::EpochEnds(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.reads.epoch_ends(call.0).await);
            }
            ShardRequest::AwaitInherited(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.replicas.await_inherited(call).await);
            }
            ShardRequest::DescribeLogs(DescribeLogs) => caller.reply::<DescribeLogs>(self.replicas.log_sizes()),
            ShardRequest::DescribeLoad(_) => {
                caller.reply::<DescribeLoad>(ShardLoad { replicas: self.replicas.loads() })
            }
            ShardRequest::DescribeDamage(_) => caller.reply::<DescribeDamage>(self.repairs.describe()),
            ShardRequest::CoordinateGroup(call) => self.coordinators.coordinate(call.partition, call.ask, caller),
            ShardRequest::ListMembers(call) => caller.reply::<ListMembers>(self.coordinators.members(&call)),
            ShardRequest::ListGroups(_) => caller.reply::<ListGroups>(self.coordinators.statuses()),
            ShardRequest::ListEnds(call) => caller.reply::<ListEnds>(self.reads.ends(&call.0)),
            ShardRequest::FindStarts(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.queues.find_share_starts(call).await);
            }
            ShardRequest::FindNext(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.reads.find_next(call.0).await);
            }
            ShardRequest::CommitInTransaction(call) => self.serve_in_task(caller, call, async |shard, call| {
                shard.coordinators.commit_in_transaction(call, &shard.calls).await
            }),
            ShardRequest::CoordinateTransaction(call) => self.transactions.coordinate(call.partition, call.ask, caller),
            ShardRequest::WriteMarker(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.coordinators.write_marker(call).await)
            }
            ShardRequest::DescribeProducers(call) => caller
                .reply::<DescribeProducers>(call.0.iter().map(|id| self.replicas.describe_producers(*id)).collect()),
            ShardRequest::DeleteRecords(call) => {
                self.serve_in_task(caller, call, async |shard, call| {
                    shard.leaders.delete_records(call.parts, call.timeout).await
                });
            }
            ShardRequest::Publish(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.assigner.on_publication(call).await);
            }
            ShardRequest::ContinueAssigning(call) => {
                self.serve_in_task(caller, call, async |shard, _| shard.assigner.continue_backlog().await);
            }
            ShardRequest::ProbeDisks(call) => {
                self.serve_in_task(caller, call, async |shard, ProbeDisks| shard.dirs.probe().await);
            }
            ShardRequest::MetadataHealth(health) => {
                self.cx.view.set_health(health, self.cx.replaced_after());
                caller.reply::<MetadataHealth>(());
            }
            ShardRequest::MemoryLeft(memory) => caller.reply::<MemoryLeft>(self.replicas.on_memory_left(memory)),
            ShardRequest::TakeOver(call) => self.serve_in_task(caller, call, async |shard, call| {
                shard.dirs.get(call.0).expect("the shard was started with it").take_over().await.is_ok()
            }),
            ShardRequest::Places(places) => {
                self.dirs.set_places(places);
                caller.reply::<Arc<Places>>(());
            }
            ShardRequest::OldestSegments(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.logs.oldest_segments(call).await);
            }
            ShardRequest::FreeSpace(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.logs.free_space(call.0).await);
            }
            ShardRequest::PauseFollowing(call) => {
                self.serve_in_task(caller, call, async |shard, call| shard.assigner.pause(call.0).await);
            }
            ShardRequest::ResumeFollowing(call) => {
                self.dirs.set_places(call.1.clone());
                self.serve_in_task(caller, call, async |shard, call| shard.assigner.resume(call.0).await);
            }
            ShardRequest::ReplaceLost(call) => {
                self.dirs.set_places(call.1.clone());
                self.serve_in_task(caller, call, async |shard, call| shard.assigner.replace_lost(call.0).await);
            }
            ShardRequest::DescribeReplicas(call) => self.serve_in_task(caller, call, async |shard, call| {
                // The replicas may be about to be opened, or to change their roles.
                let _assigned = shard.assigner.assigning.lock().await;
                call.partitions.iter().map(|(id, leader_epoch)| shard.replicas.log_in(*id, *leader_epoch)).collect()
            }),
            ShardRequest::CheckDirectories(call) => caller.reply::<CheckDirectories>(self.dirs.check(&call.0)),
            ShardRequest::ReplicaStream(call) => {
                self.serve_in_task(caller, call, async |shard, call| match call.hello.purpose {
                    Purpose::Repair { .. } => shard.repairs.serve(call.connection, &call.hello).await,
                    Purpose::Calls { .. } => shard.calls.serve(call.connection, &call.hello).await,
                    _ => shard.leaders.serve_follower(call.connection, call.hello).await,
                });
            }
        }
    }

    /// Serves a call in a separate task, which then replies.
    fn serve_in_task<C: Call>(
        self: &Rc<Self>,
        caller: Caller,
        call: C,
        work: impl AsyncFnOnce(Rc<Shard>, C) -> C::Reply + 'static,
    ) {
        let (shard, payer) = (self.clone(), meter::payer());
        self.cx.rt.spawn(async move {
            caller.reply::<C>(meter::task(&shard.cx.rt, || payer.clone(), pin!(work(shard.clone(), call))).await);
        });
    }

    /// As [`Shard::serve_in_task`], for a call that has begun.
    fn finish_in_task<C: Call>(&self, caller: Caller, rest: impl Future<Output = C::Reply> + 'static) {
        let (rt, payer) = (self.cx.rt.clone(), meter::payer());
        self.cx.rt.spawn(async move { caller.reply::<C>(meter::task(&rt, || payer.clone(), pin!(rest)).await) });
    }

    /// Whether clients must be sent to other brokers: the disk has stalled for so long that other brokers may lead this
    /// shard's partitions. The shard would not learn of that, because it cannot apply the controller's decisions. If
    /// this broker is stopping, a shorter stall is enough, because the controller elects other leaders at once.
    /// Otherwise the clients stay unless another broker is better off, because they would send their records twice.
    pub fn redirects_clients(&self, is_stopping: bool) -> bool {
        let stall = if is_stopping { limits::DISK_STALL_WHEN_STOPPING_MAX } else { limits::DISK_STALL_FOR_CLIENTS_MAX };
        (self.dirs.any_stalls_for(stall) || self.cx.view.health().stalls)
            && (is_stopping || self.cx.disk_status.are_others_better_off())
            && self.cx.image().controller().is_some()
            && self.replicas.has_replaceable_leader()
    }

    /// Returns the log start and high watermark of each partition, from its leader on whichever broker.
    pub fn log_offsets(&self, partitions: Vec<PartitionId>, until: Monotonic) -> LocalBoxFuture<'_, LogOffsets> {
        Box::pin(self.calls.log_offsets(partitions, until))
    }

    /// Asks the partitions' leaders, on whichever brokers they are, where a share group starts in their logs.
    pub fn find_share_starts(&self, call: FindStarts) -> LocalBoxFuture<'_, Starts> {
        Box::pin(self.calls.find_share_starts(call))
    }

    /// From now on, clients that wait for records are answered at once.
    pub fn stop_waiting(&self) {
        self.waiting_is_over.raise();
    }

    /// Whether the broker is ending its clients' connections, because it is about to stop.
    pub fn is_disconnecting_clients(&self) -> bool {
        self.waiting_is_over.raised().now_or_never().is_some()
    }

    /// Waits for `wait` on behalf of a client. Returns `None` if the broker begins to stop first.
    pub async fn wait_until_stop<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        or(async { Some(wait.await) }, async {
            self.waiting_is_over.raised().await;
            None
        })
        .await
    }

    /// Flushes and answers everything that was appended, then writes the checkpoint. Work that only shortens the next
    /// start ends at `optional_work_deadline`.
    pub fn stop(&self, optional_work_deadline: Monotonic) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.followers.await_truncations(optional_work_deadline).await;
            self.cx.begin_stop();
            self.logs.stop(optional_work_deadline).await;
        })
    }
}

/// Starts and ends coordinators with the leaderships of their partitions.
async fn track_leaderships(
    replicas: Rc<Replicas>,
    groups: Rc<GroupCoordinators>,
    transactions: Rc<TransactionCoordinators>,
) {
    loop {
        replicas.leaderships_changed.notified().await;
        groups.track_leaderships();
        transactions.track_leaderships();
    }
}
