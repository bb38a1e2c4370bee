//! The planner's working copy of the assignment, and the limits that every move keeps.
//!
//! *Invariants*: brokers are named by their index here. An optional move takes a replica or a leader to another site
//! only between homes, and only if its partition has no placement and spans sites already. It puts no more replicas of a
//! partition into one site or rack than the fullest had.
//!
//! A move normally leaves the target disk at most 75 % full. If the source disk is fuller than that, the target may
//! become about as full as the source. A rebuild or a drain may fill the target until only 1 GiB is free. If a disk
//! limit is set, the balancer treats a disk as full at 5 % below that limit.

use std::ops::Range;

use model::injected::Fault;
use model::{BrokerId, PartitionId};
use smallvec::SmallVec;

use super::disks::{DISK_SHARE_LOW, Disks};
use super::loads::Load;
use super::planner::{BrokerState, Goal, Move, Situation};
use crate::controller::elections::{self, Heirs};
use crate::controller::has_coordinators;
use crate::image::{Crowding, Domains, Image, Location, Partition, Topic};

pub(super) type Indexes = SmallVec<usize, 4>;

pub(super) struct Layout {
    pub(super) nodes: Vec<Node>,
    pub(super) parts: Vec<Part>,
    /// The topics, as ranges of `parts`, in two classes that are balanced apart: the users' topics, and
    /// those of coordinators, whose many idle partitions would hide an imbalance of a few busy ones.
    pub(super) classes: [Vec<Range<usize>>; 2],
    replicas_max: usize,
    /// An injected fault.
    crosses_any_site: Fault,
}

pub(super) struct Node {
    pub(super) id: BrokerId,
    pub(super) state: BrokerState,
    /// Whether the broker may gain from an optional move.
    pub(super) is_ready: bool,
    pub(super) location: Location,
    /// See [`Domains::named_homes`].
    pub(super) is_home: bool,
    pub(super) replicas: usize,
    disks: Disks,
}

pub(super) struct Part {
    pub(super) id: PartitionId,
    /// The preferred leader first.
    pub(super) replicas: Indexes,
    pub(super) load: Load,
    /// The broker that leads now.
    pub(super) leader: Option<usize>,
    /// Whether its topic has a `replica.placement`.
    pub(super) is_placed: bool,
    pub(super) is_settled: bool,
    is_pinned: bool,
    /// The replicas before the first change, and the most urgent goal of all changes.
    changed: Option<(Indexes, Goal)>,
}

/// Whether the partition is not moving, and all its synchronous replicas are in sync.
pub(super) fn is_settled(partition: &Partition) -> bool {
    !partition.is_moving() && partition.leader.is_some() && partition.isr.len() == partition.established().len()
}

/// Whether one broker has the whole topic, in a cluster that is meant to replicate. Spreading such a topic would let the
/// loss of any disk lose records. A new broker declares its defaults before its settings.
fn stays_on_its_broker(image: &Image, topic: &Topic) -> bool {
    let mut replicas = topic.partitions.values().flat_map(|partition| &partition.replicas);
    let is_on_one = replicas.next().is_some_and(|first| replicas.all(|broker| broker == first));
    let is_joining = || image.live_brokers().any(|broker| image.declared_settings(broker.id).is_none());
    is_on_one && image.replication_defaults().is_some_and(|defaults| defaults.replication_factor > 1 || is_joining())
}

impl Part {
    /// Whether the partition may move merely to improve the layout.
    pub(super) fn is_free(&self) -> bool {
        self.is_settled && !self.is_pinned
    }

    /// The preferred leader before the changes that have not been taken yet, if there are any.
    pub(super) fn former_first(&self) -> Option<usize> {
        self.changed.as_ref().map(|(before, _)| before[0])
    }

    /// Whether the broker had a replica before those changes.
    pub(super) fn had(&self, node: usize) -> bool {
        self.changed.as_ref().map_or(&self.replicas, |(before, _)| before).contains(&node)
    }
}

impl Node {
    pub(super) fn stays(&self) -> bool {
        matches!(self.state, BrokerState::Steady | BrokerState::Absent)
    }

    /// How full the disk is that holds the broker's replica of the partition.
    pub(super) fn disk_share_at(&self, part: &Part) -> f64 {
        self.disks.share_at(part.id)
    }

