//! Failure domains: a broker is in a rack, and a rack is in a site. Each of the three can be lost as a whole.
//!
//! *Which core*: any. Pure.
//! *Invariants*: racks are grouped into sites only once a placement is set, or a rack has the form `SITE/RACK`. Until
//! then all brokers share one site without a name. After that, only the brokers without a rack do.
//! *Not here*: what a loss would stop (`survival`).
//! *Why* a broker without a rack counts as standing in the fullest one: it may. As a rack of its own, it would get a
//! replica of every partition.

use std::collections::BTreeMap;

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
        let (has_sites, mut sites, mut racks) = (image.has_sites(), Vec::new(), Vec::new());
        let locations = image.brokers().values().map(|broker| {
            let site = index_of(&mut sites, broker.site().filter(|_| has_sites).map(str::to_owned));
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

    /// For each site, whether it is a *home* of the topics without a placement. The homes are the sites that hold such
    /// topics already. If the voters span sites, or there is no such topic, the voters' sites are homes too. A site that
    /// has merely joined is none, because producers would wait for it.
    pub fn homes(&self, image: &Image) -> Vec<bool> {
        if self.sites.len() < 2 {
            return vec![true; self.sites.len()];
        }
        let unplaced = image.listed_topics().filter(|it| !it.is_pinned && image.placement(&it.configs).is_none());
        let counts = PartitionCountsByBroker::default().with_topics(unplaced, 1);
        let most = self.locations.keys().map(|broker| counts.of(*broker).replicas).max().unwrap_or(0);
        let votes = self.voter_sites(image);
        let votes_count = most == 0 || votes.iter().filter(|has_votes| **has_votes).count() > 1;
        let mut homes = if votes_count { votes } else { vec![false; self.sites.len()] };
        // A few replicas that an operator has moved there make no site a home.
        for (broker, location) in self.locations.iter().filter(|_| most > 0) {
            homes[location.site] |= 2 * counts.of(*broker).replicas >= most;
        }
        homes
    }

    /// For each site, whether it should have a vote. A site that only stands in for another should not.
    fn voter_sites(&self, image: &Image) -> Vec<bool> {
        let goal = image.voter_goal().map(|goal| &goal.sites).filter(|sites| !sites.is_empty());
        let has_vote = |site| match goal {
            Some(wanted) => wanted.iter().any(|name| name == self.site_name(site).unwrap_or_default()),
            None => self.count(Domain::Site(site), &image.seats()) > 0,
        };
        (0..self.sites.len()).map(has_vote).collect()
    }
}

fn index_of<T: PartialEq>(known: &mut Vec<T>, name: T) -> usize {
    known.iter().position(|other| *other == name).unwrap_or_else(|| {
        known.push(name);
        known.len() - 1
    })
}

impl Image {
    /// Whether racks are grouped into sites. Otherwise a rack such as `r1` is only a rack.
    pub fn has_sites(&self) -> bool {
        let brokers = || self.brokers().values();
        brokers().any(|broker| broker.site() != broker.rack.as_deref())
            || brokers().any(|broker| broker.rack.is_some()) && self.placements().next().is_some()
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
