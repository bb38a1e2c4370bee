//! What every part of a shard may use: the shard's ids, runtime, settings and metrics, its view of the cluster,
//! and the way to the controller.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use cluster::peer::hello::{Hello, PEER_FORMAT, Purpose};
use cluster::peer::supported::Supported;
use config::Config;
use config::running::Running;
use futures_lite::future::or;
use limits::{ShardMemory, StoredMemory};
use mesh::cluster_clock::ClusterClock;
use mesh::copy_links::CopyLinks;
use mesh::disk_status::DiskStatus;
use mesh::message::{AwaitCurrent, Call, Core, MetadataRequest, ShardRequest, SharedImage};
use mesh::{Mesh, ReplyFuture};
use metadata::image::{Image, ShardMap, Topic};
use metadata::request::ControllerCall;
use metrics::ShardMetrics;
use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId, ShardId};
use runtime::Rt;

use super::age_clock::AgeClock;
use super::budgets::Budgets;
use super::view::View;

/// What a shard gets from the executor that runs it.
#[derive(Clone)]
pub struct Host {
    pub id: ShardId,
    pub shards: usize,
    pub rt: Rt,
    pub mesh: Mesh,
    pub config: Arc<Config>,
    pub metrics: Arc<ShardMetrics>,
    pub disk_status: Arc<DiskStatus>,
    pub cluster_clock: Arc<ClusterClock>,
    pub copy_links: Arc<CopyLinks>,
    pub store: Option<remote_store::Store>,
}

pub struct Context {
    pub id: ShardId,
    pub(crate) shards: usize,
    pub(crate) map: ShardMap,
    pub me: BrokerId,
    pub(crate) rt: Rt,
    pub config: Arc<Config>,
    pub metrics: Arc<ShardMetrics>,
    pub(crate) disk_status: Arc<DiskStatus>,
    pub(crate) copy_links: Arc<CopyLinks>,
    /// `None` without `--remote-storage`.
    pub store: Option<remote_store::Store>,
    /// The shard's share of the memory, by purpose.
    pub memory: ShardMemory,
    pub budgets: Budgets,
    pub view: View,
    mesh: Mesh,
    cluster_clock: Arc<ClusterClock>,
    age_clock: RefCell<AgeClock>,
    is_stopping: Cell<bool>,
}

impl Context {
    pub(super) fn new(host: Host, me: BrokerId, image: SharedImage) -> Context {
        let Host { id, shards, rt, mesh, config, metrics, disk_status, cluster_clock, copy_links, store } = host;
        let memory = ShardMemory::new(rt.memory_bytes(), shards);
        let budgets = Budgets::new(rt.clone(), StoredMemory::new(rt.memory_bytes(), shards));
        let map = ShardMap::local(&image, me, shards);
        let view = View::new(rt.clone(), image);
        Context {
            id,
            shards,
            map,
            me,
            rt,
            config,
            metrics,
            disk_status,
            copy_links,
            store,
            memory,
            budgets,
            view,
            mesh,
            cluster_clock,
            age_clock: RefCell::default(),
            is_stopping: Cell::new(false),
        }
    }

    /// Makes the metadata core look at what is set aside.
    pub(crate) fn on_set_aside(&self) {
        self.metrics.set_aside.add(1);
        self.disk_status.on_set_aside();
    }

    /// The shard that a replica of the partition on this broker would belong to.
    #[inline]
    pub fn shard_of(&self, id: PartitionId) -> ShardId {
        self.map.shard_of(id, self.view.borrow_image().partition(id))
    }

    /// Whether that is this shard. `topic` may be newer than the shard's metadata, or deleted.
    pub(crate) fn owns(&self, topic: &Topic, id: PartitionId) -> bool {
        self.map.shard_of(id, topic.partition(id.partition)) == self.id
    }

    /// The metadata that the shard acts on.
    pub fn image(&self) -> SharedImage {
        self.view.image()
    }

    /// The name of a partition in log lines: `TOPIC-N`.
    pub fn name_of(&self, id: PartitionId) -> String {
        match self.image().topic(id.topic_id) {
            Some(topic) => format!("{}-{}", topic.name, id.partition),
            None => format!("{id:?}"),
        }
    }

