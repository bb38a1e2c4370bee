//! Encoding of images: one prost message, compressed with zstd.
//!
//! *Which core*: any; encoding is slow, so it runs outside the executors.
//! *Invariants*: decoding an encoded image gives an equal image, except for the controller, which is not part of the
//! agreed state; decoding makes the same checks as applying the changes one by one, and uses at most
//! [`IMAGE_BYTES_MAX`] of memory for the decompressed bytes.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use model::{BrokerEpoch, BrokerId, Id};
use prost::Message;

use super::{Broker, Configs, Delta, History, Image, KnownStore, Member, PurgedTier, Tier, Topic, apply};
use crate::change::{
    self, ChangeAccess, ConfigChange, ConfigOwner, ConfigRecord, DeclareDefaults, DeclareSettings, RegisterBroker,
    TopicRecord,
};
use crate::limits::{MANIFEST_NAME_BYTES_MAX, TIERS_MAX};

/// The version of the format that this build writes, and the newest that it reads.
const IMAGE_FORMAT: u32 = 1;
/// Maximum size of a decompressed image, in bytes: enough for some ten million partitions.
pub(crate) const IMAGE_BYTES_MAX: usize = 1 << 30;
/// A tier's 31 numbers take at most 11 bytes each; its key and the headers take the rest.
const TIER_BYTES_MAX: usize = 390 + MANIFEST_NAME_BYTES_MAX;
const _: () = assert!(TIERS_MAX * TIER_BYTES_MAX < IMAGE_BYTES_MAX / 2);
const ZSTD_LEVEL: i32 = 3;

