//! Failure domains: a broker is in a rack, and a rack is in a site. Each of the three can be lost as a whole.
//!
//! *Which core*: any. Pure.
//! *Invariants*: a rack of the form `SITE/RACK` is in that site. A plain rack is a site only if a placement names it. All
//! other brokers share one site without a name.
//! *Not here*: what a loss would stop (`survival`).
//! *Why* a broker without a rack counts as standing in the fullest one: it may. As a rack of its own, it would get a
//! replica of every partition.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use model::BrokerId;

use super::{Image, Partition, PartitionCountsByBroker};

/// Sites and racks are named by their indexes in [`Domains`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain {
    Site(usize),
    Rack(usize),
    Broker(BrokerId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Location {
    pub site: usize,
    pub rack: Option<usize>,
}

/// How many other replicas, or votes, would be lost together with one. Less is better, and the site matters first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    pub in_site: usize,
    pub in_rack: usize,
}

impl Crowding {
    /// Whether neither the site nor the rack is more crowded than with `other`.
    pub fn is_within(self, other: Crowding) -> bool {
        self.in_site <= other.in_site && self.in_rack <= other.in_rack
    }
}

impl Location {
    pub fn crowding(self, others: impl Iterator<Item = Location> + Clone) -> Crowding {
        let near = others.filter(|other| other.site == self.site);
        let in_rack = |rack| near.clone().filter(|other| other.rack == Some(rack)).count();
        let in_fullest = || near.clone().filter_map(|other| other.rack).map(in_rack).max().unwrap_or(0);
        Crowding { in_site: near.clone().count(), in_rack: self.rack.map_or_else(in_fullest, in_rack) }
    }
}

/// Where the brokers of one image stand.
#[derive(Clone, Debug)]
pub struct Domains {
    locations: BTreeMap<BrokerId, Location>,
    sites: Vec<Option<String>>,
    racks: Vec<String>,
}

impl Domains {
    pub fn of(image: &Image) -> Domains {
        let (mut sites, mut racks) = (Vec::new(), Vec::new());
        let placed = LazyCell::new(|| image.placed_sites());
        let locations = image.brokers().values().map(|broker| {
            let is_site = |site: &&str| broker.rack.as_deref() != Some(*site) || placed.contains(*site);
            let site = index_of(&mut sites, broker.site().filter(is_site).map(str::to_owned));
            (broker.id, Location { site, rack: broker.rack.clone().map(|rack| index_of(&mut racks, rack)) })
        });
        Domains { locations: locations.collect(), sites, racks }
    }

    /// A broker that has not registered yet has no rack.
    pub fn location(&self, broker: BrokerId) -> Location {
        self.locations.get(&broker).copied().unwrap_or(Location { site: self.sites.len(), rack: None })
    }