    /// How full a new replica of the partition would leave its disk.
    pub(super) fn disk_share_with(&self, part: &Part) -> f64 {
        self.disks.share_with(part.id, part.load.bytes)
    }

    fn add(&mut self, part: &Part) {
        self.replicas += 1;
        self.disks.add(part.id, part.load.bytes);
    }

    fn remove(&mut self, part: &Part) {
        self.replicas -= 1;
        self.disks.remove(part.id, part.load.bytes);
    }
}

impl Layout {
    pub(super) fn of(situation: &Situation) -> Layout {
        let (mut nodes, mut parts, mut classes) = (nodes(situation), Vec::new(), [Vec::new(), Vec::new()]);
        for topic in situation.image.listed_topics() {
            let (first, is_placed) = (parts.len(), situation.image.placement(&topic.configs).is_some());
            let is_pinned = topic.is_pinned || stays_on_its_broker(&situation.image, topic);
            for (index, partition) in topic.partitions.iter() {
                let id = PartitionId { topic_id: topic.id, partition: *index };
                let find = |broker: &BrokerId| nodes.binary_search_by_key(broker, |node| node.id).ok();
                let Some(replicas) = partition.target().iter().map(find).collect::<Option<Indexes>>() else { continue };
                let load = situation.loads.of(id, situation.now);
                // A disk will gain what is being copied to it, and lose what is being removed.
                for broker in
                    partition.replicas.iter().filter(|it| partition.is_moving() || partition.is_behind_on(**it))
                {
                    let Ok(node) = nodes.binary_search_by_key(broker, |node| node.id) else { continue };
                    match partition.removing.contains(broker) {
                        true => nodes[node].disks.remove(id, load.bytes),
                        false => nodes[node].disks.complete(id, load.bytes, partition.adding.contains(broker)),
                    }
                }
                replicas.iter().for_each(|node| nodes[*node].replicas += 1);
                let leader = partition.leader.and_then(|broker| nodes.binary_search_by_key(&broker, |it| it.id).ok());
                let is_settled = is_settled(partition);
                parts.push(Part { id, replicas, load, leader, is_placed, is_settled, is_pinned, changed: None });
            }
            classes[usize::from(has_coordinators(&topic.name))].push(first..parts.len());
        }
        Layout {
            nodes,
            parts,
            classes,
            replicas_max: situation.replicas_max,
            crosses_any_site: situation.injected.balance_across_sites,
        }
    }

    /// Whether a broker can take a replica of the partition at all.
    pub(super) fn has_room(&self, part: &Part, to: usize) -> bool {
        let node = &self.nodes[to];
        node.state == BrokerState::Steady
            && !part.replicas.contains(&to)
            && node.replicas < self.replicas_max
            && node.disks.have_room(part.id, part.load.bytes)
    }

    pub(super) fn has_several_homes(&self) -> bool {
        let mut sites = self.nodes.iter().filter(|node| node.is_home).map(|node| node.location.site);
        sites.next().is_some_and(|first| sites.any(|site| site != first))
    }

    pub(super) fn share_site(&self, one: usize, other: usize) -> bool {
        self.nodes[one].location.site == self.nodes[other].location.site
    }

    /// Whether the sites let a move take a replica, or the leadership, from one broker to another. A partition in
    /// one site stays there: a new vote makes another site a home, if only for the seconds of a switch.
    pub(super) fn keeps_sites(&self, part: &Part, from: usize, to: usize) -> bool {
        let spans_sites =
            || self.crosses_any_site.is_on() || part.replicas.iter().any(|other| !self.share_site(from, *other));
        self.share_site(from, to) || !part.is_placed && self.are_at_home(from, to) && spans_sites()
    }

    fn are_at_home(&self, one: usize, other: usize) -> bool {
        self.nodes[one].is_home && self.nodes[other].is_home
    }

    /// The crowding of `node` among `replicas`, without the one on `except`.
    pub(super) fn crowding(&self, replicas: &[usize], node: usize, except: usize) -> Crowding {
        let others = replicas.iter().filter(|other| **other != except);
        self.nodes[node].location.crowding(others.map(|other| self.nodes[*other].location))
    }

