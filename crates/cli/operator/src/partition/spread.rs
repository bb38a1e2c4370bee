//! Chooses the brokers for partitions that change their replication factor, or must keep to some brokers. Pure.
//!
//! *Invariants*: no replica is copied while a present one would do. Replicas that are in sync and undamaged stay first.
//! Among equals, the replicas span as many sites and racks as they can, and go to the brokers with the fewest.

use std::collections::BTreeMap;

use super::file::Target;
use crate::survey::{Partition, Survey};

/// A target is shorter than its `factor` if too few brokers are `allowed` for it.
pub(super) fn spread(
    survey: &Survey,
    partitions: &[&Partition],
    factor: impl Fn(&Partition) -> usize,
    allowed: impl Fn(&Partition, i32) -> bool,
) -> Vec<Target> {
    let rack = |broker: i32| survey.broker(broker).and_then(|it| it.rack.as_deref());
    let mut loads = BTreeMap::<i32, usize>::new();
    survey.partitions.iter().flat_map(Partition::target).for_each(|broker| *loads.entry(broker).or_default() += 1);
    let mut targets = Vec::new();
    for of_topic in partitions.chunk_by(|one, next| one.topic == next.topic) {
        // A topic's own load counts first, or an empty broker would get all of its partitions.
        let mut topic_loads = BTreeMap::<i32, usize>::new();
        of_topic.iter().flat_map(|it| it.target()).for_each(|broker| *topic_loads.entry(broker).or_default() += 1);
        for it in of_topic {
            let (present, mut chosen) = (it.target(), Vec::new());
            for _ in 0..factor(it) {
                let free = survey.brokers.iter().map(|it| it.id).filter(|id| !chosen.contains(id) && allowed(it, *id));
                let best = free.min_by_key(|id| {
                    let is_sound = it.isr.contains(id) && it.damaged.iter().all(|damaged| damaged.broker != *id);
                    let in_site = chosen.iter().filter(|other| survey.site(**other) == survey.site(*id)).count();
                    let in_rack = chosen.iter().filter(|other| rack(**other) == rack(*id)).count();
                    let load = [&topic_loads, &loads].map(|loads| loads.get(id).copied().unwrap_or(0));
                    (!it.replicas.contains(id), !is_sound, in_site, in_rack, present.first() != Some(id), load)
                });
                chosen.extend(best);
            }
            for loads in [&mut loads, &mut topic_loads] {
                present.iter().for_each(|broker| *loads.entry(*broker).or_default() -= 1);
                chosen.iter().for_each(|broker| *loads.entry(*broker).or_default() += 1);
            }
            chosen.sort_by_key(|id| present.iter().position(|it| it == id).unwrap_or(usize::MAX));
            targets.push(Target::new(it, chosen));
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::Broker;

    /// Brokers 1 and 2 share a rack, and so do 3 and 4.
    fn chosen(replicas: &[i32], isr: &[i32], factor: usize) -> Vec<Vec<i32>> {
        let broker = |id: i32| Broker { id, address: String::new(), rack: Some((id > 2).to_string()), fenced: false };
        let partitions = vec![Partition { replicas: replicas.to_vec(), isr: isr.to_vec(), ..Partition::default() }; 2];
        let survey =
            Survey { cluster_id: String::new(), controller: None, brokers: (1..=4).map(broker).collect(), partitions };
        let targets = spread(&survey, &Vec::from_iter(&survey.partitions), |_| factor, |_, _| true);
        targets.into_iter().map(|it| it.replicas).collect()
    }

    #[test]
    fn new_replicas_go_to_other_racks_in_turn() {
        assert_eq!(chosen(&[2], &[2], 2), [[2, 3], [2, 4]]);
    }

    #[test]
    fn fewer_replicas_keep_those_in_sync_then_the_racks_and_the_leader() {
        assert_eq!(chosen(&[2, 1, 3], &[2, 1, 3], 2)[0], [2, 3]);
        assert_eq!(chosen(&[3, 2, 1], &[2, 1], 2)[0], [2, 1]);
    }
}
