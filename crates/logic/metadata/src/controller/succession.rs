//! Computes a partition's leader and in-sync replicas from the set of live brokers: one rule for brokers that start,
//! stop and fail.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the leader is in sync and live; while there is a leader, all in-sync replicas are live; a partition
//! has no leader only if no live replica may lead, or until an unclean election has chosen among several (`unclean`);
//! eligible leader replicas (ELR) are not in sync, but have all records below the high watermark. A replica whose log
//! is offline does not count as live, whatever the state of its broker. An asynchronous replica that is elected becomes
//! synchronous.
//! *Why* one rule: fencing, unfencing, leaving and registering differ only in which brokers are live afterwards.
//! Calling [`recompute_leader`] a second time changes nothing; the property test checks that.
//!
//! When the last in-sync replicas fail, they stay recorded as in sync, because they have every acknowledged record.
//! While fewer than `min.insync.replicas` are in sync, the high watermark cannot advance. So a replica that leaves
//! during that time still has all records below it, and stays eligible (KIP-966). Kafka moves such replicas from the
//! in-sync set to the eligible one instead; every election has the same result.

use std::borrow::Cow;

use model::injected::InjectedFaults;
use model::{BrokerId, LeaderEpoch, PartitionEpoch, TopicId};
use prost::Message as _;

use super::{ElectionConfigs, Rules};
use crate::change::{Action, CHANGE_BYTES_MAX, Change, ChangePartitions, PartitionChange, PartitionRecord, Reason};
use crate::image::{BrokerList, Configs, Image, Partition, Topic, is_tiered};

/// Maximum size of the partition updates in one `Change`, in bytes. It leaves room for the other fields.
const PARTITION_BYTES_MAX: usize = CHANGE_BYTES_MAX - (64 << 10);

/// The configs of a topic that matter for elections.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    min_insync_replicas: usize,
    unclean: Unclean,
    asks_replicas: bool,
    is_tiered: bool,
    pub(super) injected: InjectedFaults,
}

/// Which replicas may become the leader although they are neither in sync nor eligible.
#[derive(Clone, Copy, Debug)]
enum Unclean {
    None,
    /// Not those that are being added: such a replica may still be empty, and the others would then be deleted. Nor
    /// asynchronous ones: the leaders in a site that is cut off go on acknowledging.
    Established,
    Any,
    /// The one that an election has chosen by its log.
    Chosen(BrokerId),
}

impl Policy {
    pub(super) fn of(configs: &Configs, rules: &Rules) -> Policy {
        let ElectionConfigs { min_insync_replicas: min, unclean } = ElectionConfigs::of(configs);
        let min = min.or(rules.changed.min_insync_replicas);
        let unclean = rules.injected.unclean_election.is_on() || unclean.or(rules.changed.unclean) == Some(true);
        Policy {
            min_insync_replicas: min.unwrap_or(rules.min_insync_replicas_default),
            unclean: if unclean { Unclean::Established } else { Unclean::None },
            asks_replicas: !rules.injected.elect_without_asking.is_on() && !rules.injected.unclean_election.is_on(),
            is_tiered: is_tiered(configs),
            injected: rules.injected,
        }
    }

    /// The same configs, for an unclean election that the operator has asked for.
    pub(super) fn unclean(self) -> Policy {
        Policy { unclean: Unclean::Any, ..self }
    }

    /// The same configs, with at most one replica that may be elected uncleanly.
    pub(super) fn choosing(self, chosen: Option<BrokerId>) -> Policy {
        Policy { unclean: chosen.map_or(Unclean::None, Unclean::Chosen), ..self }
    }

    /// Whether the broker is not demoted, and could serve all records as the leader.
    pub(super) fn suits(self, image: &Image, broker: BrokerId) -> bool {
        !(image.is_demoted(broker) || self.is_tiered && image.lacks_store(broker))
    }

