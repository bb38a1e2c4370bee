//! Chooses the brokers of new partitions: round robin, or as the client assigned them.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the replicas of a partition are on different brokers, and in different racks as far as possible; the
//! leaders and followers of a topic are spread evenly, starting with the broker that leads the fewest partitions. Only
//! live brokers become leaders. Draining brokers get nothing. With a `replica.placement`, this holds within each site.
//! *Why* brokers that are not live also get replicas, if there are too few live ones: topics can be created while a
//! broker restarts.
//! *Why* the topics of users and of coordinators are counted apart: the balancer does so, and would move a new leader.
//! *Why* the topic's id breaks ties: this code stays free of randomness, and small topics are still spread.

use std::ops::Range;

use model::{BrokerId, TopicId, level};

use super::names::COORDINATED;
use crate::change::PartitionRecord;
use crate::image::{Image, PLACEMENT, Placement, site_of};

/// The brokers and the number of partitions that each leads, including those that this request has already placed.
pub(super) struct Placer {
    /// Live brokers come first.
    brokers: Vec<Candidate>,
    live: usize,
    is_any_draining: bool,
    stride: u32,
}

#[derive(Clone)]
struct Candidate {
    id: BrokerId,
    rack: Option<String>,
    leads: usize,
}

impl Placer {
    /// Places the topics of users.
    pub(super) fn new(image: &Image) -> Placer {
        let all = |broker| image.leader_counts().get(&broker).copied().unwrap_or(0);
        Placer::counting(image, |broker| all(broker) - coordinators_on(image, broker))
    }

    /// Places the topics of coordinators.
    pub(super) fn for_coordinators(image: &Image) -> Placer {
        Placer::counting(image, |broker| coordinators_on(image, broker))
    }

    fn counting(image: &Image, leads: impl Fn(BrokerId) -> usize) -> Placer {
        let candidate = |broker: &crate::image::Broker| Candidate {
            id: broker.id,
            rack: broker.rack.clone(),
            leads: leads(broker.id),
        };
        let staying = image.brokers().values().filter(|broker| !image.is_draining(broker.id));
        let (live, others): (Vec<_>, Vec<_>) = staying.partition(|broker| broker.is_live());
        let brokers = live.iter().chain(&others).map(|broker| candidate(broker)).collect();
        let is_any_draining = image.brokers().len() > live.len() + others.len();
        Placer { brokers, live: live.len(), is_any_draining, stride: stride(image, live.len()) }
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
        let (replicas, registered) = (usize::try_from(replication_factor).unwrap_or(0), self.brokers.len());
        if self.live == 0 {
            return Err("All brokers are currently fenced.".to_owned());
        }
        if replicas == 0 || replicas > registered {
            let which = if self.is_any_draining { " and not draining" } else { "" };
            return Err(format!(
                "The target replication factor of {replication_factor} cannot be reached because only {registered} broker(s) are registered{which}."
            ));
        }
        let start = self.start(topic_id);
        let placed = (0..usize::try_from(count).unwrap_or(0)).map(|nth| {
            let brokers = self.replicas(start + nth, replicas);
            self.brokers[brokers[0]].leads += 1;
            let ids = |slots: &[usize]| slots.iter().map(|slot| self.brokers[*slot].id.0).collect::<Vec<i32>>();
            let partition = first.saturating_add(i32::try_from(nth).unwrap_or(i32::MAX));
            fresh(partition, ids(&brokers), ids(&brokers[..replicas.min(self.live)]), self.stride)
        });
        Ok(placed.collect())
    }

