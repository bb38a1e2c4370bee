//! The image: all metadata that the group has agreed on, as of one entry of its log.
//!
//! *Which core*: created on the metadata core, read on all cores (`Arc<Image>`). An image never changes.
//! *Invariants*: `version` is the index of the last applied entry; every topic can be found by id, and by name unless
//! it is hidden; no two names differ only in '.' and '_'; a topic's partitions are 0, 1, 2, ... without a gap.
//! *Not here*: decisions (controller), logs and sockets.
//! *Why* images share their parts: a change may touch one topic out of ten thousand, and each shard keeps the version
//! that it currently uses. So the maps share unchanged chunks (`ordered_map`), and their values are behind an `Arc`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::{
    BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, ProducerId, ReplicationDefaults, TopicId, level,
};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use uuid::Uuid;

mod access;
mod acls;
mod apply;
mod authorizer;
mod balance;
mod defaults;
mod deletions;
mod delta;
mod domains;
mod group_configs;
mod hidden;
mod history;
mod members;
mod names;
mod old_levels;
mod ordered_map;
mod quotas;
mod recover;
mod shard_counts;
mod shard_map;
mod sites;
mod snapshot;
mod store;
mod tier;
mod tiers;

use access::Access;
pub use acls::Acls;
pub use authorizer::Authorizer;
pub use balance::{DEMOTED, DRAINING};
pub(crate) use balance::{PartitionCountsByBroker, is_true};
pub use delta::Delta;
pub use domains::{Crowding, Domain, Domains, Location};
pub use history::{History, HistoryRelation};
pub use members::Member;
use members::Members;
pub use names::Listing;
pub(crate) use ordered_map::OrderedMap;
pub use quotas::Quotas;
pub(crate) use shard_counts::{BrokerShards, PartitionCountsByShard};
pub use shard_map::ShardMap;
pub use sites::{ACTIVE_SITE, PLACEMENT, Placement, SiteReplicas, site_of};
pub use snapshot::ImageError;
pub use store::KnownStore;
pub use tier::{Fork, GcHorizon, Stored, Tier};
pub use tiers::{DELETE_INHERITED, PurgedTier, TIERED, deletes_inherited, is_tiered};

pub type BrokerList = SmallVec<BrokerId, 4>;
/// Names and values of configs that differ from the defaults.
pub type Configs = BTreeMap<String, String>;

/// One partition's assignment and leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The brokers that have a replica, the preferred leader first. During a reassignment: its target, then `removing`.
    pub replicas: BrokerList,
    pub isr: BrokerList,
    /// Eligible leader replicas (KIP-966): not in sync, but they have every record below the high watermark, which
    /// cannot advance meanwhile. They may lead if no in-sync replica can.
    pub elr: BrokerList,
    /// Replicas whose logs have failed since their brokers registered (cf. KIP-858). They count as dead until they
    /// are repaired or their brokers restart.
    pub offline: BrokerList,
    pub leader: Option<BrokerId>,
    /// Incremented whenever the leader changes.
    pub leader_epoch: LeaderEpoch,
    /// The leader epoch that began with the last unclean election, which may have discarded committed records; 0: there
    /// was none.
    pub unclean_epoch: LeaderEpoch,
    /// Incremented by every change of this record.
    pub partition_epoch: PartitionEpoch,
    /// The number of brokers that took turns to lead when the partition was created; 0 below level 6. It
    /// never changes, because brokers derive the partition's shard from it.
    pub stride: u32,
    /// The replicas before the reassignment that is in progress, in their order; empty if there is none.
    pub original: BrokerList,
    /// The replicas that are not among the `original` ones.
    pub adding: BrokerList,
    /// The replicas that go when the reassignment completes. An added replica is among them if a later target has left
    /// it out while it was in sync.
    pub removing: BrokerList,
    /// The partition epoch at which a replica was last added; 0: none ever was. A broker that does not know that epoch
    /// yet may be about to delete an earlier replica of the partition.
    pub reassigned_epoch: PartitionEpoch,
    /// The replicas that no producer waits for. They are never in sync or eligible, and lead only if an operator says so.
    pub asynchronous: BrokerList,
    /// The asynchronous replicas that are being added or made synchronous, and have not caught up yet.
    pub copying: BrokerList,
}

