//! Checks whether a broker can be drained.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a drain is refused only for what waiting cannot mend. It can always be cancelled.
//! *Why* a config: the goal then survives controllers, and Kafka's tools can set and remove it.
//! *Not here*: moving the replicas (`balancer`), removing the empty broker.

use std::collections::BTreeSet;

use model::{BrokerId, ReplicationDefaults, level};

use super::offsets_topic;
use crate::change::{ConfigChange, ConfigOwner};
use crate::image::{Configs, DEMOTED, DRAINING, Image, Partition, is_true};

/// Checks a change of brokers' configs. `begun` has the drains that the same request has begun already.
pub(super) fn check(image: &Image, change: &ConfigChange, begun: &mut Vec<BrokerId>) -> Result<(), String> {
    let value = |name| change.configs.iter().find(|it| it.name == name).and_then(|it| it.value.as_ref());
    let Some(ConfigOwner::Broker(id)) = change.owner else {
        let misplaced = [DRAINING, DEMOTED].into_iter().find(|name| value(*name).is_some());
        return misplaced.map_or(Ok(()), |name| Err(format!("{name} can be set only for a single broker")));
    };
    if value(DRAINING).is_some_and(|value| is_true(value)) {
        let obstacles = obstacles(image, BrokerId(id), begun);
        if !obstacles.is_empty() {
            return Err(format!("Broker {id} cannot be drained: {}.", obstacles.join("; ")));
        }
        begun.push(BrokerId(id));
    }
    Ok(())
}

fn obstacles(image: &Image, broker: BrokerId, begun: &[BrokerId]) -> Vec<String> {
    if image.level() < level::BALANCE {
        return vec![format!("replicas cannot move until the metadata level is {}", level::BALANCE)];
    }
    let stays = |id: &BrokerId| *id != broker && !begun.contains(id) && !image.is_draining(*id);
    let staying: Vec<BrokerId> = image.brokers().keys().copied().filter(stays).collect();
    if staying.is_empty() {
        return vec!["no other broker would be left".to_owned()];
    }
    let racks = |brokers: &[BrokerId]| {
        // A broker without a rack counts as a rack of its own.
        let rack = |id: &BrokerId| image.brokers().get(id).and_then(|it| it.rack.as_ref()).ok_or(*id);
        brokers.iter().map(rack).collect::<BTreeSet<_>>().len()
    };
    let (brokers_left, racks_left) = (staying.len(), racks(&staying));
    let mut obstacles = Vec::new();
    if let Some(topics) = topics_with(image, broker, |it| it.target().len() > brokers_left) {
        obstacles.push(format!(
            "the replication factor of {topics} is higher than the {brokers_left} broker(s) that would be left: add a broker first"
        ));
    }
    let placements = image
        .listed_topics()
        .map(|topic| &*topic.configs)
        .chain([&Configs::new()])
        .filter_map(|it| image.placement(it))
        .collect::<Vec<_>>();
    let mut concerned = placements.iter().filter(|it| it.sites().iter().any(|of| image.is_in_site(broker, &of.site)));
    obstacles.extend(concerned.find_map(|placement| placement.check(image, |id| stays(&id)).err()));
    let defaults = staying.iter().filter_map(|id| image.defaults_of(*id)).reduce(ReplicationDefaults::highest);
    let offsets_factor = defaults.filter(|_| offsets_topic(image).is_none()).map(|it| it.offsets_replication_factor);
    for (name, factor) in [
        ("default.replication.factor", defaults.map(|it| it.replication_factor)),
        ("offsets.topic.replication.factor", offsets_factor),
    ] {
        let factor = factor.filter(|factor| usize::from(factor.unsigned_abs()) > brokers_left);
        obstacles.extend(factor.map(|factor| format!("{name} is {factor}, so that topics could not be created")));
    }
    let loses_rack = |it: &Partition| {
        (racks_left + 1..=brokers_left).contains(&it.target().len()) && racks(it.target()) > racks_left
    };
    if let Some(topics) = topics_with(image, broker, loses_rack) {
        obstacles.push(format!("the replicas of {topics} are in more racks than the {racks_left} that would be left"));
    }
    let voters: Vec<BrokerId> = image.voters().values().map(|voter| voter.node_id).filter(stays).collect();
    let live = voters.iter().filter(|voter| image.lives(**voter)).count();
    if voters.is_empty() {
        obstacles.push("no voter would be left: add another one first".to_owned());
    } else if image.voter(broker).is_some() && live <= voters.len() / 2 {
        obstacles.push(format!("only {live} of the {} other voter(s) are live, which is no majority", voters.len()));
    }
    obstacles
}

/// Names the topics that have such a partition on the broker: the first few, and the number of the others.
fn topics_with(image: &Image, broker: BrokerId, is_such: impl Fn(&Partition) -> bool) -> Option<String> {
    let is_here = |partition: &Partition| partition.target().contains(&broker) && is_such(partition);
    let mut topics =
        image.listed_topics().filter(|topic| topic.partitions.values().any(|partition| is_here(partition)));
    let named: Vec<&str> = topics.by_ref().take(3).map(|topic| &*topic.name).collect();
    match topics.count() {
        0 => (!named.is_empty()).then(|| named.join(", ")),
        more => Some(format!("{} and {more} more topic(s)", named.join(", "))),
    }
}
