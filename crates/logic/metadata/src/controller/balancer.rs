//! The balancer: it empties brokers that are drained or lost, and spreads replicas and leaders evenly over the others.
//!
//! *Which core*: metadata, except [`plan`], which may take long and runs on another thread. Pure: the time is passed in.
//! *Invariants*: the metadata holds only goals (configs) and begun moves. Loads and the plan are in the controller's
//! memory, for one term. A plan is followed only while the brokers and settings are as it assumed, and a move begins
//! only from the replicas that it was planned from.
//! *Not here*: what a move does once it has begun (`reassign`).
//!
//! ```text
//! brokers' reports -> Loads -> Situation -> plan -> Plan -> a few moves in each tick -> reassign
//! ```

mod disks;
mod evacuate;
mod even;
mod grow;
mod heirs;
mod hold;
mod layout;
mod loads;
mod planner;
mod report;
mod scale;
mod settings;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{BrokerId, Monotonic};

use super::succession::{self, Policy};
use super::{ConfigAlteration, Rules, Standings, elections, reassign};
use crate::change::{Change, PartitionChange, Reason};
use crate::image::{ACTIVE_SITE, Image, PLACEMENT, Partition};
use crate::limits;
use loads::Loads;
use planner::{BrokerState, Circumstances, Move};

pub use disks::{DISK_SHARE_HIGH, DISK_SHARE_LOW, DiskLoad, DiskSpace};
pub use hold::{PINNED, hold_balancer};
pub use loads::{LoadReport, PartitionLoad};
pub use planner::{Goal, Plan, Situation, plan};
pub use report::{BalanceReport, PlannedMove, StuckReplica};
pub(super) use settings::{ABSENCE, COPIES};
pub use settings::{BalancerSettings, MODE, Mode};

/// Maximum number of moves that begin in one tick. Each new leader interrupts clients for a moment.
const BEGUN_AT_ONCE_MAX: usize = 50;

/// What the active controller keeps in memory for balancing.
pub struct Balancer {
    began: Monotonic,
    loads: Arc<Loads>,
    /// When this controller first saw each broker that is not live.
    absent_since: BTreeMap<BrokerId, Monotonic>,
    /// The latest plan, without the moves that have begun.
    plan: Option<Plan>,
    /// Whether the next plan is being made. It would not know of moves that begin meanwhile.
    is_planning: bool,
    /// How often clients have changed placements.
    placements_changed: u64,
}

impl Balancer {
    pub fn new(now: Monotonic) -> Balancer {
        let (loads, absent_since) = Default::default();
        Balancer { began: now, loads, absent_since, plan: None, is_planning: false, placements_changed: 0 }
    }

    /// Makes the plan void if the request may change a placement.
    pub fn on_configs(&mut self, request: &[ConfigAlteration]) {
        let mut names = request.iter().flat_map(|resource| &resource.operations).map(|it| it.name.as_str());
        self.placements_changed += u64::from(names.any(|name| [PLACEMENT, ACTIVE_SITE].contains(&name)));
    }

    pub fn on_load(&mut self, broker: BrokerId, report: &LoadReport, now: Monotonic) {
        Arc::make_mut(&mut self.loads).on_report(broker, report, now);
    }

    /// Returns what [`plan`] needs, if a new plan is due. The caller must pass the result to [`Balancer::on_plan`].
    pub fn situation(
        &mut self,
        image: &Image,
        rules: &Rules,
        standings: &Standings,
        now: Monotonic,
    ) -> Option<Situation> {
        self.absent_since.retain(|broker, _| image.brokers().contains_key(broker) && !image.lives(*broker));
        for broker in image.brokers().values().filter(|broker| !broker.is_live()) {
            self.absent_since.entry(broker.id).or_insert(now);
        }
        let have_reported = image.live_brokers().all(|broker| self.loads.has_reported(broker.id));
        if !have_reported && now.since(self.began) < rules.session {
            return None;
        }
        let circumstances = self.circumstances(image, rules, standings, now);
        let is_recent = |plan: &&Plan| now.since(plan.made_at) < circumstances.settings.interval;
        if self.is_planning || self.plan.as_ref().filter(is_recent).is_some_and(|it| it.assumed == circumstances) {
            return None;
        }
        self.is_planning = true;
        Arc::make_mut(&mut self.loads).forget_unreported(image, now);
        Some(Situation {
            image: image.clone(),
            loads: self.loads.clone(),
            circumstances,
            moves_leaders: rules.balance_interval.is_some(),
            replicas_max: limits::partitions_bytes(rules.memory_bytes) / limits::REPLICA_BYTES,
            injected: rules.injected,
            now,
        })
    }

