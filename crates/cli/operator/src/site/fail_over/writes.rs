//! Finds the topics that a failover leaves with too few replicas for acks=-1, or with only one.
//!
//! *Why* it goes by the placements: the replicas get their new roles only some time after the elections.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::Client;
use metadata::image::{PLACEMENT, Placement, SiteReplicas};
use serde::Serialize;

use crate::Failure;
use crate::survey::{self, Survey};

#[derive(Default, Serialize)]
pub(super) struct Writes {
    /// The topics that refuse acks=-1, each with the highest `min.insync.replicas` that it can meet.
    refusing: BTreeMap<String, usize>,
    /// The topics that acknowledge records which are on only one disk.
    single_copy: BTreeSet<String>,
}

impl Writes {
    pub(super) fn foresee(client: &mut Client, survey: &Survey, from: &str, to: &str) -> Result<Writes, Failure> {
        let is_lost = |broker: &i32| survey.site(*broker) == Some(from);
        let affected = || survey.partitions.iter().filter(|it| it.replicas.iter().any(is_lost));
        let topics = affected().map(|it| it.topic.as_str()).collect();
        let minimums = survey::minimums(client, affected())?;
        let placements =
            survey::configs(client, topics, PLACEMENT, |text| Some(Placement::parse(text).ok()??.led_by(to)))?;
        let mut writes = Writes::default();
        for it in affected() {
            let sites = placements.get(&it.topic).map_or(&[][..], Placement::sites);
            let is_in = |broker: i32, site: &SiteReplicas| survey.site(broker) == Some(&site.site);
            let is_synchronous = |broker: &i32| !sites.iter().any(|site| site.is_asynchronous && is_in(*broker, site));
            let synchronous = Vec::from_iter(it.replicas.iter().copied().filter(is_synchronous));
            let left = synchronous.iter().filter(|broker| !it.offline.contains(broker)).count();
            writes.add(&it.topic, left, synchronous.len().min(minimums.get(&it.topic).copied().unwrap_or(1)));
        }
        Ok(writes)
    }

    /// A partition has `left` working synchronous replicas, and acks=-1 takes `needed`.
    fn add(&mut self, topic: &str, left: usize, needed: usize) {
        if (1..needed).contains(&left) {
            self.refusing.entry(topic.to_owned()).and_modify(|least| *least = left.min(*least)).or_insert(left);
        } else if left == 1 {
            self.single_copy.insert(topic.to_owned());
        }
    }

    pub(super) fn advice(&self) -> impl Iterator<Item = String> {
        let refusing = self.refusing.iter().map(|(topic, left)| {
            format!(
                "{topic} refuses acks=-1 until you run: chronik topic alter {topic} --set min.insync.replicas={left}"
            )
        });
        refusing.chain(self.single_copy.iter().map(|topic| {
            format!("{topic} keeps new records on only one disk: give it more replicas (see docs/operate/sites.md)")
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_suits_the_weakest_partition_of_a_topic() {
        let mut writes = Writes::default();
        for (topic, left, needed) in [("a", 1, 3), ("a", 2, 3), ("b", 1, 1), ("whole", 2, 2), ("stranded", 0, 2)] {
            writes.add(topic, left, needed);
        }
        let [refusing, single] = &Vec::from_iter(writes.advice())[..] else { panic!("two topics need advice") };
        assert!(refusing.ends_with("alter a --set min.insync.replicas=1") && single.starts_with("b keeps"));
    }
}
