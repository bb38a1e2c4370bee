//! What the loss of one failure domain would stop, and where the layout makes that worse than it has to be.
//!
//! *Which core*: any but a shard, because it visits every partition. Pure.
//! *Not here*: crowded votes (`controller::seats`).
//! *Why* a weakness needs three domains: with two, the metadata stops with one of them whatever the layout is, so such a
//! cluster was not set up to survive it.

use std::collections::BTreeMap;

use model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::image::{Domain, Domains, Image, Topic};

const DOMAINS_MIN: usize = 3;

/// What would stop if a domain were lost now. Tools read this as JSON, so its fields keep their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// `site`, `rack` or `broker`.
    pub kind: String,
    pub name: String,
    pub brokers: Vec<BrokerId>,
    /// Whether too few voters would be left for a controller.
    pub stops_metadata: bool,
    /// The number of partitions that would take no records with acks=-1.
    pub unwritable: usize,
    /// The number of those that would have no leader.
    pub unreadable: usize,
}

impl Loss {
    pub fn stops_anything(&self) -> bool {
        self.stops_metadata || self.unwritable > 0
    }
}

/// The loss of each site, rack and broker, in that order, from the replicas that are in sync now. `minimum` gives a
/// topic's `min.insync.replicas`.
pub fn losses(image: &Image, minimum: impl Fn(&Topic) -> usize) -> Vec<Loss> {
    let (domains, mut losses) = (Domains::of(image), BTreeMap::<Domain, Loss>::new());
    for broker in image.brokers().keys() {
        domains.around(*broker).for_each(|domain| losses.entry(domain).or_default().brokers.push(*broker));
    }
    let voting = Vec::from_iter(image.voters().values().map(|it| it.node_id).filter(|node| image.lives(*node)));
    for (domain, loss) in &mut losses {
        let ((kind, name), left) = (domains.describe(*domain), voting.len() - domains.count(*domain, &voting));
        (loss.kind, loss.name) = (kind.to_owned(), name);
        loss.stops_metadata = left <= image.voters().len() / 2 || image.controller().is_none();
    }
    for topic in image.listed_topics() {
        let minimum = minimum(topic);
        for partition in topic.partitions.values() {
            let Some(leader) = partition.leader else { continue };
            let (isr, needed) = (&partition.isr, minimum.min(partition.established().len()));
            let eligible = || partition.elr.iter().filter(|id| image.lives(**id) && !partition.offline.contains(id));
            for (domain, lost) in holding(&domains, isr) {
                let Some(loss) = losses.get_mut(&domain) else { continue };
                // Without a controller, no replica can leave the ISR, and no other can lead.
                let has_successor = lost < isr.len() || eligible().any(|id| !domains.holds(domain, *id));
                loss.unwritable += usize::from(loss.stops_metadata || isr.len() - lost < needed);
                loss.unreadable +=
                    usize::from(domains.holds(domain, leader) && (loss.stops_metadata || !has_successor));
            }
        }
    }
    losses.into_values().collect()
}

/// Each domain that holds any of the brokers, once, with the number that it holds.
fn holding<'a>(domains: &'a Domains, brokers: &'a [BrokerId]) -> impl Iterator<Item = (Domain, usize)> + 'a {
    brokers.iter().enumerate().flat_map(move |(place, broker)| {
        let first = domains.around(*broker).filter(move |domain| domains.count(*domain, &brokers[..place]) == 0);
        first.map(move |domain| (domain, domains.count(domain, &brokers[place..])))
    })
}

/// A rack or a site whose loss would stop partitions that another layout would keep running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weakness {
    /// See [`Domains::describe`].
    pub domain: (&'static str, String),
    pub partitions: usize,
    /// The name of one of them.
    pub example: String,
}

/// Goes by the assignment, whichever replicas are in sync. Pinned topics, and the sites of a placement, are the
/// operator's choice. Only what the balancer would mend counts.
pub fn weaknesses(image: &Image, minimum: impl Fn(&Topic) -> usize) -> Vec<Weakness> {
    let (domains, mut found) = (Domains::of(image), BTreeMap::new());
    if domains.rack_count() < DOMAINS_MIN {
        return Vec::new();
    }
    let (room, is_earlier) = (Room::of(image, &domains), image.has_earlier_layout());
    for topic in image.listed_topics().filter(|topic| !topic.is_pinned) {
        let (minimum, is_placed) = (minimum(topic), image.placement(&topic.configs).is_some());
        for (index, replicas) in topic.partitions.iter().map(|(index, partition)| (index, partition.established())) {
            let (all, needed) = (replicas.len(), minimum.min(replicas.len()));
            for (domain, held) in holding(&domains, &replicas).filter(|(_, held)| *held > 1) {
                let fewest = match domain {
                    Domain::Site(_) if !is_placed && !is_earlier && held < all => fewest_in_one(&room.homes, all),
                    Domain::Rack(rack) => {
                        room.fewest_in_rack(&domains, rack, &replicas).filter(|it| *it == 1 || !is_earlier)
                    }
                    Domain::Site(_) | Domain::Broker(_) => None,
                };
                let stops = |held: usize| (held == all, all - held < needed);
                if fewest.is_some_and(|fewest| stops(fewest) < stops(held)) {
                    let new = || Weakness {
                        domain: domains.describe(domain),
                        partitions: 0,
                        example: format!("{}-{index}", topic.name),
                    };
                    found.entry(domain).or_insert_with(new).partitions += 1;
                }
            }
        }
    }
    found.into_values().collect()
}

/// The numbers of brokers that can hold replicas.
struct Room {
    /// In each home that has any.
    homes: Vec<usize>,
    /// In each rack that has any, by site.
    racks: Vec<Vec<usize>>,
}

impl Room {
    fn of(image: &Image, domains: &Domains) -> Room {
        let mut by_site = vec![BTreeMap::<usize, usize>::new(); domains.site_count()];
        for location in image.brokers().keys().filter(|id| !image.is_draining(**id)).map(|id| domains.location(*id)) {
            location.rack.into_iter().for_each(|rack| *by_site[location.site].entry(rack).or_default() += 1);
        }
        let racks = Vec::from_iter(by_site.into_iter().map(|racks| Vec::from_iter(racks.into_values())));
        let homes =
            racks.iter().zip(domains.named_homes(image)).filter(|(racks, is_home)| *is_home && !racks.is_empty());
        Room { homes: homes.map(|(racks, _)| racks.iter().sum()).collect(), racks }
    }

    /// Replicas stay in their sites, so only the other racks of the same site can help.
    fn fewest_in_rack(&self, domains: &Domains, rack: usize, replicas: &[BrokerId]) -> Option<usize> {
        let site = replicas.iter().map(|id| domains.location(*id)).find(|it| it.rack == Some(rack))?.site;
        fewest_in_one(&self.racks[site], domains.count(Domain::Site(site), replicas))
    }
}

/// How many of the replicas the fullest of these domains must hold; `None` if the domains are too few.
fn fewest_in_one(sizes: &[usize], replicas: usize) -> Option<usize> {
    let suffices = |each: &usize| sizes.iter().map(|size| size.min(each)).sum::<usize>() >= replicas;
    (1..=replicas).find(suffices).filter(|_| sizes.len() >= DOMAINS_MIN)
}