#[derive(Clone, PartialEq, prost::Message)]
struct ImageRecord {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(uint64, tag = "2")]
    version: u64,
    #[prost(string, tag = "3")]
    cluster_id: String,
    #[prost(message, optional, tag = "55")]
    history: Option<History>,
    #[prost(message, repeated, tag = "4")]
    voters: Vec<MemberRecord>,
    #[prost(message, repeated, tag = "5")]
    brokers: Vec<BrokerRecord>,
    #[prost(message, repeated, tag = "6")]
    topics: Vec<TopicRecord>,
    #[prost(message, repeated, tag = "7")]
    broker_configs: Vec<ConfigChange>,
    #[prost(bool, tag = "14")]
    is_assigned_by_hand: bool,
    #[prost(int64, tag = "8")]
    next_producer_id: i64,
    #[prost(btree_map = "string, uint32", tag = "9")]
    features: BTreeMap<String, u32>,
    #[prost(message, repeated, tag = "10")]
    defaults: Vec<DeclareDefaults>,
    #[prost(message, repeated, tag = "11")]
    learners: Vec<MemberRecord>,
    #[prost(int32, repeated, tag = "12")]
    seats: Vec<i32>,
    #[prost(message, optional, tag = "60")]
    voter_goal: Option<change::VoterGoal>,
    #[prost(bool, tag = "61")]
    are_voters_chosen: bool,
    #[prost(message, optional, tag = "15")]
    access: Option<ChangeAccess>,
    #[prost(message, repeated, tag = "16")]
    group_configs: Vec<ConfigChange>,
    #[prost(message, repeated, tag = "50")]
    hidden_topics: Vec<HiddenRecord>,
    #[prost(message, repeated, tag = "52")]
    declared_settings: Vec<DeclareSettings>,
    #[prost(message, repeated, tag = "70")]
    deletions: Vec<Id>,
    #[prost(message, repeated, tag = "80")]
    purged_tiers: Vec<PurgedRecord>,
    #[prost(uint64, tag = "81")]
    tier_entries: u64,
    #[prost(message, optional, tag = "82")]
    store: Option<KnownStore>,
    #[prost(btree_map = "int32, int32", tag = "90")]
    epoch_floors: BTreeMap<i32, i32>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct PurgedRecord {
    #[prost(message, required, tag = "1")]
    topic_id: Id,
    #[prost(message, required, tag = "2")]
    folder: Id,
    #[prost(int32, tag = "3")]
    partitions: i32,
    #[prost(int64, tag = "4")]
    at_ms: i64,
    #[prost(bool, tag = "5")]
    deletes_inherited: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HiddenRecord {
    #[prost(message, required, tag = "1")]
    topic: TopicRecord,
    #[prost(int64, tag = "2")]
    deleted_at_ms: i64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct MemberRecord {
    #[prost(uint64, tag = "1")]
    raft_id: u64,
    #[prost(int32, tag = "2")]
    node_id: i32,
    #[prost(message, optional, tag = "3")]
    directory_id: Option<Id>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BrokerRecord {
    #[prost(message, required, tag = "1")]
    registration: RegisterBroker,
    #[prost(int64, tag = "2")]
    epoch: i64,
    #[prost(uint64, optional, tag = "3")]
    leaving: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// The bytes cannot be decompressed, or are too large when decompressed.
    #[error("snapshot does not decompress: {0}")]
    Compression(String),
    /// The bytes are not a protobuf message of this type.
    #[error("malformed snapshot: {0}")]
    Malformed(String),
    /// A newer build wrote the image.
    #[error("snapshot of format {0}, newer than this build's {IMAGE_FORMAT}")]
    Unknown(u32),
    /// The image can be decoded, but contradicts itself.
    #[error("invalid snapshot: {0}")]
    Invalid(String),
}

impl Image {
    /// Encodes the image. This is slow for a large image, so run it outside the executor.
    pub fn to_bytes(&self) -> Vec<u8> {
        let plain = self.record().encode_to_vec();
        zstd::bulk::compress(&plain, ZSTD_LEVEL).expect("compression into memory fails only for want of memory")
    }

    /// Decodes what [`Image::to_bytes`] returned.
    ///
    /// # Errors
    /// The bytes are malformed or invalid, or a newer build wrote them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Image, ImageError> {
        let compression = |error: std::io::Error| ImageError::Compression(error.to_string());
        let mut plain = Vec::new();
        let decoder = zstd::stream::read::Decoder::with_buffer(bytes).map_err(compression)?;
        decoder.take(IMAGE_BYTES_MAX as u64 + 1).read_to_end(&mut plain).map_err(compression)?;
        if plain.len() > IMAGE_BYTES_MAX {
            return Err(ImageError::Compression(format!("more than {IMAGE_BYTES_MAX} bytes")));
        }
        let record = ImageRecord::decode(&*plain).map_err(|error| ImageError::Malformed(error.to_string()))?;
        if record.format != IMAGE_FORMAT {
            return Err(ImageError::Unknown(record.format));
        }
        record.image().map_err(ImageError::Invalid)
    }

    fn record(&self) -> ImageRecord {
        ImageRecord {
            format: IMAGE_FORMAT,
            version: self.version,
            tier_entries: self.tier_entries,
            store: self.store().cloned(),
            cluster_id: self.cluster_id.to_string(),
            history: (*self.history != History::default()).then(|| History::clone(&self.history)),
            voters: self.voters().values().map(MemberRecord::of).collect(),
            learners: self.learners().values().map(MemberRecord::of).collect(),
            seats: self.members.seats.iter().map(|node| node.0).collect(),
            voter_goal: self.members.goal.clone(),
            are_voters_chosen: self.members.are_chosen,
            brokers: self.brokers.values().map(|broker| BrokerRecord::of(broker)).collect(),
            topics: self
                .topics
                .values()
                .filter(|topic| !topic.is_hidden())
                .map(|topic| topic_record(self, topic))
                .collect(),
            hidden_topics: self
                .hidden_topics()
                .filter_map(|topic| {
                    Some(HiddenRecord { deleted_at_ms: topic.deleted_at_ms?, topic: topic_record(self, topic) })
                })
                .collect(),
            declared_settings: self
                .declared_settings
                .iter()
                .map(|(broker, settings)| DeclareSettings { broker: broker.0, settings: settings.clone() })
                .collect(),
            purged_tiers: self.purged_tiers().map(PurgedRecord::of).collect(),
            epoch_floors: self.epoch_floors.iter().map(|(slot, floor)| (*slot, *floor)).collect(),
            deletions: self.deletions.iter().map(|id| (*id).into()).collect(),
            broker_configs: self
                .broker_configs
                .iter()
                .map(|(owner, configs)| config_record(owner.map_or(ConfigOwner::AllBrokers(true), Into::into), configs))
                .collect(),
            group_configs: self
                .configured_groups()
                .map(|(id, configs)| config_record(ConfigOwner::Group(id.to_owned()), configs))
                .collect(),
            defaults: self.defaults.iter().map(|(broker, defaults)| DeclareDefaults::of(*broker, *defaults)).collect(),
            is_assigned_by_hand: self.is_assigned_by_hand,
            access: self.access_record(),
            next_producer_id: self.next_producer_id,
            features: self
                .features
                .iter()
                .map(|(name, level)| (name.clone(), u32::from(level.unsigned_abs())))
                .collect(),
        }
    }
}

impl ImageRecord {
    fn image(self) -> Result<Image, String> {
        let invalid = |error: change::ChangeError| error.to_string();
        let voters = self.voters.iter().map(|voter| voter.member()).collect::<Result<Vec<_>, _>>()?;
        let mut image = Image::empty(&self.cluster_id, voters);
        let members = Arc::make_mut(&mut image.members);
        for learner in &self.learners {
            members.learners.insert(learner.raft_id, learner.member()?);
        }
        members.seats = self.seats.iter().copied().map(BrokerId).collect();
        members.goal.clone_from(&self.voter_goal);
        members.are_chosen = self.are_voters_chosen;
        image.is_assigned_by_hand = self.is_assigned_by_hand;
        let hidden = self.hidden_topics.iter().map(|hidden| (&hidden.topic, Some(hidden.deleted_at_ms)));
        for (topic, deleted_at_ms) in self.topics.iter().map(|topic| (topic, None)).chain(hidden) {
            change::check_topic(topic).map_err(invalid)?;
            image.put_topic(Topic { deleted_at_ms, ..Topic::from(topic) })?;
            image.put_tiers(topic, &mut Delta::default())?;
        }
        image.purged_tiers = self.purged_tiers.iter().map(|it| (it.topic_id.into(), it.purged())).collect();
        self.declared_settings.iter().for_each(|declare| image.declare_settings(declare));
        image.epoch_floors = self.epoch_floors.into_iter().collect();
        image.deletions = Arc::new(self.deletions.iter().map(|id| (*id).into()).collect());
        let brokers = Arc::make_mut(&mut image.brokers);
        for record in &self.brokers {
            change::check_broker(&record.registration).map_err(invalid)?;
            let broker = apply::broker(&record.registration, BrokerEpoch(record.epoch))?;
            let broker = Broker { leaving: record.leaving, ..broker };
            brokers.insert(broker.id, Arc::new(broker));
        }
        image.recount_if_shards_changed();
        let owners = Arc::make_mut(&mut image.broker_configs);
        for record in self.broker_configs {
            let value = |config: ConfigRecord| config.value.map(|value| (config.name, value));
            let configs = record.configs.into_iter().filter_map(value).collect();
            owners.insert(broker_owner(record.owner)?, Arc::new(configs));
        }
        for record in &self.group_configs {
            let Some(ConfigOwner::Group(id)) = &record.owner else {
                return Err("group configs of no group".to_owned());
            };
            image.set_group_configs(id, record);
        }
        let features = Arc::make_mut(&mut image.features);
        for (name, level) in self.features {
            let level = crate::change::feature_level(&name, level)?;
            features.insert(name, level);
        }
        self.defaults.iter().try_for_each(|declare| image.declare_defaults(declare))?;
        self.access.iter().try_for_each(|access| image.access.change(access))?;
        image.version = self.version;
        image.store = self.store.clone().map(Arc::new);
        image.tier_entries = self.tier_entries.min(self.version);
        image.history = Arc::new(self.history.unwrap_or_default());
        image.next_producer_id = self.next_producer_id;
        if image.next_producer_id < 0 { Err(format!("next producer id {}", image.next_producer_id)) } else { Ok(image) }
    }
}

fn broker_owner(owner: Option<ConfigOwner>) -> Result<Option<BrokerId>, String> {
    match owner {
        Some(ConfigOwner::Broker(broker)) => Ok(Some(BrokerId(broker))),
        Some(ConfigOwner::AllBrokers(true)) => Ok(None),
        Some(ConfigOwner::Topic(_) | ConfigOwner::Group(_) | ConfigOwner::AllBrokers(false)) | None => {
            Err("broker configs of no broker".to_owned())
        }
    }
}

fn config_record(owner: ConfigOwner, configs: &Configs) -> ConfigChange {
    let record = |(name, value): (&String, &String)| ConfigRecord { name: name.clone(), value: Some(value.clone()) };
    ConfigChange { owner: Some(owner), configs: configs.iter().map(record).collect() }
}

fn topic_record(image: &Image, topic: &Topic) -> TopicRecord {
    TopicRecord {
        id: topic.id.into(),
        name: topic.name.to_string(),
        partitions: topic.partitions.records(),
        configs: Configs::clone(&topic.configs),
        directory: (topic.directory != topic.name).then(|| topic.directory.to_string()),
        restored_from: topic.restored_from.map(Into::into),
        listing: topic.listing.recorded(),
        is_pinned: topic.is_pinned,
        tiers: image.tiers_of(topic.id).map(|(id, tier)| (id.partition, Tier::clone(tier))).collect(),
    }
}

impl PurgedRecord {
    fn of(purged: &PurgedTier) -> PurgedRecord {
        let PurgedTier { topic_id, folder, partitions, at_ms, deletes_inherited } = *purged;
        PurgedRecord { topic_id: topic_id.into(), folder: folder.into(), partitions, at_ms, deletes_inherited }
    }

    fn purged(self) -> PurgedTier {
        let PurgedRecord { topic_id, folder, partitions, at_ms, deletes_inherited } = self;
        PurgedTier { topic_id: topic_id.into(), folder: folder.into(), partitions, at_ms, deletes_inherited }
    }
}

impl MemberRecord {
    fn of(member: &Member) -> MemberRecord {
        let directory_id = member.directory_id.map(Id::from);
        MemberRecord { raft_id: member.raft_id, node_id: member.node_id.0, directory_id }
    }

    fn member(self) -> Result<Member, String> {
        if self.raft_id == 0 || self.node_id < 0 {
            return Err(format!("member {} on node {}", self.raft_id, self.node_id));
        }
        let directory_id = self.directory_id.map(Into::into);
        Ok(Member { raft_id: self.raft_id, node_id: BrokerId(self.node_id), directory_id })
    }
}

impl BrokerRecord {
    fn of(broker: &Broker) -> BrokerRecord {
        BrokerRecord { registration: RegisterBroker::of(broker), epoch: broker.epoch.0, leaving: broker.leaving }
    }
}
