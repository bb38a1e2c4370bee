//! Makes a plan: the order of the goals, and which of their moves the mode allows.
//!
//! *Which core*: any; with 100,000 partitions it takes too long for the metadata core. Pure.
//! *Invariants*: a plan leads to the whole assignment that the planner wants, with one move for each partition. It
//! counts begun moves as complete. So a plan that is made halfway through another continues that one.
//! *Why* leaders are moved by reordering the replicas: the return to preferred leaders then has the same aim.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::injected::InjectedFaults;
use model::{BrokerId, Monotonic, PartitionId};
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::loads::Loads;
use super::scale::Role;
use super::{BalancerSettings, Mode, evacuate, even, grow, sites};
use crate::change::VoterGoal;
use crate::controller::elections::Heirs;
use crate::image::{BrokerList, Image};

/// Everything that a plan depends on.
pub struct Situation {
    pub(super) image: Image,
    pub(super) loads: Arc<Loads>,
    pub(super) circumstances: Circumstances,
    /// `auto.leader.rebalance.enable`.
    pub(super) moves_leaders: bool,
    /// The memory budget of each broker.
    pub(super) replicas_max: usize,
    pub(super) injected: InjectedFaults,
    pub(super) now: Monotonic,
}

/// A plan is void as soon as one of these changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Circumstances {
    pub(super) settings: BalancerSettings,
    /// See [`super::hold`].
    pub(super) is_held: bool,
    pub(super) brokers: BTreeMap<BrokerId, BrokerState>,
    pub(super) placements_changed: u64,
    /// The seats and their goal, which decide the homes.
    pub(super) votes: (BTreeSet<BrokerId>, Option<VoterGoal>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerState {
    /// The only state in which a broker gets replicas.
    Steady,
    /// The broker is down, its disk does not work, or it has not reported yet. It is expected back.
    Absent,
    /// The broker has been down for too long.
    Lost,
    Draining,
}

impl Circumstances {
    pub(super) fn mode(&self) -> Mode {
        self.settings.mode.unwrap_or(Mode::Off)
    }

    /// A broker that is expected back. Until then, balancing would move replicas that must move again.
    pub(super) fn absent(&self) -> Option<BrokerId> {
        self.brokers.iter().find(|(_, state)| **state == BrokerState::Absent).map(|(id, _)| *id)
    }
}

/// Why a partition moves. The most urgent goal comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Goal {
    /// A replica is on a lost broker, or an internal topic has too few.
    Rebuild,
    Drain,
    /// The replicas or their roles are not those of the topic's `replica.placement`.
    Placement,
    /// A replica is on a disk that is nearly full.
    Space,
    /// A rack or a site has more replicas of the partition than it must.
    Racks,
    Replicas,
    Leaders,
}

impl Goal {
    pub fn name(self) -> &'static str {
        ["rebuild", "drain", "placement", "space", "racks", "replicas", "leaders"][self as usize]
    }

    /// Other moves are optional, and wait until all replicas of their partition are in sync.
    pub(super) fn is_required(self) -> bool {
        self <= Goal::Placement
    }
}

#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) partition: PartitionId,
    pub(super) from: BrokerList,
    pub(super) to: BrokerList,
    pub(super) goal: Goal,
    pub(super) bytes: u64,
}

impl Move {
    pub(super) fn added(&self) -> impl Iterator<Item = &BrokerId> {
        self.to.iter().filter(|broker| !self.from.contains(broker))
    }
}

/// A replica that must leave its broker, and cannot.
#[derive(Clone, Debug)]
pub(super) struct Stuck {
    pub(super) partition: PartitionId,
    pub(super) broker: BrokerId,
    pub(super) why: &'static str,
}

pub struct Plan {
    pub(super) assumed: Circumstances,
    pub(super) made_at: Monotonic,
    /// The moves to make, the most urgent first.
    pub(super) moves: Vec<Move>,
    /// The moves that would follow in the mode `on`.
    pub(super) advice: Vec<Move>,
    pub(super) stuck: Vec<Stuck>,
    /// The next leaders for the partitions that draining brokers lead; `None` once they have taken over.
    pub(super) heirs: Option<Heirs>,
}

impl Plan {
    /// The numbers of moves to make, of advised moves, and of stuck replicas.
    pub fn counts(&self) -> [usize; 3] {
        [self.moves.len(), self.advice.len(), self.stuck.len()]
    }
}

pub fn plan(situation: &Situation) -> Plan {
    let (circumstances, layout) = (&situation.circumstances, &mut Layout::of(situation));
    let mode = circumstances.mode();
    let balances = mode != Mode::Off && circumstances.absent().is_none();
    // Whatever is planned after this is taken is only advice.
    let mut decided = None;
    let take = |layout: &mut Layout| (layout.heirs(), layout.take_moves());
    let mut stuck = sites::place(layout, &situation.image);
    stuck.extend(evacuate::brokers(layout, BrokerState::Draining, Goal::Drain));
    if situation.injected.refill_drained_brokers.is_on() {
        let drained = layout.nodes.iter_mut().filter(|node| node.state == BrokerState::Draining);
        drained.for_each(|node| (node.state, node.is_ready) = (BrokerState::Steady, true));
    }
    if mode != Mode::On {
        decided = Some(take(layout));
    }
    if mode != Mode::Off {
        stuck.extend(evacuate::brokers(layout, BrokerState::Lost, Goal::Rebuild));
    }
    if balances {
        evacuate::full_disks(layout);
    }
    if circumstances.is_held {
        decided.get_or_insert_with(|| take(layout));
    }
    if balances {
        grow::internal_topics(layout, situation);
        evacuate::crowded_domains(layout, situation.image.has_earlier_layout());
        even::spread(layout, Role::Replica);
        if situation.moves_leaders {
            even::spread(layout, Role::Leader);
        }
    }
    let (heirs, moves) = decided.unwrap_or_else(|| take(layout));
    let advice = layout.take_moves();
    Plan { assumed: circumstances.clone(), made_at: situation.now, moves, advice, stuck, heirs: Some(heirs) }
}