    /// As [`Placer::place`], in the sites of `placement`.
    ///
    /// # Errors
    /// A site has too few brokers, or no synchronous replica would be live.
    pub(super) fn place_in_sites(
        &mut self,
        image: &Image,
        (topic_id, placement): (TopicId, &Placement),
        partitions: Range<i32>,
    ) -> Result<Vec<PartitionRecord>, String> {
        placement.check(image, |broker| !image.is_draining(broker))?;
        let sites: Vec<Placer> = placement.sites().iter().map(|it| self.of_site(&it.site)).collect();
        let starts: Vec<usize> = sites.iter().map(|site| site.start(topic_id)).collect();
        let placed = partitions.enumerate().map(|(nth, partition)| {
            let each = sites.iter().zip(&starts).zip(placement.sites());
            let chosen = each.flat_map(|((site, start), wanted)| {
                site.replicas(start + nth, wanted.count).into_iter().map(|slot| site.brokers[slot].id)
            });
            let record = with_roles(image, partition, &chosen.collect::<Vec<_>>(), Some(placement));
            let record = record
                .ok_or_else(|| format!("{PLACEMENT}={placement} cannot be met: no broker that could lead is live"))?;
            self.brokers.iter_mut().filter(|it| it.id.0 == record.leader).for_each(|leader| leader.leads += 1);
            Ok(PartitionRecord { stride: stride(image, sites[0].live), ..record })
        });
        placed.collect()
    }

    /// The brokers of one site. If none of them is live, they all take turns.
    fn of_site(&self, site: &str) -> Placer {
        let is_there = |it: &&Candidate| it.rack.as_deref().map(site_of) == Some(site);
        let brokers: Vec<Candidate> = self.brokers.iter().filter(is_there).cloned().collect();
        let live = self.brokers[..self.live].iter().filter(is_there).count();
        Placer { live: if live == 0 { brokers.len() } else { live }, brokers, stride: 0, ..*self }
    }

    fn start(&self, topic_id: TopicId) -> usize {
        let (high, low) = topic_id.0.as_u64_pair();
        let live = self.live;
        let dice = usize::try_from((high ^ low) % live as u64).unwrap_or(0);
        (dice..dice + live).min_by_key(|slot| self.brokers[slot % live].leads).unwrap_or(dice)
    }

    /// Chooses the brokers of partition `index`, the leader first. Leaders rotate over the live brokers. Followers
    /// rotate too, and shift by one more with each full round of leaders, so that all other brokers share the load of a
    /// leader that fails. Live brokers are chosen before all others; within each of these two groups, brokers in a rack
    /// that the partition does not use yet are preferred.
    fn replicas(&self, index: usize, count: usize) -> Vec<usize> {
        let (live, away) = (self.live, self.brokers.len() - self.live);
        let leader = index % live;
        let others = (0..live - 1).map(|nth| (leader + 1 + (index / live + nth) % (live - 1)) % live);
        let last = (0..away).map(|nth| live + (index + nth) % away);
        let mut chosen = vec![leader];
        for mut slots in [others.collect::<Vec<_>>(), last.collect()] {
            while chosen.len() < count && !slots.is_empty() {
                let rack = |slot: &usize| self.brokers[*slot].rack.as_ref();
                let in_other_rack =
                    |slot: &usize| rack(slot).is_some() && chosen.iter().all(|taken| rack(taken) != rack(slot));
                let next = slots.iter().position(in_other_rack).unwrap_or(0);
                chosen.push(slots.remove(next));
            }
        }
        chosen
    }
}

/// How many partitions of the coordinators' topics a broker leads.
fn coordinators_on(image: &Image, broker: BrokerId) -> usize {
    let topics = COORDINATED.iter().filter_map(|name| image.topic_by_name(name));
    topics.flat_map(|topic| topic.partitions.values()).filter(|partition| partition.leader == Some(broker)).count()
}

/// The stride of partitions that `leaders` brokers lead in turn, if the metadata can hold strides.
pub(super) fn stride(image: &Image, leaders: usize) -> u32 {
    if image.level() >= level::STRIDES { u32::try_from(leaders).unwrap_or(0) } else { 0 }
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
    let stride = stride(image, image.live_brokers().count());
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
