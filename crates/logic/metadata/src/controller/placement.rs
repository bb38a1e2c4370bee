//! Chooses the brokers of new partitions: round robin, or as the client assigned them. `spread` chooses their shards.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the replicas of a partition are on different brokers, and in different sites and racks as far as possible; the
//! leaders and followers of a topic are spread evenly, and what is left over goes to the brokers that have the fewest.
//! Only live brokers become leaders. Draining brokers get nothing. With a `replica.placement`, this holds within each site.
//! Without one, replicas go only to the homes ([`Domains::homes`]), unless those have too few brokers or no live one.
//! *Why* brokers that are not live also get replicas, if there are too few live ones: topics can be created while a
//! broker restarts.
//! *Why* the topics of users and of coordinators are counted apart: the balancer does so, and would move a new leader.
//!
//! The balancer may still move new partitions if a broker was down at the time, if the cluster is uneven (as after a
//! deletion), or if the broker that must lead next already has the most replicas.

mod ring;
mod spread;

use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

use model::{BrokerId, TopicId};

use super::names::COORDINATED;
use crate::change::PartitionRecord;
use crate::image::{
    Broker, Domains, Image, PLACEMENT, PartitionCountsByBroker, PartitionCountsByShard, Placement, Topic,
};
use ring::Ring;
pub(super) use spread::AllowedChanges;
use spread::ShardSpreader;

pub(super) struct Placer {
    image: Image,
    domains: Domains,
    /// Found only when they are needed, because that may take a visit of every partition.
    homes: OnceCell<Vec<bool>>,
    /// Includes the partitions that this request has already placed.
    counts: PartitionCountsByBroker,
    pub(super) shard_spreader: ShardSpreader,
}

impl Placer {
    /// Places the topics of users.
    pub(super) fn new(image: &Image) -> Placer {
        let shard_spreader = ShardSpreader::new(image.counts_by_shard().clone().with_topics(coordinated(image), -1));
        let counts = image.counts_by_broker().clone().with_topics(coordinated(image), -1);
        Placer { image: image.clone(), domains: Domains::of(image), homes: OnceCell::new(), counts, shard_spreader }
    }

    /// Places the topics of coordinators.
    pub(super) fn for_coordinators(image: &Image) -> Placer {
        let by_shard = PartitionCountsByShard::new(image.brokers().values()).with_topics(coordinated(image), 1);
        let shard_spreader = ShardSpreader::new(by_shard);
        let counts = PartitionCountsByBroker::default().with_topics(coordinated(image), 1);
        Placer { image: image.clone(), domains: Domains::of(image), homes: OnceCell::new(), counts, shard_spreader }
    }

    /// Places `count` partitions, from index `first` on, with `replication_factor` replicas each.
    ///
    /// # Errors
    /// There are too few brokers, or none is live. The error message matches Kafka's.
    pub(super) fn place(
        &mut self,
        topic_id: TopicId,
        first: i32,
        count: i32,
        replication_factor: i16,
    ) -> Result<Vec<PartitionRecord>, String> {
        let (replicas, registered) = (usize::try_from(replication_factor).unwrap_or(0), self.staying().count());
        if !self.staying().any(Broker::is_live) {
            return Err("All brokers are currently fenced.".to_owned());
        }
        if replicas == 0 || replicas > registered {
            let which = if registered < self.image.brokers().len() { " and not draining" } else { "" };
            return Err(format!(
                "The target replication factor of {replication_factor} cannot be reached because only {registered} broker(s) are registered{which}."
            ));
        }
        let homes = self.homes.get_or_init(|| self.domains.homes(&self.image));
        let is_at_home = |broker: &&Broker| homes[self.domains.location(broker.id).site];
        let at_home = || self.staying().filter(is_at_home);
        let homes_suffice = at_home().count() >= replicas && at_home().any(Broker::is_live);
        let ring = self.ring(topic_id, self.staying().filter(|broker| !homes_suffice || is_at_home(broker)));
        let (chosen, live) = (ring.choose(usize::try_from(count).unwrap_or(0), replicas), ring.turns());
        let placed = (first..=i32::MAX).zip(chosen).map(|(partition, brokers)| {
            self.counts.count(&brokers, 1);
            let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
            fresh(partition, ids(&brokers), ids(&brokers[..replicas.min(live)]), stride(live))
        });
        Ok(placed.collect())
    }