impl Partition {
    pub fn is_moving(&self) -> bool {
        !self.original.is_empty()
    }

    /// The replicas once the reassignment in progress, if any, is complete.
    pub fn target(&self) -> &[BrokerId] {
        &self.replicas[..self.replicas.len() - self.removing.len()]
    }

    /// Whether the broker's replica is being added, and nothing relies on its records yet.
    pub fn is_new_on(&self, broker: BrokerId) -> bool {
        self.adding.contains(&broker) && !self.isr.contains(&broker) && !self.elr.contains(&broker)
    }

    /// The replicas without those that are being added.
    pub fn holders(&self) -> &[BrokerId] {
        if self.is_moving() { &self.original } else { &self.replicas }
    }

    /// The replicas that are expected to be in sync: the synchronous [`Partition::holders`]. Their number caps
    /// `min.insync.replicas`.
    pub fn established(&self) -> BrokerList {
        self.holders().iter().copied().filter(|id| !self.asynchronous.contains(id)).collect()
    }

    /// Whether the broker's replica has yet to catch up, as far as the metadata shows.
    pub fn is_behind_on(&self, broker: BrokerId) -> bool {
        !self.isr.contains(&broker) && (!self.asynchronous.contains(&broker) || self.copying.contains(&broker))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// It never changes. Clients see [`Topic::public_id`].
    pub id: TopicId,
    pub name: Arc<str>,
    /// The prefix of the partition directory names. It is the topic's original name, unless another topic's directories
    /// already use that prefix.
    pub directory: Arc<str>,
    /// Configs that differ from the defaults.
    pub configs: Arc<Configs>,
    pub partitions: OrderedMap<i32, Arc<Partition>>,
    /// The wall-clock time at which a client deleted the topic. It is then *hidden* until it is purged or undeleted.
    pub deleted_at_ms: Option<i64>,
    /// The folder in the store from which the topic was restored.
    pub restored_from: Option<TopicId>,
    pub listing: Listing,
    /// Whether a client has chosen the replicas of its new partitions. The balancer moves them only if it must.
    pub is_pinned: bool,
}

/// An address of a broker for clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub listener: String,
    /// Host name or IP address.
    pub host: String,
    pub port: u16,
}

/// A broker's address for other brokers. Clients never see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAddress {
    /// Host name or IP address.
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    pub directory_id: Uuid,
    /// The broker's addresses for clients.
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    /// Its address for other brokers; `None`: there are no other brokers.
    pub peer: Option<PeerAddress>,
    /// Number of its shards, at least 1: followers use it to connect to the shard that owns a partition.
    pub shards: u32,
    /// The [`Partition::stride`] that this broker assumes for partitions without one: the number of voters when it
    /// registered. It is 0 below level 6.
    pub default_stride: u32,
    /// A fenced broker leads no partition, is in sync only in partitions without a leader, and gets new replicas only
    /// if there are too few other brokers.
    pub fenced: bool,
    /// During a controlled shutdown, the image version at which the shutdown began. The broker is treated as fenced,
    /// but still answers requests.
    pub leaving: Option<u64>,
}

impl Broker {
    /// Its address for the clients of a listener; `None`: it has no listener of that name.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }

