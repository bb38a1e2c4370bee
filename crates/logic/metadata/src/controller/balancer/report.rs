//! What the balancer tells an operator: its mode, its plan, and what is stuck.
//!
//! *Invariants*: the lists are bounded. Released tools read this as JSON, so its fields keep their names.

use model::{BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

use super::Mode;
use super::planner::{Circumstances, Goal, Move, Plan};
use crate::image::Image;

const LISTED_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceReport {
    pub mode: Mode,
    /// Why the balancer does less than its mode allows.
    pub restrained: Option<String>,
    /// Whether an assignment by hand has paused it.
    #[serde(default)]
    pub is_held: Option<bool>,
    pub draining: Vec<BrokerId>,
    #[serde(default)]
    pub demoted: Vec<BrokerId>,
    /// The first of the topics whose replicas a client has chosen.
    #[serde(default)]
    pub pinned: Vec<String>,
    /// True until there is a plan for the present brokers and settings. The lists are empty meanwhile.
    pub is_planning: bool,
    /// Moves that have not begun yet, and the bytes that they will copy.
    pub move_count: u64,
    pub move_bytes: u64,
    /// Moves that are only advised.
    pub advised_count: u64,
    pub advised_bytes: u64,
    /// The first of both, the most urgent first.
    pub moves: Vec<PlannedMove>,
    pub stuck_count: u64,
    pub stuck: Vec<StuckReplica>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    pub bytes: u64,
    pub goal: Goal,
    pub is_advice: bool,
}

/// A replica that cannot leave a draining or lost broker, or the first replica of a partition that cannot be placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StuckReplica {
    pub topic: String,
    pub partition: i32,
    pub broker: BrokerId,
    pub why: String,
}

impl BalanceReport {
    pub(super) fn of(image: &Image, circumstances: &Circumstances, plan: Option<&Plan>) -> BalanceReport {
        let (moves, advice) = plan.map_or((&[][..], &[][..]), |plan| (&plan.moves, &plan.advice));
        let stuck = plan.map_or(&[][..], |plan| &plan.stuck);
        let name = |id: PartitionId| Some((image.topic(id.topic_id)?.name.to_string(), id.partition));
        let listed = moves.iter().map(|it| (it, false)).chain(advice.iter().map(|it| (it, true)));
        let listed = listed.take(LISTED_MAX).filter_map(|(it, is_advice)| {
            let ((topic, partition), from, to) = (name(it.partition)?, it.from.to_vec(), it.to.to_vec());
            Some(PlannedMove { topic, partition, from, to, bytes: it.bytes, goal: it.goal, is_advice })
        });
        let listed_stuck = stuck.iter().take(LISTED_MAX).filter_map(|it| {
            let (topic, partition) = name(it.partition)?;
            Some(StuckReplica { topic, partition, broker: it.broker, why: it.why.to_owned() })
        });
        let bytes = |moves: &[Move]| moves.iter().fold(0, |sum: u64, it| sum.saturating_add(it.bytes));
        let pinned = image.listed_topics().filter(|topic| topic.is_pinned);
        BalanceReport {
            mode: circumstances.mode(),
            restrained: restraint(image, circumstances),
            is_held: Some(circumstances.is_held),
            draining: image.brokers().keys().copied().filter(|broker| image.is_draining(*broker)).collect(),
            demoted: image.brokers().keys().copied().filter(|broker| image.is_demoted(*broker)).collect(),
            pinned: pinned.take(LISTED_MAX).map(|topic| topic.name.to_string()).collect(),
            is_planning: plan.is_none() && image.brokers().len() > 1,
            move_count: moves.len() as u64,
            move_bytes: bytes(moves),
            advised_count: advice.len() as u64,
            advised_bytes: bytes(advice),
            moves: listed.collect(),
            stuck_count: stuck.len() as u64,
            stuck: listed_stuck.collect(),
        }
    }
}

fn restraint(image: &Image, circumstances: &Circumstances) -> Option<String> {
    match circumstances.absent() {
        _ if image.brokers().len() == 1 => Some("a single broker has nothing to balance".to_owned()),
        _ if circumstances.mode() == Mode::Off => None,
        Some(broker) => Some(format!("balancing waits for broker {}", broker.0)),
        None if circumstances.is_held && circumstances.mode() == Mode::On => Some(
            "replicas were assigned by hand: it only advises until a new broker joins, or the mode is set again"
                .to_owned(),
        ),
        None => None,
    }
}