    /// The crowding of `broker` among the others of `brokers`.
    pub fn crowding<'a>(&self, broker: BrokerId, brokers: impl Iterator<Item = &'a BrokerId> + Clone) -> Crowding {
        self.location(broker).crowding(brokers.filter(|other| **other != broker).map(|other| self.location(*other)))
    }

    pub fn site_count(&self) -> usize {
        self.sites.len()
    }

    pub fn rack_count(&self) -> usize {
        self.racks.len()
    }

    pub fn site_name(&self, site: usize) -> Option<&str> {
        self.sites.get(site)?.as_deref()
    }

    /// The domains that hold the broker, the largest first. The only site or rack is the whole cluster, and is left out.
    /// So is a rack that has the name of its site.
    pub fn around(&self, broker: BrokerId) -> impl Iterator<Item = Domain> + use<> {
        let Location { site, rack } = self.location(broker);
        let name = self.site_name(site).filter(|_| self.sites.len() > 1);
        let rack = rack.filter(|rack| self.racks.len() > 1 && name != Some(&self.racks[*rack]));
        [name.map(|_| Domain::Site(site)), rack.map(Domain::Rack), Some(Domain::Broker(broker))].into_iter().flatten()
    }

    pub fn holds(&self, domain: Domain, broker: BrokerId) -> bool {
        match domain {
            Domain::Site(site) => self.location(broker).site == site,
            Domain::Rack(rack) => self.location(broker).rack == Some(rack),
            Domain::Broker(id) => broker == id,
        }
    }

    /// How many of `brokers` the domain holds.
    pub fn count<'a>(&self, domain: Domain, brokers: impl IntoIterator<Item = &'a BrokerId>) -> usize {
        brokers.into_iter().filter(|broker| self.holds(domain, **broker)).count()
    }

    /// The kind of a domain and its name, such as `rack` and `east/r1`.
    pub fn describe(&self, domain: Domain) -> (&'static str, String) {
        match domain {
            Domain::Site(site) => ("site", self.site_name(site).unwrap_or_default().to_owned()),
            Domain::Rack(rack) => ("rack", self.racks[rack].clone()),
            Domain::Broker(id) => ("broker", id.0.to_string()),
        }
    }

    /// For each site, whether it is a *home* of the topics without a placement. The homes are the sites of the voters, so
    /// only an operator can add one: producers must not wait for a site that has merely joined. Earlier releases spread such
    /// topics over all sites, so in their clusters a site that holds its share is a home too.
    pub fn homes(&self, image: &Image) -> Vec<bool> {
        if self.sites.len() < 2 {
            return vec![true; self.sites.len()];
        }
        // A site that only stands in for the voter of another is no home.
        let (goal, seats) =
            (image.voter_goal().map(|goal| &goal.sites).filter(|sites| !sites.is_empty()), image.seats());
        let should_vote = |broker: BrokerId| match goal {
            Some(sites) => sites.iter().any(|site| site == image.site(broker).unwrap_or_default()),
            None => seats.contains(&broker),
        };
        let unplaced = image.listed_topics().take_while(|_| image.has_earlier_layout());
        let unplaced = unplaced.filter(|it| !it.is_pinned && image.placement(&it.configs).is_none());
        let counts = PartitionCountsByBroker::default().with_topics(unplaced, 1);
        let most = self.locations.keys().map(|broker| counts.of(*broker).replicas).max().unwrap_or(0);
        let mut homes = vec![false; self.sites.len()];
        for (broker, location) in &self.locations {
            homes[location.site] |= should_vote(*broker) || most > 0 && 2 * counts.of(*broker).replicas >= most;
        }
        homes
    }

    /// The homes between which replicas may move. The site without a name is left out: while an operator renames the racks
    /// one by one, it stands for the same place as another.
    pub fn named_homes(&self, image: &Image) -> Vec<bool> {
        self.homes(image).into_iter().zip(&self.sites).map(|(is_home, name)| is_home && name.is_some()).collect()
    }

    /// The sites that get no replicas and have none, each with its brokers.
    pub fn unused_sites(&self, image: &Image) -> Vec<(Option<&str>, Vec<BrokerId>)> {
        let placed = LazyCell::new(|| image.placed_sites());
        let others = self.homes(image).into_iter().enumerate().filter(|(_, is_home)| !is_home);
        let unnamed = others.filter(|(site, _)| self.site_name(*site).is_none_or(|name| !placed.contains(name)));
        let with_brokers = unnamed.map(|(site, _)| {
            let there = self.locations.iter().filter(|(_, location)| location.site == site);
            (self.site_name(site), Vec::from_iter(there.map(|(broker, _)| *broker)))
        });
        with_brokers.filter(|(_, brokers)| !brokers.iter().any(|it| image.replica_counts().contains_key(it))).collect()
    }
}

fn index_of<T: PartialEq>(known: &mut Vec<T>, name: T) -> usize {
    known.iter().position(|other| *other == name).unwrap_or_else(|| {
        known.push(name);
        known.len() - 1
    })
}

impl Image {
    fn placed_sites(&self) -> BTreeSet<String> {
        self.placements().flat_map(|placement| placement.sites().to_vec()).map(|it| it.site).collect()
    }

    /// Whether an earlier release has created the cluster. It let replicas crowd a site, or a rack while none was free of
    /// them. That layout stays, so that an upgrade moves nothing.
    pub fn has_earlier_layout(&self) -> bool {
        !self.was_created_with_choices()
    }

    /// Whether two replicas share the largest failure domain whose loss leaves the partition a replica: a site, or else a
    /// rack.
    pub fn fail_together(&self, partition: &Partition, one: BrokerId, other: BrokerId) -> bool {
        let rack = |broker| self.brokers().get(&broker)?.rack.as_deref();
        if partition.replicas.iter().any(|broker| !self.share_site(one, *broker)) {
            return self.site(one).is_some() && self.share_site(one, other);
        }
        let spans_racks = partition.replicas.iter().any(|broker| rack(*broker) != rack(one));
        spans_racks && rack(one).is_some() && rack(one) == rack(other)
    }
}
