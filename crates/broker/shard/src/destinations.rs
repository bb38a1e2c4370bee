//! Remembers what produce requests need to know about their topics.
//!
//! *Invariants*: everything is forgotten when the metadata or a topic's settings change. Only topics that exist are
//! remembered, with two bytes for each partition.
//! *Why*: all cores share the metadata. A request would search it several times for each batch, and would write to counts
//! of references that all cores write to.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use config::topic::TopicConfig;
use metadata::image::{ShardMap, Topic};
use model::{PartitionId, ShardId, TopicId};
use records::batch::ProducedLimits;
use records::compression::Codec;

use crate::Map;
use crate::context::Context;

/// How a request names a topic.
#[derive(Clone, Copy)]
pub enum TopicKey<'a> {
    Name(&'a [u8]),
    PublicId(TopicId),
}

#[derive(Default)]
pub(crate) struct Destinations {
    by_name: Map<Box<[u8]>, Rc<Destination>>,
    by_public_id: Map<TopicId, Rc<Destination>>,
}

/// A topic, as of the time when a request named it.
pub struct Destination {
    pub topic: Arc<Topic>,
    config: Option<Rc<TopicConfig>>,
    map: ShardMap,
    /// The shard of each partition, or [`UNKNOWN`].
    shards: Box<[Cell<u16>]>,
}

const UNKNOWN: u16 = u16::MAX;

impl Context {
    /// `None`: the shard's metadata has no such topic.
    pub fn destination(&self, key: TopicKey<'_>) -> Option<Rc<Destination>> {
        let known = &mut *self.view.destinations.borrow_mut();
        let found = match key {
            TopicKey::Name(name) => known.by_name.get(name),
            TopicKey::PublicId(id) => known.by_public_id.get(&id),
        };
        found.cloned().or_else(|| self.look_up(key, known))
    }

    #[cold]
    fn look_up(&self, key: TopicKey<'_>, known: &mut Destinations) -> Option<Rc<Destination>> {
        let image = self.view.borrow_image();
        let topic = match key {
            TopicKey::Name(name) => image.topic_by_name(str::from_utf8(name).ok()?)?,
            TopicKey::PublicId(id) => image.topic_by_public_id(id)?,
        };
        let destination = Rc::new(Destination {
            topic: topic.clone(),
            config: self.view.topic_config(topic.id),
            map: self.map,
            shards: vec![Cell::new(UNKNOWN); topic.partitions.len()].into(),
        });
        match key {
            TopicKey::Name(name) => known.by_name.insert(name.into(), destination.clone()),
            TopicKey::PublicId(id) => known.by_public_id.insert(id, destination.clone()),
        };
        Some(destination)
    }
}

impl Destination {
    /// `None`: the topic has no such partition.
    #[inline]
    pub fn locate(&self, partition: i32) -> Option<(PartitionId, ShardId)> {
        let (id, shard) = (PartitionId { topic_id: self.topic.id, partition }, self.shards.get(partition as usize)?);
        if shard.get() == UNKNOWN {
            shard.set(self.map.shard_of(id, Some(self.topic.partition(partition)?)).0 as u16);
        }
        Some((id, ShardId(shard.get().into())))
    }

    /// Returns the limits for a batch that a producer sends at one of `walls_ms`, and the codec with which the broker stores
    /// it. Without a codec, the broker keeps the producer's. Returns `None` if the topic was deleted.
    #[inline]
    pub fn batch_limits(&self, walls_ms: [i64; 2], is_transactional: bool) -> Option<(ProducedLimits, Option<Codec>)> {
        let config = self.config.as_ref()?;
        let limits = ProducedLimits {
            batch_bytes_max: config.max_message_bytes,
            timestamp_min: walls_ms[0].min(walls_ms[1]).saturating_sub(config.message_timestamp_before_max_ms),
            timestamp_max: walls_ms[0].max(walls_ms[1]).saturating_add(config.message_timestamp_after_max_ms),
            needs_keys: config.compaction.is_some(),
            is_log_append_time: config.is_log_append_time,
            is_transactional,
        };
        Some((limits, config.compression_type))
    }
}
