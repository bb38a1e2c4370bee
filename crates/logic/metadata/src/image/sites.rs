//! Sites (data centres), and a topic's placement: how many replicas it has in each site.
//!
//! *Which core*: any. Pure.
//! *Invariants*: a placement names each site once, and its first site is synchronous.
//! *Not here*: choosing the brokers (`controller::placement`, the balancer), changing roles (`controller::reassign`).

use std::fmt;

use model::BrokerId;

use super::{Broker, BrokerList, Configs, Image};

/// The config of a topic, and its default for all brokers.
pub const PLACEMENT: &str = "replica.placement";
/// The config of all brokers that overrides which site of a placement leads.
pub const ACTIVE_SITE: &str = "active.site";
const SITES_MAX: usize = 8;

/// The site of a rack such as `east/r1` or `/east/r1`.
pub fn site_of(rack: &str) -> &str {
    rack.split('/').find(|part| !part.is_empty()).unwrap_or(rack)
}

/// The sites of each partition's replicas. The leader is in the first one while it can be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement(Vec<SiteReplicas>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteReplicas {
    pub site: String,
    pub count: usize,
    pub is_asynchronous: bool,
}

impl Placement {
    /// Parses `SITE:COUNT[:async],...`. An empty text is no placement.
    ///
    /// # Errors
    /// The text says what is wrong.
    pub fn parse(text: &str) -> Result<Option<Placement>, String> {
        let mut sites: Vec<SiteReplicas> = Vec::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (site, count, is_asynchronous) = match part.split(':').map(str::trim).collect::<Vec<_>>()[..] {
                [site, count] => (site, count, false),
                [site, count, "async"] => (site, count, true),
                _ => return Err(format!("{part} is neither SITE:COUNT nor SITE:COUNT:async")),
            };
            let count = count.parse::<u8>().ok().filter(|count| *count > 0).map(usize::from);
            let count = count.ok_or_else(|| format!("{part}: the number of replicas must be from 1 to 255"))?;
            if site.is_empty() || site.contains('/') {
                return Err(format!("{part}: a site is the part of broker.rack before the first /"));
            } else if sites.iter().any(|other| other.site == site) {
                return Err(format!("it names {site} twice"));
            } else if sites.is_empty() && is_asynchronous {
                return Err("the first site has the leaders, so it cannot be async".to_owned());
            } else if sites.len() == SITES_MAX {
                return Err(format!("it names more than {SITES_MAX} sites"));
            }
            sites.push(SiteReplicas { site: site.to_owned(), count, is_asynchronous });
        }
        Ok((!sites.is_empty()).then_some(Placement(sites)))
    }

    pub fn sites(&self) -> &[SiteReplicas] {
        &self.0
    }

    /// The placement in which `site`, if it is named, has changed places and roles with the first site.
    #[must_use]
    pub fn led_by(mut self, site: &str) -> Placement {
        if let Some(place) = self.0.iter().position(|it| it.site == site) {
            self.0[0].is_asynchronous = std::mem::take(&mut self.0[place].is_asynchronous);
            self.0.swap(0, place);
        }
        self
    }

    /// The number of replicas: of all, and of the synchronous ones.
    pub(crate) fn counts(&self) -> [usize; 2] {
        let synchronous = self.0.iter().filter(|it| !it.is_asynchronous);
        [self.0.iter().map(|it| it.count).sum(), synchronous.map(|it| it.count).sum()]
    }

    /// Those of `replicas` that are in asynchronous sites.
    pub(crate) fn asynchronous(&self, image: &Image, replicas: &[BrokerId]) -> BrokerList {
        let is_in =
            |broker: &BrokerId| self.0.iter().any(|it| it.is_asynchronous && image.is_in_site(*broker, &it.site));
        replicas.iter().copied().filter(is_in).collect()
    }

    /// Whether the replicas are as many in each site as they should be, with the preferred leader in the first.
    pub(crate) fn is_met_by(&self, image: &Image, replicas: &[BrokerId]) -> bool {
        let count_in = |site| replicas.iter().filter(|broker| image.is_in_site(**broker, site)).count();
        replicas.len() == self.counts()[0]
            && image.is_in_site(replicas[0], &self.0[0].site)
            && self.0.iter().all(|it| count_in(&it.site) == it.count)
    }

    /// Checks that each site has enough brokers among those that `stay`.
    pub(crate) fn check(&self, image: &Image, stay: impl Fn(BrokerId) -> bool) -> Result<(), String> {
        let staying = |site| image.brokers().keys().filter(|id| image.is_in_site(**id, site) && stay(**id)).count();
        let Some(SiteReplicas { site, count, .. }) = self.0.iter().find(|it| staying(&it.site) < it.count) else {
            return Ok(());
        };
        let why = match image.brokers().keys().any(|id| image.is_in_site(*id, site)) {
            true => format!("it needs {count} broker(s) in {site}, and only {} can take replicas", staying(site)),
            false => format!("no broker's broker.rack is {site} or begins with {site}/"),
        };
        Err(format!("{PLACEMENT}={self} cannot be met: {why}"))
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text =
            |it: &SiteReplicas| format!("{}:{}{}", it.site, it.count, if it.is_asynchronous { ":async" } else { "" });
        f.write_str(&self.0.iter().map(text).collect::<Vec<_>>().join(","))
    }
}

