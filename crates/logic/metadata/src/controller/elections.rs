//! Elections that do not follow from a broker's failure: those that an operator requests (KIP-460), and those that move
//! leadership back to preferred leaders or away from draining and demoted brokers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a preferred leader is elected only if it is in sync; an unclean election is held only where there is
//! no leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

use super::balancer::Mode;
use super::succession::{self, Policy};
use super::unclean::{self, ReplicaReport, Reports};
use super::{Decision, Rules};
use crate::change::{Change, PartitionChange, Reason};
use crate::image::{Image, Partition, Topic};

/// Leadership is moved back to a broker once other brokers lead more than this percentage of the partitions for which
/// it is the preferred leader. Only partitions that the broker could lead right now count towards the imbalance.
const IMBALANCE_PERCENT_MAX: usize = 10;
/// Maximum number of elections in one round of balancing.
pub const BALANCED_AT_ONCE_MAX: usize = 2500;
/// Maximum number of elections in one round that relieves brokers. Such rounds do not wait for each other.
const RELIEVED_AT_ONCE_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Election {
    /// Elects the preferred leader, which is the first of the replicas.
    Preferred,
    /// Elects the live replica with the longest log if the partition has no leader. Records that only other replicas
    /// have are lost.
    Unclean,
    /// As `Unclean`, where `unclean.leader.election.enable` allows several replicas to lead. The controller's broker
    /// asks for it.
    Configured,
}

/// Why no leader was elected. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ElectLeaderError {
    #[error("{0}")]
    UnknownPartition(String),
    /// The preferred leader is already the leader or, for an unclean election, the partition already has a leader.
    #[error("Leader election not needed for topic partition.")]
    NotNeeded,
    /// The preferred leader is not in sync, or not live.
    #[error("The preferred leader was not available.")]
    PreferredLeaderNotAvailable,
    #[error("Eligible topic partition leaders are not available.")]
    EligibleLeadersNotAvailable,
    #[error("Broker {} has not reported its log, which may be the longest. Try again, or stop that broker.", .0.0)]
    Unanswered(BrokerId),
}

/// Topic name and partition index.
pub type PartitionName = (String, i32);

/// The result for each partition. If all partitions were requested, those that need no election are left out.
pub type ElectLeadersOutcome = Vec<(PartitionName, Result<(), ElectLeaderError>)>;

/// Elects leaders for `partitions`, or for all partitions if it is `None`.
pub fn elect_leaders(
    image: &Image,
    partitions: Option<&[PartitionName]>,
    election: Election,
    reports: &[ReplicaReport],
    rules: &Rules,
) -> Decision<ElectLeadersOutcome> {
    let (mut elected, reports) = (BTreeMap::new(), Reports::current(image, reports));
    let mut elect_one = |topic: &Topic, partition: i32, before: &Partition| {
        let (id, policy) = (PartitionId { topic_id: topic.id, partition }, Policy::of(&topic.configs, rules));
        let policy = if election == Election::Unclean { policy.unclean() } else { policy };
        let (after, result) = match election != Election::Preferred
            && before.leader.is_none()
            && !rules.injected.elect_without_asking.is_on()
        {
            true => unclean::elect(image, (id, before), (election, policy), &reports),
            false => match elect(image, before, election, policy) {
                Ok(after) => (Some(after), Ok(())),
                Err(error) => (None, Err(error)),
            },
        };
        elected.extend(after.map(|after| (id, succession::change(topic.id, partition, &after))));
        result
    };
    let mut outcome = Vec::new();
    if let Some(partitions) = partitions {
        for (name, partition) in partitions {
            let result = find(image, name, *partition).and_then(|(topic, before)| elect_one(topic, *partition, before));
            outcome.push(((name.clone(), *partition), result));
        }
    } else {
        for topic in image.listed_topics() {
            for (partition, before) in topic.partitions.iter() {
                let result = elect_one(topic, *partition, before);
                if result != Err(ElectLeaderError::NotNeeded) {
                    outcome.push(((topic.name.to_string(), *partition), result));
                }
            }
        }
    }
    let reason = if election == Election::Configured { Reason::LongestLog } else { Reason::Asked };
    Decision { outcome, changes: succession::changes(elected.into_values().collect(), reason) }
}

fn find<'a>(image: &'a Image, name: &str, partition: i32) -> Result<(&'a Topic, &'a Partition), ElectLeaderError> {
    let unknown = |what: String| ElectLeaderError::UnknownPartition(format!("No such {what}"));
    let topic = image.topic_by_name(name).ok_or_else(|| unknown(format!("topic as {name}")))?;
    let found = topic.partition(partition).ok_or_else(|| unknown(format!("partition as {name}-{partition}")))?;
    Ok((topic, found))
}

/// An election that needs no reports of the replicas.
fn elect(image: &Image, before: &Partition, election: Election, policy: Policy) -> Result<Partition, ElectLeaderError> {
    match election {
        Election::Preferred if before.leader == Some(before.replicas[0]) => Err(ElectLeaderError::NotNeeded),
        Election::Preferred => prefer(image, before, policy).ok_or(ElectLeaderError::PreferredLeaderNotAvailable),
        Election::Unclean if before.leader.is_some() => Err(ElectLeaderError::NotNeeded),
        Election::Unclean => succession::recompute_leader(before, |id| image.lives(id), policy)
            .ok_or(ElectLeaderError::EligibleLeadersNotAvailable),
        Election::Configured => Err(ElectLeaderError::NotNeeded),
    }
}

/// Returns the partition's next record, led by its preferred leader. `None` if that broker cannot lead or already does.
pub(super) fn prefer(image: &Image, before: &Partition, policy: Policy) -> Option<Partition> {
    may_prefer(image, before, policy)
        .then(|| succession::successor(before, before.isr.clone(), Some(before.replicas[0]), policy))
}

