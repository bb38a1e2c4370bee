//! Grows, shrinks and loads random fleets. After each step the balancer must come to rest, without having lowered what
//! any partition survives, and after nearly the fewest moves.

use std::collections::BTreeMap;

use metadata::image::{DRAINING, Partition};
use metadata::survival::weaknesses;
use model::{BrokerId, PartitionId};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::GIB;
use crate::rig::Rig;

const BROKERS_MAX: usize = 60;

/// The ways to name racks. The first three of each create the cluster.
const RACKS: [&[&str]; 7] = [
    &["", "", ""],
    &["a", "a", "a", "b"],
    &["a", "a", "a", "b", "c", "d"],
    &["a", "b", "c"],
    &["a", "b", "a", "b", ""],
    &["east/a", "east/b", "east/c", "west/a", "west/b"],
    &["a/1", "b/1", "c/1", "a/2", "b/2"],
];

#[derive(Clone, Debug)]
enum Step {
    /// Brokers join, in the racks of these numbers.
    Grow(Vec<usize>),
    Drain(Vec<usize>),
    Create {
        topics: usize,
        partitions: i32,
        factor: i16,
    },
    Pin(usize),
    /// Sizes and rates, repeated over the partitions.
    Load(Vec<(u64, u64)>),
}

fn step() -> impl Strategy<Value = Step> {
    let create = (1..4_usize, 1..100, 1..6_i16);
    prop_oneof![
        3 => vec(0..30_usize, 1..25).prop_map(Step::Grow),
        2 => vec(0..BROKERS_MAX, 1..4).prop_map(Step::Drain),
        2 => create.prop_map(|(topics, partitions, factor)| Step::Create { topics, partitions, factor }),
        1 => (0..BROKERS_MAX).prop_map(Step::Pin),
        1 => vec((0..4_u64, 0..4_u64), 1..8).prop_map(Step::Load),
    ]
}

struct Fleet {
    rig: Rig,
    racks: &'static [&'static str],
}

type Assignment = BTreeMap<PartitionId, Partition>;

impl Fleet {
    fn staying(&self) -> Vec<i32> {
        self.rig.image.brokers().keys().filter(|id| !self.rig.image.is_draining(**id)).map(|id| id.0).collect()
    }

    fn assignment(&self) -> Assignment {
        self.rig.partitions().map(|(id, partition)| (id, partition.clone())).collect()
    }

    fn take(&mut self, step: &Step) {
        let (staying, rig) = (self.staying(), &mut self.rig);
        let name = |rig: &Rig, nth: usize| format!("t{}", rig.image.topic_count() + nth);
        match step {
            Step::Grow(racks) => {
                let ids = rig.image.brokers().len() as i32 + 1..=BROKERS_MAX as i32;
                ids.zip(racks).for_each(|(id, rack)| rig.start(id, self.racks[rack % self.racks.len()]));
            }
            Step::Drain(brokers) => {
                // A drain that cannot work is refused.
                brokers.iter().for_each(|nth| _ = rig.set(Some(staying[nth % staying.len()]), DRAINING, "true"));
            }
            Step::Create { topics, partitions, factor } => {
                let names = Vec::from_iter((0..*topics).map(|nth| name(rig, nth)));
                rig.create(&names, *partitions, (*factor).min(staying.len() as i16));
            }
            Step::Pin(first) => {
                let brokers = staying.iter().copied().cycle().skip(*first).take(staying.len().min(2));
                rig.pin(&name(rig, 0), 2, &Vec::from_iter(brokers));
            }
            Step::Load(loads) => {
                let loads = loads.iter().cycle().map(|(size, rate)| (size.pow(3) * GIB, rate.pow(3) << 20));
                rig.loads = rig.partitions().map(|(id, _)| id).zip(loads).collect();
            }
        }
    }

    fn rack(&self, broker: &BrokerId) -> &str {
        self.rig.image.brokers()[broker].rack.as_deref().unwrap_or_default()
    }

    fn sites(&self, partition: &Partition) -> Vec<&str> {
        let mut sites =
            Vec::from_iter(partition.replicas.iter().filter_map(|it| Some(self.rack(it).split_once('/')?.0)));
        sites.sort_unstable();
        sites
    }

