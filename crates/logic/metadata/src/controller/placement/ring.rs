//! Deals the new partitions of one topic to the brokers of a cluster or of a site.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the leaders repeat in one fixed order, because the shards' strides count on that.
//! *Why* the topic's id breaks ties: this code stays free of randomness, and small topics are still spread.
//! *Why* the totals decide only about what is left over: an empty broker would otherwise get a whole topic.

use std::cmp::Reverse;

use model::{BrokerId, TopicId};

use crate::image::{Broker, Crowding, Domains, Location, PartitionCountsByBroker};

pub(super) struct Ring<'a> {
    /// Those that take turns come first.
    brokers: Vec<&'a Broker>,
    locations: Vec<Location>,
    turns: usize,
    start: usize,
    cluster_counts: &'a PartitionCountsByBroker,
}

impl<'a> Ring<'a> {
    /// There must be a broker. `of_topic` counts the partitions that the topic has already.
    pub(super) fn new(
        brokers: impl Iterator<Item = &'a Broker>,
        domains: &Domains,
        cluster_counts: &'a PartitionCountsByBroker,
        topic_id: TopicId,
        of_topic: &PartitionCountsByBroker,
    ) -> Ring<'a> {
        let (live, away): (Vec<_>, Vec<_>) = brokers.partition(|broker| broker.is_live());
        let turns = if live.is_empty() { away.len() } else { live.len() };
        let (mut brokers, (high, low)) = ([live, away].concat(), topic_id.0.as_u64_pair());
        let leaders = &mut brokers[..turns];
        let start = usize::try_from((high ^ low) % turns as u64).unwrap_or(0);
        leaders.rotate_left(start);
        leaders.sort_by_cached_key(|it| {
            (of_topic.of(it.id).leaders, cluster_counts.of(it.id).leaders, cluster_counts.of(it.id).replicas)
        });
        leaders.rotate_right(start);
        let locations = brokers.iter().map(|broker| domains.location(broker.id)).collect();
        Ring { brokers, locations, turns, start, cluster_counts }
    }

    /// How many brokers take turns: the live ones, or all if none is live.
    pub(super) fn turns(&self) -> usize {
        self.turns
    }

    /// The brokers of each partition, the leader first.
    pub(super) fn choose(&self, partitions: usize, replicas: usize) -> Vec<Vec<BrokerId>> {
        let mut chosen = Vec::from_iter((0..partitions).map(|nth| self.replicas(self.start + nth, replicas)));
        self.even_out(&mut chosen);
        chosen.iter().map(|slots| slots.iter().map(|slot| self.brokers[*slot].id).collect()).collect()
    }

    /// Moves followers as the balancer would, while that still copies nothing. Each move goes to a strictly lower rank,
    /// so the loop ends.
    fn even_out(&self, chosen: &mut [Vec<usize>]) {
        let mut totals = Vec::from_iter(self.brokers.iter().map(|broker| self.cluster_counts.of(broker.id)));
        let mut added = vec![0_usize; totals.len()];
        chosen.iter().for_each(|slots| totals[slots[0]].leaders += 1);
        chosen.iter().flatten().for_each(|slot| added[*slot] += 1);
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for slots in chosen.iter_mut().rev() {
                for place in (1..slots.len()).rev() {
                    let from = slots[place];
                    added[from] -= 1;
                    // A broker that leads few partitions gets the next leader, and a replica with it.
                    let rank = |slot: &usize| (added[*slot], totals[*slot].replicas, Reverse(totals[*slot].leaders));
                    let lower = (0..self.turns).filter(|to| rank(to) < rank(&from) && !slots.contains(to));
                    let keeps_racks =
                        |to: &usize| self.crowding(slots, from, *to).is_within(self.crowding(slots, from, from));
                    slots[place] = lower.filter(keeps_racks).min_by_key(rank).unwrap_or(from);
                    added[slots[place]] += 1;
                    has_moved |= slots[place] != from;
                }
            }
        }
    }

    /// The crowding of `slot` among `slots`, apart from `except`.
    fn crowding(&self, slots: &[usize], except: usize, slot: usize) -> Crowding {
        let others = slots.iter().filter(|other| **other != except);
        self.locations[slot].crowding(others.map(|other| self.locations[*other]))
    }

    /// Chooses the brokers of partition `index`, the leader first. Leaders rotate over the live brokers. Followers
    /// rotate too, and shift by one more with each full round of leaders, so that all other brokers share the load of a
    /// leader that fails. Live brokers are chosen before all others; within each of these two groups, brokers in the
    /// least crowded site and rack are preferred.
    fn replicas(&self, index: usize, count: usize) -> Vec<usize> {
        let (live, away) = (self.turns, self.brokers.len() - self.turns);
        let leader = index % live;
        let others = (0..live - 1).map(|nth| (leader + 1 + (index / live + nth) % (live - 1)) % live);
        let last = (0..away).map(|nth| live + (index + nth) % away);
        let mut chosen = vec![leader];
        for mut slots in [others.collect::<Vec<_>>(), last.collect()] {
            while chosen.len() < count && !slots.is_empty() {
                let next =
                    (0..slots.len()).min_by_key(|it| self.crowding(&chosen, slots[*it], slots[*it])).unwrap_or(0);
                chosen.push(slots.remove(next));
            }
        }
        chosen
    }
}