    /// As [`Placer::place`], in the sites of `placement`.
    ///
    /// # Errors
    /// A site has too few brokers, or no synchronous replica would be live.
    pub(super) fn place_in_sites(
        &mut self,
        (topic_id, placement): (TopicId, &Placement),
        partitions: Range<i32>,
    ) -> Result<Vec<PartitionRecord>, String> {
        let image = &self.image;
        placement.check(image, |broker| !image.is_draining(broker))?;
        let (mut chosen, mut leaders) = (vec![Vec::new(); partitions.len()], None);
        for wanted in placement.sites() {
            let ring = self.ring(topic_id, self.staying().filter(|broker| broker.site() == Some(&wanted.site)));
            leaders.get_or_insert(ring.turns());
            chosen.iter_mut().zip(ring.choose(partitions.len(), wanted.count)).for_each(|(all, more)| all.extend(more));
        }
        let placed = partitions.zip(chosen).map(|(partition, brokers)| {
            let record = with_roles(image, partition, &brokers, Some(placement))
                .ok_or_else(|| format!("{PLACEMENT}={placement} cannot be met: no broker that could lead is live"))?;
            self.counts.count(&brokers, 1);
            Ok(PartitionRecord { stride: stride(leaders.unwrap_or(0)), ..record })
        });
        placed.collect()
    }

    fn staying(&self) -> impl Iterator<Item = &Broker> {
        self.image.brokers().values().map(Arc::as_ref).filter(|broker| !self.image.is_draining(broker.id))
    }

    fn ring<'a>(&'a self, topic_id: TopicId, brokers: impl Iterator<Item = &'a Broker>) -> Ring<'a> {
        let of_topic = PartitionCountsByBroker::default().with_topics(self.image.topic(topic_id), 1);
        Ring::new(brokers, &self.domains, &self.counts, topic_id, &of_topic)
    }
}

fn coordinated(image: &Image) -> impl Iterator<Item = &Arc<Topic>> {
    COORDINATED.iter().filter_map(|name| image.topic_by_name(name))
}

/// The stride of partitions that `leaders` brokers lead in turn.
pub(super) fn stride(leaders: usize) -> u32 {
    u32::try_from(leaders).unwrap_or(0)
}

fn fresh(partition: i32, replicas: Vec<i32>, isr: Vec<i32>, stride: u32) -> PartitionRecord {
    let leader = isr[0];
    PartitionRecord { partition, replicas, isr, leader, stride, ..PartitionRecord::default() }
}

/// A new partition on `brokers`. The synchronous replicas on live brokers form the ISR; `None`: there is none.
fn with_roles(
    image: &Image,
    partition: i32,
    brokers: &[BrokerId],
    placement: Option<&Placement>,
) -> Option<PartitionRecord> {
    let asynchronous = placement.map(|placement| placement.asynchronous(image, brokers)).unwrap_or_default();
    let isr: Vec<i32> =
        brokers.iter().filter(|id| image.lives(**id) && !asynchronous.contains(id)).map(|id| id.0).collect();
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    let stride = stride(image.live_brokers().count());
    (!isr.is_empty())
        .then(|| PartitionRecord { asynchronous: ids(&asynchronous), ..fresh(partition, ids(brokers), isr, stride) })
}

/// Builds a partition with the replicas that the client assigned.
///
/// # Errors
/// The assignment is invalid. The error message matches Kafka's.
pub(super) fn assigned(
    image: &Image,
    partition: i32,
    brokers: &[BrokerId],
    replication_factor: Option<usize>,
    placement: Option<&Placement>,
) -> Result<PartitionRecord, String> {
    check_brokers(image, brokers, &[], placement)?;
    if let Some(expected) = replication_factor.filter(|expected| *expected != brokers.len() && placement.is_none()) {
        return Err(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {expected} replica(s).",
            brokers.len()
        ));
    }
    with_roles(image, partition, brokers, placement).ok_or_else(|| {
        format!(
            "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
             controlled shutdown."
        )
    })
}

/// Checks the replicas that a client has assigned to a partition, which has replicas on `present`. The error message
/// matches Kafka's.
pub(super) fn check_brokers(
    image: &Image,
    brokers: &[BrokerId],
    present: &[BrokerId],
    placement: Option<&Placement>,
) -> Result<(), String> {
    if brokers.is_empty() {
        return Err("The manual partition assignment includes an empty replica list.".to_owned());
    }
    for (slot, broker) in brokers.iter().enumerate() {
        let id = broker.0;
        if !image.brokers().contains_key(broker) {
            return Err(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        }
        if image.is_draining(*broker) && !present.contains(broker) {
            return Err(format!("The manual partition assignment includes broker {id}, which is being drained."));
        }
        if brokers[..slot].contains(broker) {
            return Err(format!("The manual partition assignment includes the broker {id} more than once."));
        }
    }
    match placement.filter(|placement| !placement.is_met_by(image, brokers)) {
        None => Ok(()),
        Some(placement) => Err(format!(
            "The replicas {} do not meet {PLACEMENT}={placement}: each site must have its number of them, and the \
             first site the first one. Change the topic's {PLACEMENT}, or set it to an empty text.",
            BrokerId::list(brokers)
        )),
    }
}