    /// The most replicas that the loss of one rack may take. A broker without a rack may stand in any.
    fn worst_loss(&self, partition: &Partition) -> usize {
        let racks = Vec::from_iter(partition.replicas.iter().map(|broker| self.rack(broker)));
        let lost_with = |lost: &&str| racks.iter().filter(|rack| rack.is_empty() || *rack == lost).count();
        racks.iter().map(lost_with).max().unwrap()
    }

    fn check_survival(&self, before: &Assignment) {
        for (id, now) in self.rig.partitions() {
            let earlier = &before[&id];
            assert_eq!((now.replicas.len(), now.isr.len()), (earlier.replicas.len(), earlier.replicas.len()));
            if earlier.replicas.iter().any(|broker| self.rig.image.is_draining(*broker)) {
                continue;
            }
            let [sites, earlier_sites] = [now, earlier].map(|it| self.sites(it));
            let fullest = |sites: &[&str]| sites.chunk_by(|one, next| one == next).map(<[_]>::len).max();
            let has_several_homes =
                self.racks[0].split_once('/').is_some_and(|(site, _)| !self.racks[1].starts_with(site));
            let keeps_sites = sites == earlier_sites || has_several_homes && fullest(&sites) <= fullest(&earlier_sites);
            assert!(keeps_sites, "{earlier:?} has become {now:?}");
            assert!(self.worst_loss(now) <= self.worst_loss(earlier), "{earlier:?} has become {now:?}");
            assert!(!self.rig.image.topic(id.topic_id).unwrap().is_pinned || now.replicas == earlier.replicas);
        }
        assert_eq!(weaknesses(&self.rig.image, |_| 2), []);
        let is_drained = |broker: &BrokerId| self.rig.image.is_draining(*broker);
        let left = self.rig.partitions().flat_map(|(_, it)| &it.replicas).filter(|it| is_drained(it)).count();
        assert_eq!(left as u64, self.rig.describe().stuck_count, "only replicas that are reported stay");
    }

    /// No fewer moves give each broker its new number of replicas, and no fewer give each partition its new racks.
    fn fewest_moves(&self, before: &Assignment, counts_before: &[usize]) -> usize {
        let to_even = counts_before.iter().zip(self.rig.replicas("")).map(|(before, now)| before.saturating_sub(now));
        let to_spread = self.rig.partitions().map(|(id, now)| {
            let stays = |broker: &&BrokerId| !self.rig.image.is_draining(**broker);
            let mut racks = Vec::from_iter(before[&id].replicas.iter().filter(stays).map(|it| self.rack(it)));
            let mut is_kept =
                |broker: &&BrokerId| racks.iter().position(|it| *it == self.rack(broker)).map(|it| racks.remove(it));
            now.replicas.iter().filter(|broker| is_kept(broker).is_none()).count()
        });
        to_even.sum::<usize>().max(to_spread.sum())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), max_shrink_iters: 50, ..ProptestConfig::with_cases(60) })]

    #[test]
    fn any_fleet_comes_to_rest_survives_no_less_and_moves_little(kind in 0..RACKS.len(), steps in vec(step(), 2..8)) {
        let mut fleet = Fleet { rig: Rig::new(&RACKS[kind][..3]), racks: RACKS[kind] };
        fleet.rig.rules.balancer.copies_per_broker = 20;
        fleet.rig.create(&["first"], 60, 3);
        for step in &steps {
            fleet.take(step);
            let (before, counts, copied) = (fleet.assignment(), fleet.rig.replicas(""), fleet.rig.copied);
            if !fleet.rig.loads.is_empty() {
                // Loads count in full only after half an hour.
                fleet.rig.run(1_800);
            }
            fleet.rig.settle();
            fleet.check_survival(&before);
            let (copied, fewest) = (fleet.rig.copied - copied, fleet.fewest_moves(&before, &counts));
            // Sizes and rates are evened out by exchanges, which no count shows.
            prop_assert!(!fleet.rig.loads.is_empty() || copied <= fewest * 3 / 2 + 5, "{copied} moves, not {fewest}");
        }
        let version = fleet.rig.image.version();
        fleet.rig.run(300);
        prop_assert_eq!(fleet.rig.image.version(), version);
    }
}