    /// This broker's epoch; `None`: it is not registered.
    pub(crate) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        Some(self.image().brokers().get(&self.me)?.epoch)
    }

    /// The settings in force.
    pub fn running<'a>(&'a self, image: &'a Image) -> Running<'a> {
        Running::of(&self.config, image, self.me)
    }

    /// Whether replicas defend their records against a leader that was restored from an older copy.
    pub(crate) fn expects_restores(&self) -> bool {
        !self.config.injected.trust_restored_directory.is_on()
    }

    /// The time for timestamps, in ms. If the other brokers contradict this broker's clock, it is theirs.
    pub fn wall_ms(&self) -> i64 {
        self.wall_ms_at(self.rt.now())
    }

    /// As [`Context::wall_ms`], for a caller that has just read the monotonic clock.
    #[inline]
    pub fn wall_ms_at(&self, now: Monotonic) -> i64 {
        self.cluster_clock.corrected_ms(now, self.rt.cached_wall_ms(now))
    }

    /// The time by which records, offsets and producers expire. It is never later than [`Context::wall_ms`].
    pub(crate) fn expiry_ms_at(&self, now: Monotonic, wall_ms: i64) -> i64 {
        self.age_clock.borrow_mut().read(now, wall_ms).min(self.cluster_clock.reached_ms(now))
    }

    pub(crate) fn expiry_ms(&self) -> i64 {
        let now = self.rt.now();
        self.expiry_ms_at(now, self.wall_ms_at(now))
    }

    /// Monotonic time in ms, for intervals.
    pub(crate) fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.rt.now().0 / 1_000_000).unwrap_or(i64::MAX)
    }

    /// How long a broker must be silent until others lead in its place. The controller fences it after one session
    /// timeout. The extra half covers a controller that was cut off too, and had to be replaced first.
    pub fn replaced_after(&self) -> Duration {
        Duration::from_millis(self.config.broker.broker_session_timeout_ms) * 3 / 2
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    pub(super) fn begin_stop(&self) {
        self.is_stopping.set(true);
    }

    /// The call is queued when this returns.
    pub(super) fn ask_metadata_core<C: Call<To = MetadataRequest>>(&self, call: C) -> ReplyFuture<C> {
        self.mesh.call(Core::Metadata, call)
    }

    /// Calls the shard that owns a partition. If that is this one, the call too begins only later.
    pub(super) fn ask_owner<C: Call<To = ShardRequest>>(&self, id: PartitionId, call: C) -> ReplyFuture<C> {
        self.mesh.call(Core::Shard(self.shard_of(id)), call)
    }

    /// The first message on a connection from this shard to another broker.
    pub(super) fn hello(&self, to: BrokerId, purpose: Purpose) -> Result<Hello, &'static str> {
        let image = self.image();
        let me = image.brokers().get(&self.me).ok_or("this broker is not registered")?;
        Ok(Hello {
            format: PEER_FORMAT,
            cluster_id: Some(image.cluster_id().to_owned()),
            node: self.me,
            directory_id: me.directory_id,
            broker_epoch: Some(me.epoch),
            to,
            purpose,
            supports: Supported::OURS,
            introduction: None,
        })
    }

    /// Waits until this shard has applied all metadata that was committed before the call. Returns false if
    /// that cannot be proven.
    pub async fn await_current_metadata(&self) -> bool {
        self.config.injected.confirm_without_read_index.is_on()
            || self.ask_metadata_core(AwaitCurrent).await.unwrap_or(false)
    }

    /// Returns the controller's answer, or `None` if none came within [`limits::CONTROLLER_ANSWER_MAX`]. The controller
    /// may have carried out the request even then.
    pub(crate) async fn ask_controller<C: ControllerCall>(&self, request: C) -> Option<C::Reply> {
        let asked = async { C::from_reply(self.ask_metadata_core(request.into()).await.ok()?.ok()?).ok() };
        let given_up = async {
            self.rt.sleep(limits::CONTROLLER_ANSWER_MAX).await;
            None
        };
        or(asked, given_up).await
    }
}