    /// Whether the broker may lead and be in sync. Live brokers also get new replicas first.
    pub fn is_live(&self) -> bool {
        !self.fenced && self.leaving.is_none()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    version: u64,
    /// The number of entries at the end that have changed only tiers.
    tier_entries: u64,
    cluster_id: Arc<str>,
    history: Arc<History>,
    controller: Option<BrokerId>,
    members: Arc<Members>,
    brokers: Arc<BTreeMap<BrokerId, Arc<Broker>>>,
    topics: OrderedMap<TopicId, Arc<Topic>>,
    names: OrderedMap<TopicName, TopicId>,
    /// The topics that are not in `names`, by the time of their deletion.
    hidden: OrderedMap<(i64, TopicId), ()>,
    /// The topics that were deleted last, the oldest first.
    deletions: Arc<VecDeque<TopicId>>,
    /// See [`Image::epoch_floor`].
    epoch_floors: OrderedMap<i32, i32>,
    /// The topic of each of the [`Listing::aliases`].
    aliases: OrderedMap<TopicId, TopicId>,
    tiers: OrderedMap<PartitionId, Arc<Tier>>,
    /// By the id of the purged topic.
    purged_tiers: OrderedMap<TopicId, PurgedTier>,
    store: Option<Arc<KnownStore>>,
    broker_configs: Arc<BTreeMap<Option<BrokerId>, Arc<Configs>>>,
    group_configs: OrderedMap<Arc<str>, Arc<Configs>>,
    defaults: Arc<BTreeMap<BrokerId, ReplicationDefaults>>,
    declared_settings: Arc<BTreeMap<BrokerId, Configs>>,
    /// Derived from `declared_settings`, because each request asks for it.
    authorizers: Arc<BTreeMap<BrokerId, Authorizer>>,
    is_assigned_by_hand: bool,
    next_producer_id: i64,
    features: Arc<BTreeMap<String, i16>>,
    access: Access,
    partition_count: usize,
    /// Number of partitions that each broker leads. Derived from `topics`, like `partition_count`.
    leader_counts: Arc<BTreeMap<BrokerId, usize>>,
    replica_counts: Arc<BTreeMap<BrokerId, usize>>,
    counts_by_broker: Arc<PartitionCountsByBroker>,
    counts_by_shard: Arc<PartitionCountsByShard>,
    /// The prefix of each topic's directories. Derived from `topics`, too.
    directories: OrderedMap<(Arc<str>, TopicId), ()>,
    /// The partitions with a reassignment in progress. Derived from `topics`, too.
    moving: OrderedMap<PartitionId, ()>,
}

impl Image {
    /// The state before the first entry, for a cluster with these voters.
    pub fn empty(cluster_id: &str, voters: impl IntoIterator<Item = Member>) -> Image {
        Image {
            version: 0,
            tier_entries: 0,
            cluster_id: cluster_id.into(),
            history: Arc::default(),
            controller: None,
            members: Arc::new(Members::initial(voters)),
            brokers: Arc::default(),
            topics: OrderedMap::default(),
            names: OrderedMap::default(),
            hidden: OrderedMap::default(),
            deletions: Arc::default(),
            epoch_floors: OrderedMap::default(),
            aliases: OrderedMap::default(),
            tiers: OrderedMap::default(),
            purged_tiers: OrderedMap::default(),
            store: None,
            broker_configs: Arc::default(),
            group_configs: OrderedMap::default(),
            defaults: Arc::default(),
            declared_settings: Arc::default(),
            authorizers: Arc::default(),
            is_assigned_by_hand: false,
            next_producer_id: 0,
            features: Arc::default(),
            access: Access::default(),
            partition_count: 0,
            leader_counts: Arc::default(),
            replica_counts: Arc::default(),
            counts_by_broker: Arc::default(),
            counts_by_shard: Arc::default(),
            directories: OrderedMap::default(),
            moving: OrderedMap::default(),
        }
    }

    /// The index of the last entry that this image includes.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// As [`Image::version`], but commits of tiers leave it as it is. They are frequent, and outdate few caches.
    pub fn version_without_tiers(&self) -> u64 {
        self.version.saturating_sub(self.tier_entries)
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The controller, as far as this node knows. This is the only part of the image that is not agreed on in the log.
    pub fn controller(&self) -> Option<BrokerId> {
        self.controller
    }

    #[must_use]
    pub fn with_controller(&self, controller: Option<BrokerId>) -> Image {
        Image { controller, ..self.clone() }
    }

    pub fn brokers(&self) -> &BTreeMap<BrokerId, Arc<Broker>> {
        &self.brokers
    }

    /// Brokers that may lead, be in sync, and get replicas, by id.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.values().map(|broker| &**broker).filter(|broker| broker.is_live())
    }

    pub fn lives(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| broker.is_live())
    }

