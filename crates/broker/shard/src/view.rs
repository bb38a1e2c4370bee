//! What a shard knows of the cluster: the metadata that it acts on, the settings of topics, and whether a controller
//! is in reach.
//!
//! *Not here*: acting on new metadata (`assign`), which is also the only code that changes it.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::time::Duration;

use config::topic::TopicConfig;
use futures_lite::future::or;
use mesh::message::{MetadataHealth, SharedImage};
use metadata::image::Image;
use model::{Monotonic, TopicId};
use runtime::Rt;
use runtime::local::Pulse;

use super::Map;
use super::destinations::Destinations;

pub struct View {
    rt: Rt,
    image: RefCell<SharedImage>,
    /// Settings of all topics, also of those without partitions here: batches are checked on the connection's shard.
    topic_configs: RefCell<Map<TopicId, Rc<TopicConfig>>>,
    pub(super) destinations: RefCell<Destinations>,
    /// `replica.lag.slow.ms`, as of the topics' settings.
    pub(super) lag_slow: Cell<Option<Duration>>,
    /// The time since which this shard has known no controller; `None`: it knows one.
    controller_lost: Cell<Option<Monotonic>>,
    health: Cell<MetadataHealth>,
    /// When the metadata core must have sent its next health.
    lease_end: Cell<Monotonic>,
    /// When this shard first found that lease over, and whether it has logged that.
    lease_missed: Cell<Option<(Monotonic, bool)>>,
    /// Beats when the metadata has changed, or a replication stream from a leader is connected again.
    pub(super) changed: Pulse,
}

impl View {
    pub(super) fn new(rt: Rt, image: SharedImage) -> View {
        View {
            rt,
            image: RefCell::new(image),
            topic_configs: RefCell::default(),
            destinations: RefCell::default(),
            lag_slow: Cell::default(),
            controller_lost: Cell::new(None),
            health: Cell::default(),
            lease_end: Cell::new(Monotonic(u64::MAX)),
            lease_missed: Cell::new(None),
            changed: Pulse::default(),
        }
    }

    pub(crate) fn image(&self) -> SharedImage {
        self.image.borrow().clone()
    }

    /// For short looks on a data path: all cores write to the count of an image's references.
    #[inline]
    pub fn borrow_image(&self) -> Ref<'_, SharedImage> {
        self.image.borrow()
    }

    pub(super) fn set_image(&self, image: SharedImage) {
        let lost = self.controller_lost.get().unwrap_or_else(|| self.rt.now());
        self.controller_lost.set(image.controller().is_none().then_some(lost));
        self.image.replace(image);
        self.destinations.take();
        self.changed.beat();
    }

    pub fn health(&self) -> MetadataHealth {
        self.health.get()
    }

    /// `lease` is the time after which the others would have replaced a silent broker.
    pub(super) fn set_health(&self, health: MetadataHealth, lease: Duration) {
        self.health.set(health);
        self.lease_end.set(if health.others_may_elect { self.rt.now().after(lease) } else { Monotonic(u64::MAX) });
        self.lease_missed.set(None);
    }

    /// Whether the metadata core has been silent for so long that other brokers may lead in this one's place.
    #[inline]
    pub fn is_lease_over(&self, now: Monotonic) -> bool {
        now >= self.lease_end.get()
    }

    /// Whether the lease is over, and was so a while ago. After a freeze of the whole process, the core is not to blame.
    pub fn has_lost_metadata_core(&self) -> bool {
        let now = self.rt.now();
        if !self.is_lease_over(now) {
            return false;
        }
        let (missed_at, is_logged) = self.lease_missed.get().unwrap_or((now, false));
        let is_lost = now.since(missed_at) >= 2 * limits::DISK_CHECK_INTERVAL;
        if is_lost && !is_logged {
            tracing::warn!("the metadata thread does not run: this shard sends its clients to other brokers");
        }
        self.lease_missed.set(Some((missed_at, is_lost)));
        is_lost
    }

    /// A topic's settings, as of the last publication.
    pub(super) fn topic_config(&self, topic: TopicId) -> Option<Rc<TopicConfig>> {
        self.topic_configs.borrow().get(&topic).cloned()
    }

    pub(super) fn set_topic_config(&self, topic: TopicId, config: TopicConfig) {
        self.topic_configs.borrow_mut().insert(topic, Rc::new(config));
        self.destinations.take();
    }

    pub(super) fn forget_topic(&self, topic: TopicId) {
        self.topic_configs.borrow_mut().remove(&topic);
        self.destinations.take();
    }

    /// Returns what `find` finds in the metadata. If it finds nothing, waits for newer metadata, at most until `until`:
    /// the client may have learned of a new topic from a broker whose metadata is newer.
    pub async fn await_metadata<T>(&self, until: Monotonic, find: impl Fn(&Image) -> Option<T>) -> Option<T> {
        loop {
            let found = find(&self.borrow_image());
            if found.is_some() || self.rt.now() >= until {
                return found;
            }
            or(self.changed.next(), self.rt.sleep(until.since(self.rt.now()))).await;
        }
    }

    /// Returns the moment `time` after this shard lost the controller. Returns `None` if a controller is known, or if
    /// that moment is still in the future.
    pub fn controller_lost_for(&self, time: Duration) -> Option<Monotonic> {
        self.controller_lost.get().map(|lost| lost.after(time)).filter(|since| *since <= self.rt.now())
    }
}
