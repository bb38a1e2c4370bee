//! Checks whether a broker can be drained.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a drain is refused only for what waiting cannot mend. It can always be cancelled.
//! *Why* a config: the goal then survives controllers, and Kafka's tools can set and remove it.
//! *Not here*: moving the replicas (`balancer`), removing the empty broker.

use std::collections::BTreeSet;

use model::{BrokerId, ReplicationDefaults};

use super::offsets_topic;
use crate::change::{ConfigChange, ConfigOwner};
use crate::image::{Configs, DEMOTED, DRAINING, Domain, Domains, Image, PLACEMENT, Partition, Topic, is_true};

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
    let stays = |id: &BrokerId| *id != broker && !begun.contains(id) && !image.is_draining(*id);
    let staying: Vec<BrokerId> = image.brokers().keys().copied().filter(stays).collect();
    if staying.is_empty() {
        return vec!["no other broker would be left".to_owned()];
    }
    let (brokers_left, domains) = (staying.len(), Domains::of(image));
    let left = Left::of(image, &domains, broker, &staying);
    // The broker may be the only heir of others in its site that leave too.
    let leaves = |id: &BrokerId| !stays(id) && domains.location(*id).site == domains.location(broker).site;
    let leaving = Vec::from_iter(image.brokers().keys().copied().filter(leaves).chain([broker]));
    let mut obstacles = Vec::new();
    if let Some(topics) = topics_with(image, &leaving, |_, it| it.target().len() > brokers_left) {
        obstacles.push(format!(
            "the replication factor of {topics} is higher than the {brokers_left} broker(s) that would be left: add a broker first"
        ));
    }
    let is_unplaced = |topic: &Topic| image.placement(&topic.configs).is_none();
    let leaves_site = |topic: &Topic, it: &Partition| {
        (left.near(it).0 + 1..=brokers_left).contains(&it.target().len()) && is_unplaced(topic)
    };
    if let Some(topics) = topics_with(image, &leaving, leaves_site) {
        obstacles.push(format!(
            "replicas of {topics} would have to go to another site: add a broker to this one, or set a {PLACEMENT} first"
        ));
    }
    let configs = image.listed_topics().map(|topic| &*topic.configs);
    let placements = Vec::from_iter(configs.chain([&Configs::new()]).filter_map(|it| image.placement(it)));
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
    let loses_rack = |_: &Topic, it: &Partition| {
        let (brokers, racks) = left.near(it);
        let used = || BTreeSet::from_iter(it.target().iter().filter_map(|id| domains.location(*id).rack)).len();
        (racks + 1..=brokers).contains(&it.target().len()) && used() > racks
    };
    if let Some(topics) = topics_with(image, &leaving, loses_rack) {
        obstacles.push(format!("the replicas of {topics} are in more racks than would be left"));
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

/// What would be left of each site.
struct Left<'a> {
    domains: &'a Domains,
    /// The numbers of brokers and of racks. A broker without a rack may stand in a further one.
    by_site: Vec<(usize, usize)>,
    /// The site of the drained broker.
    site: usize,
    homes: Vec<bool>,
}

impl<'a> Left<'a> {
    fn of(image: &Image, domains: &'a Domains, drained: BrokerId, staying: &[BrokerId]) -> Left<'a> {
        let of_site = |site| {
            let there = staying.iter().filter(|id| domains.location(**id).site == site);
            let racks = BTreeSet::from_iter(there.clone().map(|id| domains.location(*id).rack.ok_or(*id)));
            (there.count(), racks.len())
        };
        let by_site = Vec::from_iter((0..domains.site_count()).map(of_site));
        Left { domains, by_site, site: domains.location(drained).site, homes: domains.named_homes(image) }
    }

    /// The numbers of brokers and of racks in the sites that the partition's replicas may go to: those that it is in,
    /// the homes if it spans sites already, and all if the drained broker is the last of its site.
    fn near(&self, partition: &Partition) -> (usize, usize) {
        let replicas_in = |site| self.domains.count(Domain::Site(site), partition.target());
        let gives_up_site = self.by_site.get(self.site).is_none_or(|(brokers, _)| *brokers == 0);
        let may_cross = || self.homes[self.site] && replicas_in(self.site) < partition.target().len();
        let is_near = |site| gives_up_site || replicas_in(site) > 0 || self.homes[site] && may_cross();
        let near = self.by_site.iter().enumerate().filter(|(site, _)| is_near(*site));
        near.fold((0, 0), |sum, (_, (brokers, racks))| (sum.0 + brokers, sum.1 + racks))
    }
}

/// Names the topics that have such a partition on one of the brokers: the first few, and the number of the others.
fn topics_with(image: &Image, brokers: &[BrokerId], is_such: impl Fn(&Topic, &Partition) -> bool) -> Option<String> {
    let has_such = |topic: &Topic| {
        topic.partitions.values().any(|it| it.target().iter().any(|id| brokers.contains(id)) && is_such(topic, it))
    };
    let mut topics = image.listed_topics().filter(|topic| has_such(topic));
    let named: Vec<&str> = topics.by_ref().take(3).map(|topic| &*topic.name).collect();
    match topics.count() {
        0 => (!named.is_empty()).then(|| named.join(", ")),
        more => Some(format!("{} and {more} more topic(s)", named.join(", "))),
    }
}