    /// All topics that have replicas: the listed ones, and then the hidden ones.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.listed_topics().chain(self.hidden_topics())
    }

    /// The topics that exist for clients, by name.
    pub fn listed_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    pub fn topic_count(&self) -> usize {
        self.names.len()
    }

    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// Number of those partitions that each broker leads; brokers that lead none are omitted.
    pub fn leader_counts(&self) -> &BTreeMap<BrokerId, usize> {
        &self.leader_counts
    }

    /// Number of replicas of those partitions on each broker; brokers without any are omitted.
    pub(crate) fn replica_counts(&self) -> &BTreeMap<BrokerId, usize> {
        &self.replica_counts
    }

    /// Whether the directories of a listed or hidden topic have this prefix.
    pub(crate) fn has_directory(&self, prefix: &str) -> bool {
        self.directories.find(|(probe, _)| (**probe).cmp(prefix)).is_some()
    }

    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    pub fn listed_topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic(id).filter(|topic| !topic.is_hidden())
    }

    #[inline]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic_like(name).filter(|topic| *topic.name == *name)
    }

    /// The topic whose name equals `name` if '.' and '_' count as the same, as in metric names. There is at most one.
    pub(crate) fn topic_like(&self, name: &str) -> Option<&Arc<Topic>> {
        let (_, id) = self.names.find(|probe| compare_names(&probe.0, name))?;
        self.topics.get(id)
    }

    #[inline]
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.topic(id.topic_id)?.partition(id.partition)
    }

    /// The partitions with a reassignment in progress, by id.
    pub fn moving(&self) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
        self.moving.iter().filter_map(|(id, ())| {
            let topic = self.topic(id.topic_id)?;
            Some((&**topic, id.partition, topic.partition(id.partition)?))
        })
    }

    /// Dynamic configs of one broker; `None`: the defaults for all brokers.
    pub fn broker_configs(&self, broker: Option<BrokerId>) -> Option<&Arc<Configs>> {
        self.broker_configs.get(&broker)
    }

    /// The lowest producer id that was never allocated.
    pub(crate) fn next_producer_id(&self) -> ProducerId {
        ProducerId(self.next_producer_id)
    }

    /// The level of the metadata, which limits what changes and snapshots may contain: see [`level`].
    pub fn level(&self) -> u32 {
        let named = self.features.get(level::FEATURE).and_then(|level| u32::try_from(*level).ok());
        named.unwrap_or(old_levels::UNNAMED)
    }
}

impl Topic {
    pub fn is_hidden(&self) -> bool {
        self.deleted_at_ms.is_some()
    }

    #[inline]
    pub fn partition(&self, partition: i32) -> Option<&Partition> {
        self.partitions.get(&partition).map(|partition| &**partition)
    }

    /// The partition of an internal topic whose leader coordinates this group or transactional id.
    pub fn partition_for(&self, id: &str) -> PartitionId {
        PartitionId { topic_id: self.id, partition: model::coordinator::partition_for(id, self.partition_count()) }
    }

    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).expect("partition indexes are i32")
    }

    /// The partitions with their leader epochs replaced by `later`.
    fn with_later_epochs(&self, later: impl Fn(i32) -> i32, delta: &mut Delta) -> OrderedMap<i32, Arc<Partition>> {
        let renewed = self.partitions.iter().map(|(index, partition)| {
            let mut partition = Partition::clone(partition);
            partition.leader_epoch.0 = later(partition.leader_epoch.0);
            partition.partition_epoch.0 += 1;
            delta.partitions.insert(PartitionId { topic_id: self.id, partition: *index });
            (*index, Arc::new(partition))
        });
        renewed.collect()
    }
}

/// A topic name, compared as if '.' and '_' were the same.
#[derive(Clone, Debug)]
struct TopicName(Arc<str>);

impl PartialEq for TopicName {
    fn eq(&self, other: &TopicName) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for TopicName {}
impl PartialOrd for TopicName {
    fn partial_cmp(&self, other: &TopicName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for TopicName {
    fn cmp(&self, other: &TopicName) -> Ordering {
        compare_names(&self.0, &other.0)
    }
}

fn compare_names(a: &str, b: &str) -> Ordering {
    let unify = |byte: u8| if byte == b'.' { b'_' } else { byte };
    a.bytes().map(unify).cmp(b.bytes().map(unify))
}

#[cfg(test)]
mod tests;