impl Broker {
    pub fn site(&self) -> Option<&str> {
        self.rack.as_deref().map(site_of)
    }
}

impl Image {
    /// The placement in force for a topic with these configs.
    pub fn placement(&self, configs: &Configs) -> Option<Placement> {
        let of_all = |name| self.broker_configs(None)?.get(name);
        let placement = Placement::parse(configs.get(PLACEMENT).or_else(|| of_all(PLACEMENT))?).ok()??;
        Some(placement.led_by(of_all(ACTIVE_SITE).map_or("", |site| site.trim())))
    }

    /// The default placement, and those of topics.
    pub fn placements(&self) -> impl Iterator<Item = Placement> {
        let placed = self.topics().filter(|topic| topic.configs.contains_key(PLACEMENT));
        self.placement(&Configs::new()).into_iter().chain(placed.filter_map(|topic| self.placement(&topic.configs)))
    }

    pub fn site(&self, broker: BrokerId) -> Option<&str> {
        self.brokers().get(&broker)?.site()
    }

    pub(crate) fn is_in_site(&self, broker: BrokerId, site: &str) -> bool {
        self.site(broker) == Some(site)
    }

    pub fn share_site(&self, one: BrokerId, other: BrokerId) -> bool {
        self.site(one) == self.site(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_is_read_as_people_write_it() {
        let read = |text| Placement::parse(text).map(|placement| placement.map(|it| it.to_string()));
        assert_eq!(read(" east : 3, west:2:async,"), Ok(Some("east:3,west:2:async".to_owned())));
        assert_eq!(read(" "), Ok(None));
        for (text, why) in [
            ("east", "neither SITE:COUNT"),
            ("east:1:asynch", "neither SITE:COUNT"),
            ("east:0", "from 1 to 255"),
            ("east/a:1", "before the first /"),
            ("east:1,east:2", "twice"),
            ("west:1:async,east:1", "cannot be async"),
        ] {
            assert!(read(text).is_err_and(|error| error.contains(why)), "{text}");
        }
    }

    #[test]
    fn the_active_site_changes_places_and_roles_with_the_first() {
        let led_by = |text, site| Placement::parse(text).unwrap().unwrap().led_by(site).to_string();
        assert_eq!(led_by("east:3,west:2:async", "west"), "west:2,east:3:async");
        assert_eq!(led_by("east:2,west:2", "west"), "west:2,east:2");
        assert_eq!(led_by("east:3,west:2:async", "east"), "east:3,west:2:async");
        assert_eq!(led_by("east:3,west:2:async", "north"), "east:3,west:2:async");
        assert_eq!(["east", "east/a", "/east/a/b"].map(site_of), ["east"; 3]);
    }
}