    /// Whether an optional move may take a replica from one broker to another: it must not crowd a domain, or fill a
    /// disk. Where all disks are rather full, it may go to one that is about as full as its own.
    pub(super) fn may_move(&self, part: &Part, from: usize, to: usize) -> bool {
        let share_max = DISK_SHARE_LOW.max(self.nodes[from].disk_share_at(part) + 0.01);
        self.nodes[to].is_ready
            && self.keeps_sites(part, from, to)
            && self.has_room(part, to)
            && self.nodes[to].disk_share_with(part) <= share_max
            && self.crowding(&part.replicas, to, from).is_within(self.crowding(&part.replicas, from, from))
    }

    /// Gives `to` the place of `from` among a partition's replicas. If both have a replica, they swap their places.
    pub(super) fn replace(&mut self, index: usize, from: usize, to: usize, goal: Goal) {
        let part = &mut self.parts[index];
        let (_, first_goal) = part.changed.get_or_insert_with(|| (part.replicas.clone(), goal));
        *first_goal = goal.min(*first_goal);
        if !part.replicas.contains(&to) {
            self.nodes[from].remove(part);
            self.nodes[to].add(part);
        }
        for node in part.replicas.iter_mut().filter(|node| [from, to].contains(node)) {
            *node = from + to - *node;
        }
    }

    /// Gives a partition one more replica.
    pub(super) fn add(&mut self, index: usize, to: usize, goal: Goal) {
        let part = &mut self.parts[index];
        let (_, first_goal) = part.changed.get_or_insert_with(|| (part.replicas.clone(), goal));
        *first_goal = goal.min(*first_goal);
        part.replicas.push(to);
        self.nodes[to].add(part);
    }

    /// Gives a partition the replicas of its placement. They may be the present ones, in other roles.
    pub(super) fn place(&mut self, index: usize, replicas: Indexes) {
        let part = &mut self.parts[index];
        for node in part.replicas.iter().filter(|node| !replicas.contains(node)) {
            self.nodes[*node].remove(part);
        }
        for node in replicas.iter().filter(|node| !part.replicas.contains(node)) {
            self.nodes[*node].add(part);
        }
        (part.changed, part.is_settled) =
            (Some((std::mem::replace(&mut part.replicas, replicas), Goal::Placement)), false);
    }

    /// The preferred leader of each partition that a draining broker leads now.
    pub(super) fn heirs(&self) -> Heirs {
        let is_drained = |part: &&Part| part.leader.is_some_and(|it| self.nodes[it].state == BrokerState::Draining);
        self.parts.iter().filter(is_drained).map(|part| (part.id, self.nodes[part.replicas[0]].id)).collect()
    }

    /// The moves that lead to this layout from that at the last call, the most urgent first.
    pub(super) fn take_moves(&mut self) -> Vec<Move> {
        let ids = |indexes: &Indexes| indexes.iter().map(|node| self.nodes[*node].id).collect();
        let moves = self.parts.iter_mut().filter_map(|part| {
            let changed = part.changed.take();
            let (before, goal) =
                changed.filter(|(before, goal)| *before != part.replicas || *goal == Goal::Placement)?;
            let added = part.replicas.iter().filter(|node| !before.contains(node)).count();
            let bytes = (part.load.bytes * added as f64) as u64;
            Some(Move { partition: part.id, from: ids(&before), to: ids(&part.replicas), goal, bytes })
        });
        let mut moves: Vec<Move> = moves.collect();
        moves.sort_by_key(|planned| planned.goal);
        moves
    }
}

/// In the order of their ids.
fn nodes(situation: &Situation) -> Vec<Node> {
    let (domains, busy) = (Domains::of(&situation.image), elections::busy_brokers(&situation.image));
    let homes = domains.named_homes(&situation.image);
    let nodes = situation.circumstances.brokers.iter().map(|(id, state)| {
        let location = domains.location(*id);
        Node {
            id: *id,
            state: *state,
            is_ready: *state == BrokerState::Steady && !busy.contains(id),
            location,
            is_home: homes[location.site] || situation.injected.balance_across_sites.is_on(),
            replicas: 0,
            disks: Disks::of(situation.loads.disks(*id)),
        }
    });
    nodes.collect()
}