fn may_prefer(image: &Image, before: &Partition, policy: Policy) -> bool {
    let preferred = before.replicas[0];
    before.leader != Some(preferred)
        && before.isr.contains(&preferred)
        && image.lives(preferred)
        && !before.offline.contains(&preferred)
        && policy.suits(image, preferred)
}

/// One round of elections for preferred leaders that lead too few of their partitions. `held` brokers get none.
pub(super) fn returning(image: &Image, held: &BTreeSet<BrokerId>, rules: &Rules) -> Vec<PartitionChange> {
    let partitions = || {
        image.topics().flat_map(|topic| {
            let policy = Policy::of(&topic.configs, rules);
            topic.partitions.iter().map(move |(index, partition)| (topic.id, *index, partition, policy))
        })
    };
    let mut by_preferred = BTreeMap::<BrokerId, (usize, usize)>::new();
    for (_, _, partition, policy) in partitions() {
        let (count, movable) = by_preferred.entry(partition.replicas[0]).or_default();
        *count += 1;
        *movable += usize::from(may_prefer(image, partition, policy));
    }
    // The balancer's plan is even only if the preferred leaders do lead.
    let percent_max = if rules.balancer.under(image).mode == Some(Mode::On) { 0 } else { IMBALANCE_PERCENT_MAX };
    let busy = busy_brokers(image);
    by_preferred.retain(|preferred, (count, movable)| {
        let is_welcome = !busy.contains(preferred) && !held.contains(preferred) && !image.is_draining(*preferred);
        is_welcome && *movable * 100 > *count * percent_max
    });
    let wanted = partitions().take_while(|_| !by_preferred.is_empty());
    let elected = wanted.filter(|it| by_preferred.contains_key(&it.2.replicas[0])).filter_map(|it| {
        let (topic, index, before, policy) = it;
        Some(succession::change(topic, index, &prefer(image, before, policy)?))
    });
    elected.take(BALANCED_AT_ONCE_MAX).collect()
}

/// The broker that shall lead each partition in the end.
pub(super) type Heirs = BTreeMap<PartitionId, BrokerId>;

pub(super) fn relieve_draining(image: &Image, rules: &Rules, heirs: &Heirs) -> Vec<Change> {
    relieve(image, rules, (image.topics(), heirs), |broker| image.is_draining(broker), Reason::Draining)
}

/// A demoted broker leads only while no other replica is in sync.
pub fn relieve_demoted(image: &Image, rules: &Rules) -> Vec<Change> {
    relieve(image, rules, (image.topics(), &Heirs::new()), |broker| image.is_demoted(broker), Reason::Demoted)
}

/// Moves leadership from unfit brokers to the heir, or else to the first other replica that is in sync, as far as one
/// round allows. If the heir has yet to copy the partition, the leader stays until then, so that it changes only once.
pub(super) fn relieve<'a>(
    image: &Image,
    rules: &Rules,
    (topics, heirs): (impl Iterator<Item = &'a Arc<Topic>>, &Heirs),
    is_unfit: impl Fn(BrokerId) -> bool,
    reason: Reason,
) -> Vec<Change> {
    succession::changes(reliefs(image, rules, (topics, heirs), is_unfit, RELIEVED_AT_ONCE_MAX), reason)
}

pub(super) fn reliefs<'a>(
    image: &Image,
    rules: &Rules,
    (topics, heirs): (impl Iterator<Item = &'a Arc<Topic>>, &Heirs),
    is_unfit: impl Fn(BrokerId) -> bool,
    count_max: usize,
) -> Vec<PartitionChange> {
    let unfit: Vec<BrokerId> = image.leader_counts().keys().copied().filter(|id| is_unfit(*id)).collect();
    if unfit.is_empty() {
        return Vec::new();
    }
    let elected = topics.flat_map(|topic| {
        let led = topic.partitions.iter().filter(|(_, it)| it.leader.is_some_and(|leader| unfit.contains(&leader)));
        led.filter_map(|(partition, before)| {
            let policy = Policy::of(&topic.configs, rules);
            let heir = heirs.get(&PartitionId { topic_id: topic.id, partition: *partition });
            if heir.is_some_and(|heir| !before.replicas.contains(heir) || before.is_new_on(*heir)) {
                return None;
            }
            let may_lead = |id: &&BrokerId| before.isr.contains(id) && !is_unfit(**id) && policy.suits(image, **id);
            let new_leader = heir.into_iter().chain(before.target()).find(may_lead)?;
            let after = succession::successor(before, before.isr.clone(), Some(*new_leader), policy);
            Some(succession::change(topic.id, *partition, &after))
        })
    });
    elected.take(count_max).collect()
}

/// Returns the brokers that balancing skips for now: those with a live replica that is out of sync, and the leaders of
/// those partitions. Either the replica is catching up, or the two brokers cannot reach each other. Giving such a
/// broker more partitions to lead might delay the producers of those partitions, too.
pub(super) fn busy_brokers(image: &Image) -> BTreeSet<BrokerId> {
    let partitions = image.topics().flat_map(|topic| topic.partitions.values());
    let mut busy = BTreeSet::new();
    for partition in partitions.filter(|partition| partition.isr.len() < partition.replicas.len()) {
        let is_late = |replica: &&BrokerId| {
            image.lives(**replica) && !partition.isr.contains(replica) && !partition.offline.contains(replica)
        };
        let established = partition.established();
        let mut late = established.iter().filter(is_late).peekable();
        if late.peek().is_some() {
            busy.extend(late.copied().chain(partition.leader));
        }
    }
    busy
}