    pub fn on_plan(&mut self, plan: Plan) {
        (self.plan, self.is_planning) = (Some(plan), false);
    }

    /// Takes the leaderships from draining brokers, and then begins the planned moves that their brokers have room for.
    /// A move that no longer fits is dropped, and so are these moves if the changes are not committed: the next plan has
    /// whatever is still needed.
    pub fn begin_moves(&mut self, image: &Image, rules: &Rules, standings: &Standings, now: Monotonic) -> Vec<Change> {
        if self.is_planning || self.plan.as_ref().is_none_or(|plan| plan.moves.is_empty() && plan.heirs.is_none()) {
            return Vec::new();
        }
        let circumstances = self.circumstances(image, rules, standings, now);
        let Some(plan) = self.plan.as_mut().filter(|plan| plan.assumed == circumstances) else { return Vec::new() };
        match plan.heirs.as_ref().map(|heirs| elections::relieve_draining(image, rules, heirs)) {
            Some(elections) if !elections.is_empty() => return elections,
            Some(_) | None => plan.heirs = None,
        }
        let (mut copies, mut begun, held) = (copies(image), Vec::new(), standings.held(image, now));
        plan.moves.retain(|planned| {
            let is_full = |broker| copies.get(broker).is_some_and(|n| *n >= circumstances.settings.copies_per_broker);
            if begun.len() == BEGUN_AT_ONCE_MAX || planned.added().any(is_full) {
                return true;
            }
            if let Some(change) = begin(image, planned, &held, rules) {
                planned.added().for_each(|broker| *copies.entry(*broker).or_default() += 1);
                begun.push(change);
            }
            false
        });
        succession::changes(begun, Reason::Planned)
    }

    pub fn describe(&self, image: &Image, rules: &Rules, standings: &Standings, now: Monotonic) -> BalanceReport {
        let circumstances = self.circumstances(image, rules, standings, now);
        BalanceReport::of(image, &circumstances, self.plan.as_ref().filter(|plan| plan.assumed == circumstances))
    }

    fn circumstances(&self, image: &Image, rules: &Rules, standings: &Standings, now: Monotonic) -> Circumstances {
        let settings = rules.balancer.under(image);
        let state = |id: BrokerId| match self.absent_since.get(&id).zip(settings.absence) {
            _ if image.is_draining(id) => BrokerState::Draining,
            _ if image.lives(id) && image.lacks_store(id) && image.has_tiered_topics() => BrokerState::Absent,
            _ if image.lives(id) && standings.has_disk(id, now) && self.loads.has_reported(id) => BrokerState::Steady,
            Some((since, absence)) if !image.lives(id) && now.since(*since) >= absence => BrokerState::Lost,
            _ => BrokerState::Absent,
        };
        let brokers = image.brokers().keys().map(|id| (*id, state(*id))).collect();
        Circumstances {
            settings,
            is_held: image.is_assigned_by_hand(),
            brokers,
            placements_changed: self.placements_changed,
            votes: (image.seats(), image.voter_goal().cloned()),
        }
    }
}

/// The number of replicas that each broker is copying, for the balancer or for an operator.
pub fn copies(image: &Image) -> BTreeMap<BrokerId, usize> {
    let mut copies = BTreeMap::new();
    for (_, _, partition) in image.moving().filter(|(_, _, partition)| partition.leader.is_some()) {
        let is_copying = |broker: &&BrokerId| partition.is_behind_on(**broker) && !partition.offline.contains(broker);
        partition.adding.iter().filter(is_copying).for_each(|broker| *copies.entry(*broker).or_default() += 1);
    }
    copies
}

fn begin(image: &Image, planned: &Move, held: &BTreeSet<BrokerId>, rules: &Rules) -> Option<PartitionChange> {
    let topic = image.topic(planned.partition.topic_id)?;
    let before = topic.partition(planned.partition.partition)?;
    if before.target() != &planned.from[..] || !(planned.goal.is_required() || layout::is_settled(before)) {
        return None;
    }
    let policy = Policy::of(&topic.configs, rules);
    let mut after = reassign::retarget(image, topic, before, &planned.to, policy)?;
    if planned.goal == Goal::Placement || planned.goal == Goal::Leaders && !held.contains(&planned.to[0]) {
        // At once: the return to preferred leaders would come later, and for thousands at a time.
        let reordered = Partition { partition_epoch: before.partition_epoch, ..after };
        after = elections::prefer(image, &reordered, policy)
            .unwrap_or(Partition { partition_epoch: after.partition_epoch, ..reordered });
    }
    Some(succession::change(topic.id, planned.partition.partition, &after))
}