    /// How many replicas must be in sync for acks=-1 if the partition has this many.
    pub(super) fn minimum(self, replicas: usize) -> usize {
        self.min_insync_replicas.min(replicas)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Restarted {
    pub(super) broker: BrokerId,
    pub(super) records: Records,
}

/// What has become of the records that a broker had acknowledged before its restart.
#[derive(Clone, Copy)]
pub(super) enum Records {
    Kept,
    /// The data directory is a copy of unknown age.
    InDoubt,
    /// The data directory is another one.
    Lost,
}

impl Restarted {
    /// The partition after the broker's restart: the broker's log is no longer offline. If the broker has lost its
    /// records, it is neither in sync nor eligible. If it may have, it keeps its place only as the last one.
    fn apply_to(self, partition: &Partition) -> Cow<'_, Partition> {
        let Restarted { broker, records } = self;
        let has_lost = match records {
            Records::Kept => false,
            Records::InDoubt => partition.isr.iter().chain(&partition.elr).any(|other| *other != broker),
            Records::Lost => true,
        };
        let mut current = Cow::Borrowed(partition);
        if partition.offline.contains(&broker) {
            current.to_mut().offline.retain(|id| *id != broker);
        }
        if has_lost && partition.replicas.contains(&broker) {
            current.to_mut().isr.retain(|id| *id != broker);
            current.to_mut().elr.retain(|id| *id != broker);
        }
        current
    }
}

/// The partition's next record, with the leader and in-sync replicas that follow from the live brokers. `None`: nothing
/// changes.
pub(super) fn recompute_leader(
    before: &Partition,
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> Option<Partition> {
    recompute_from(before, before, lives, policy)
}

/// The partition's next record after the log of its replica on `broker` has failed; `None`: nothing changes.
pub(super) fn take_offline(
    before: &Partition,
    broker: BrokerId,
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> Option<Partition> {
    let mut current = before.clone();
    let is_offline = |id: &BrokerId| *id == broker || before.offline.contains(id);
    current.offline = before.replicas.iter().copied().filter(is_offline).collect();
    recompute_from(before, &current, lives, policy)
}

/// The partition's next record after the replicas `lost` have lost records; `None`: nothing changes, because none of
/// them was in sync or eligible.
pub(super) fn without(
    before: &Partition,
    lost: &[BrokerId],
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> Option<Partition> {
    let mut current = before.clone();
    current.isr.retain(|id| !lost.contains(id));
    current.elr.retain(|id| !lost.contains(id));
    recompute_from(before, &current, lives, policy)
}

/// The partition's next record after its leader has stepped down for `new_leader`. The other in-sync replicas have no
/// more than that leader, so they are neither in sync nor eligible any longer.
pub(super) fn step_down(
    before: &Partition,
    new_leader: BrokerId,
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> Option<Partition> {
    let mut current = before.clone();
    current.isr = [new_leader].into_iter().collect();
    current.elr.retain(|id| *id != new_leader);
    // `new_leader` may be fenced because it is still starting, and an unclean election would choose the old one again.
    recompute_from(before, &current, lives, policy.choosing(None))
}

/// Computes the next record. `before` is the committed record; `current` is that record with the latest event applied,
/// for example without a replica that has lost records.
pub(super) fn recompute_from(
    before: &Partition,
    current: &Partition,
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> Option<Partition> {
    let lives = |id: &BrokerId| lives(*id) && !current.offline.contains(id);
    let live: BrokerList = current.isr.iter().copied().filter(lives).collect();
    let first =
        |may_lead: &dyn Fn(&BrokerId) -> bool| current.replicas.iter().copied().find(|id| lives(id) && may_lead(id));
    let leader = before.leader.filter(|leader| live.contains(leader)).or_else(|| first(&|id| live.contains(id)));
    let outsider = || {
        let eligible = first(&|id| current.elr.contains(id));
        eligible.or_else(|| match unclean_candidates(current, |id| lives(&id), policy)[..] {
            _ if policy.injected.elect_asynchronous.is_on() => first(&|id| current.asynchronous.contains(id)),
            [_, _, ..] if policy.asks_replicas => None,
            ref candidates => candidates.first().copied(),
        })
    };
    let after = match leader.or_else(outsider) {
        Some(leader) if live.contains(&leader) => successor(current, live, Some(leader), policy),
        Some(outsider) => {
            let after = successor(current, [outsider].into_iter().collect(), Some(outsider), policy);
            let is_clean = current.elr.contains(&outsider);
            Partition { unclean_epoch: if is_clean { after.unclean_epoch } else { after.leader_epoch }, ..after }
        }
        None => successor(current, current.isr.clone(), None, policy),
    };
    (after != Partition { partition_epoch: after.partition_epoch, ..before.clone() }).then_some(after)
}

/// The live replicas that an unclean election may choose. Synchronous ones come first, and those that are being added
/// last.
pub(super) fn unclean_candidates(
    partition: &Partition,
    lives: impl Fn(BrokerId) -> bool,
    policy: Policy,
) -> BrokerList {
    let established = partition.established();
    let is_candidate = |id: &BrokerId| match policy.unclean {
        Unclean::None => false,
        Unclean::Established => established.contains(id),
        Unclean::Any => true,
        Unclean::Chosen(chosen) => chosen == *id,
    };
    let live = partition.replicas.iter().copied().filter(|id| lives(*id) && !partition.offline.contains(id));
    let mut candidates: BrokerList = live.filter(is_candidate).collect();
    candidates.sort_by_key(|id| (!established.contains(id), !partition.holders().contains(id)));
    candidates
}

/// The partition's next record, with this leader and these in-sync replicas.
pub(super) fn successor(before: &Partition, isr: BrokerList, leader: Option<BrokerId>, policy: Policy) -> Partition {
    let outside = |brokers: &BrokerList| brokers.iter().copied().filter(|id| !isr.contains(id)).collect();
    let before =
        Partition { asynchronous: outside(&before.asynchronous), copying: outside(&before.copying), ..before.clone() };
    let is_enough = !policy.injected.stay_eligible.is_on() && isr.len() >= policy.minimum(before.established().len());
    let stays_eligible =
        |id: &BrokerId| (before.elr.contains(id) || before.isr.contains(id)) && !isr.contains(id) && !is_enough;
    let elr = before.replicas.iter().copied().filter(stays_eligible).collect();
    let leader_epoch = LeaderEpoch(before.leader_epoch.0 + i32::from(leader != before.leader));
    Partition {
        isr,
        elr,
        leader,
        leader_epoch,
        partition_epoch: PartitionEpoch(before.partition_epoch.0 + 1),
        ..before
    }
}

/// Returns an update for each partition, in any topic, whose leader or ISR no longer matches the set of live brokers.
pub(super) fn recompute_all(
    image: &Image,
    rules: &Rules,
    lives: impl Fn(BrokerId) -> bool,
    restarted: Option<Restarted>,
) -> Vec<PartitionChange> {
    image
        .topics()
        .flat_map(|topic| recompute_topic(topic, Policy::of(&topic.configs, rules), &lives, restarted))
        .collect()
}

/// Like `recompute_all`, but for a single topic.
pub(super) fn recompute_topic(
    topic: &Topic,
    policy: Policy,
    lives: &impl Fn(BrokerId) -> bool,
    restarted: Option<Restarted>,
) -> impl Iterator<Item = PartitionChange> {
    topic.partitions.iter().filter_map(move |(partition, before)| {
        let current = restarted.map_or(Cow::Borrowed(&**before), |restarted| restarted.apply_to(before));
        let after = recompute_from(before, &current, lives, policy)?;
        Some(change(topic.id, *partition, &after))
    })
}

pub(super) fn change(topic_id: TopicId, partition: i32, after: &Partition) -> PartitionChange {
    PartitionChange { topic_id: topic_id.into(), partition: PartitionRecord::of(partition, after) }
}

/// Packs partition updates into as few `Change`s as possible. `last` builds the action of the last change; the others
/// use [`Action::ChangePartitions`].
pub(super) fn commands(
    mut partitions: Vec<PartitionChange>,
    last: impl FnOnce(Vec<PartitionChange>) -> Action,
) -> Vec<Change> {
    let mut commands = Vec::new();
    loop {
        let mut bytes = 0;
        let fits = partitions.iter().take_while(|change| {
            // Each update is preceded by a one-byte tag and a length of at most three bytes.
            bytes += change.encoded_len() + 4;
            bytes <= PARTITION_BYTES_MAX
        });
        let fits = fits.count();
        if fits == partitions.len() {
            commands.push(Change::new(last(partitions)));
            return commands;
        }
        let rest = partitions.split_off(fits);
        let reason = Reason::Part.into();
        commands.push(Change::new(Action::ChangePartitions(ChangePartitions { partitions, reason })));
        partitions = rest;
    }
}

/// Packs partition updates into `Change`s that do nothing else. The result is empty if `partitions` is empty.
pub(super) fn changes(partitions: Vec<PartitionChange>, reason: Reason) -> Vec<Change> {
    if partitions.is_empty() {
        return Vec::new();
    }
    let reason = reason.into();
    commands(partitions, |partitions| Action::ChangePartitions(ChangePartitions { partitions, reason }))
}
