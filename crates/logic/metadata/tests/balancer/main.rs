//! What the balancer makes of whole clusters, together with reassignments and the return to preferred leaders.
//!
//! *Why* not unit tests: large clusters need the optimised library.

#![allow(clippy::unwrap_used, reason = "a test may")]

mod disks;
mod domains;
mod fleets;
mod leaders;
mod pauses;
mod rig;

use std::collections::BTreeSet;

use metadata::change::{Action, Change, DeclareDefaults, SetFeature};
use metadata::controller::CONSUMER_OFFSETS;
use metadata::controller::balancer::{MODE, Mode};
use metadata::image::{DRAINING, Partition};
use model::{BrokerId, PartitionId, ReplicationDefaults};

use rig::{ABSENCE, Rig};

const GIB: u64 = 1 << 30;

fn spread(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

/// Three brokers with a topic of nine partitions, and a fourth that has just joined.
fn grown() -> Rig {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 9, 3);
    rig.start(4, "");
    rig
}

fn racks_of(rig: &Rig, partition: &Partition) -> usize {
    partition.replicas.iter().map(|id| &rig.image.brokers()[id].rack).collect::<BTreeSet<_>>().len()
}

#[test]
fn a_fourth_broker_gets_its_share_of_each_topic_and_of_the_committed_offsets() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 9, 3);
    rig.create(&["others"], 2, 3);
    rig.create(&[CONSUMER_OFFSETS], 50, 3);
    rig.settle();
    assert_eq!((rig.copied, rig.elected), (0, 0));
    rig.start(4, "");
    rig.settle();
    for prefix in ["orders", "o", CONSUMER_OFFSETS] {
        assert!(spread(&rig.leaders(prefix)) <= 1, "{prefix}: {:?}", rig.leaders(prefix));
    }
    assert_eq!((spread(&rig.replicas("o")), spread(&rig.replicas(CONSUMER_OFFSETS))), (1, 1));
    assert_eq!(rig.copied, 33 / 4 + 150 / 4);
}

#[test]
fn the_leaders_of_new_topics_stay_where_they_were_placed() {
    for earlier in 0..6 {
        let mut rig = Rig::new(&[""; 3]);
        for topic in 0..earlier + 6 {
            if topic == earlier {
                rig.create(&[CONSUMER_OFFSETS], 50, 3);
            }
            rig.create(&[format!("t{topic}")], 1, 3);
            rig.settle();
        }
        assert_eq!((rig.copied, rig.elected), (0, 0), "{earlier} topics came before the committed offsets");
    }
}

#[test]
fn topics_of_mixed_sizes_stay_where_they_were_placed() {
    for racks in [&[""; 3][..], &[""; 4], &[""; 5], &[""; 7], &["a", "b", "c", "a", "b", "c"]] {
        for factor in 1..=3 {
            let mut rig = Rig::new(racks);
            for (topic, partitions) in [1, 2, 4, 1, 1, 7, 3, 2, 12, 1, 5, 2, 4, 4].into_iter().enumerate() {
                rig.create(&[format!("t{topic}")], partitions, factor);
                if topic % 3 == 0 {
                    rig.grow(&format!("t{topic}"), partitions + 2);
                }
                rig.settle();
            }
            // Where followers can be chosen, the broker that must lead next may already have the most replicas.
            let allowed = if factor == 1 || factor as usize == racks.len() { 0 } else { 4 };
            assert!(rig.copied + rig.elected <= allowed, "{racks:?} x {factor}: {} and {}", rig.copied, rig.elected);
        }
    }
}

#[test]
fn a_broker_that_has_just_restarted_gets_no_more_than_its_share_of_new_leaders() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["old"], 9, 3);
    rig.start(1, "");
    assert_eq!(rig.leaders("old")[0], 0);
    rig.create(&["new1", "new2", "new3"], 1, 3);
    assert_eq!(rig.leaders("new"), [1, 1, 1]);
}

/// `cargo test -p metadata fewest -- --nocapture` prints the figures.
#[test]
fn ten_brokers_are_added_to_fifty_with_nearly_the_fewest_moves() {
    let mut rig = Rig::new(&["a", "b", "c", "d", "e"].repeat(10));
    rig.rules.balancer.copies_per_broker = 5;
    for (batch, partitions) in [10, 20, 50, 50, 100, 100, 200, 500, 1000, 10_000].into_iter().enumerate() {
        rig.create(&Vec::from_iter((0..10_000 / partitions).map(|topic| format!("t{batch}-{topic}"))), partitions, 3);
    }
    let before = rig.replicas("");
    (51..=60).zip(["a", "b", "c", "d", "e"].repeat(2)).for_each(|(broker, rack)| rig.start(broker, rack));
    rig.run(30);
    rig.fail_over();
    rig.settle();
    let (replicas, leaders) = (rig.replicas(""), rig.leaders(""));
    // No fewer moves lead to these counts. An exactly even cluster would take at least 50,000.
    let fewest: usize = before.iter().zip(&replicas).map(|(before, after)| before.saturating_sub(*after)).sum();
    let ratio = rig.copied as f64 / fewest as f64;
    println!("{} replicas moved, {ratio:.3} times the fewest; {} leaders moved", rig.copied, rig.elected);
    println!("brokers differ by {} of 5,000 replicas and {} of 1,667 leaders", spread(&replicas), spread(&leaders));
    assert!(ratio <= 1.05, "{ratio}");
    assert!(spread(&replicas) <= 101 && spread(&leaders) <= 50, "{replicas:?} {leaders:?}");
    assert!(rig.partitions().all(|(_, partition)| racks_of(&rig, partition) == 3));
}

#[test]
fn busy_partitions_get_different_leaders_without_a_copy_but_a_burst_moves_nothing() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 9, 3);
    let busy: Vec<PartitionId> =
        rig.partitions().filter(|it| it.1.leader == Some(BrokerId(1))).map(|it| it.0).collect();
    rig.loads = busy.iter().map(|id| (*id, (GIB, 1 << 20))).collect();
    rig.run(20);
    rig.loads.clear();
    rig.settle();
    assert_eq!(rig.elected, 0);
    rig.loads = busy.iter().map(|id| (*id, (GIB, 20 << 20))).collect();
    rig.run(600);
    rig.settle();
    let leaders: BTreeSet<_> = busy.iter().map(|id| rig.image.partition(*id).unwrap().leader).collect();
    assert_eq!((leaders.len(), rig.leaders(""), rig.copied), (3, vec![3; 3], 0));
}

#[test]
fn large_partitions_are_spread_and_the_counts_stay_even() {
    let mut rig = Rig::new(&[""; 4]);
    rig.create(&["orders"], 40, 1);
    let on_first = rig.partitions().filter(|(_, it)| it.replicas[0] == BrokerId(1));
    rig.loads = on_first.take(8).map(|(id, _)| (id, (10 * GIB, 0))).collect();
    rig.settle();
    assert_eq!(([1, 2, 3, 4].map(|broker| rig.stored(broker) / GIB), rig.replicas("")), ([20; 4], vec![10; 4]));
}

#[test]
fn a_small_disk_is_relieved_and_not_filled_again() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 30, 1);
    rig.loads = rig.partitions().map(|(id, _)| (id, (10 * GIB, 0))).collect();
    rig.disks = [(1, 110 * GIB), (2, 1000 * GIB), (3, 1000 * GIB)].into();
    rig.settle();
    assert_eq!((rig.stored(1) / GIB, rig.copied), (80, 2));
}

#[test]
fn replicas_move_to_a_new_rack_and_uneven_racks_are_even_within() {
    let mut rig = Rig::new(&["a", "a", "b", "b"]);
    rig.create(&["orders"], 24, 3);
    rig.start(5, "c");
    rig.start(6, "a");
    rig.settle();
    assert!(rig.partitions().all(|(_, partition)| racks_of(&rig, partition) == 3));
    assert_eq!(rig.replicas(""), [8, 8, 12, 12, 24, 8]);
}

#[test]
fn replicas_are_rebuilt_after_a_long_absence_and_nothing_moves_before() {
    let mut rig = grown();
    rig.kill(1);
    rig.run(ABSENCE.as_secs() - 1);
    assert_eq!((rig.copied, rig.describe().restrained.as_deref()), (0, Some("balancing waits for broker 1")));
    rig.run(2);
    rig.settle();
    assert_eq!((rig.replicas(""), rig.leaders("")), (vec![0, 9, 9, 9], vec![0, 3, 3, 3]));
    rig.start(1, "");
    rig.settle();
    assert_eq!(spread(&rig.replicas("")), 1);
}

#[test]
fn an_upgraded_cluster_only_gets_advice_until_the_mode_is_set() {
    let mut rig = grown();
    rig.apply(&[Change::new(Action::SetFeature(SetFeature { name: "chronik.created".to_owned(), level: 0 }))]);
    rig.settle();
    let report = rig.describe();
    assert_eq!((report.mode, report.move_count, rig.copied), (Mode::Advise, 0, 0));
    assert_eq!(report.moves.iter().filter(|it| it.is_advice && it.to.contains(&BrokerId(4))).count(), 6);
    rig.set(None, MODE, "off").unwrap();
    rig.settle();
    assert_eq!((rig.describe().moves, rig.copied), (vec![], 0));
    assert!(rig.set(Some(1), MODE, "on").is_err());
    rig.set(None, MODE, "on").unwrap();
    rig.settle();
    assert_eq!(rig.copied, 6);
}

#[test]
fn an_operators_assignment_stays_until_a_broker_joins_or_the_mode_is_set_again() {
    let mut rig = grown();
    let empty_the_fourth = |rig: &mut Rig| {
        rig.settle();
        (0..9).for_each(|partition| rig.reassign("orders", partition, &[1, 2, 3]).unwrap());
        rig.settle();
        rig.start(4, "");
        rig.fail_over();
        rig.settle();
        assert_eq!((rig.replicas(""), rig.leaders("")), (vec![9, 9, 9, 0], vec![9, 0, 0, 0]));
        assert!(rig.describe().restrained.unwrap().contains("by hand") && rig.describe().advised_count > 0);
    };
    rig.rules.balancer.copies_per_broker = 9;
    for _ in 0..2 {
        empty_the_fourth(&mut rig);
        rig.set(None, MODE, "on").unwrap();
        rig.settle();
        assert_eq!(rig.replicas("")[3], 6);
    }
    empty_the_fourth(&mut rig);
    rig.start(5, "");
    rig.settle();
    assert_eq!(spread(&rig.replicas("")), 1);
}

#[test]
fn a_broker_is_drained_in_every_mode_and_gets_nothing_new() {
    for (mode, is_dead) in [("on", false), ("advise", true), ("off", false)] {
        let mut rig = grown();
        rig.settle();
        rig.set(None, MODE, mode).unwrap();
        is_dead.then(|| rig.kill(4));
        rig.set(Some(4), DRAINING, "true").unwrap();
        rig.create(&["later"], 4, 3);
        assert!(rig.reassign("later", 0, &[4]).unwrap_err().to_string().contains("being drained"));
        rig.fail_over();
        rig.settle();
        assert_eq!((rig.replicas(""), rig.copied), (vec![13, 13, 13, 0], 12), "{mode}");
    }
}

#[test]
fn a_drain_that_cannot_work_is_refused_with_its_reasons() {
    let mut rig = Rig::new(&["a", "a", "b", "c"]);
    rig.create(&["orders"], 4, 3);
    let refusal = |rig: &mut Rig, broker| rig.set(broker, DRAINING, "true").unwrap_err();
    assert!(refusal(&mut rig, None).contains("single broker"));
    assert!(refusal(&mut rig, Some(4)).contains("the replicas of orders are in more racks than would be left"));
    rig.kill(2);
    assert!(refusal(&mut rig, Some(1)).contains("only 1 of the 2 other voter(s) are live"));
    rig.set(Some(2), DRAINING, "true").unwrap();
    assert!(refusal(&mut rig, Some(1)).contains("the replication factor of orders is higher than the 2 broker(s)"));
    assert_eq!(rig.describe().draining, [BrokerId(2)]);
}

#[test]
fn a_stuck_drain_says_why_and_goes_on_when_it_can() {
    let mut rig = Rig::new(&[""; 4]);
    rig.create(&["single"], 4, 1);
    rig.kill(4);
    rig.set(Some(4), DRAINING, "true").unwrap();
    rig.settle();
    let stuck = rig.describe().stuck;
    assert_eq!((stuck.len(), stuck[0].why.as_str()), (1, "it has no leader to copy from"));
    rig.start(4, "");
    rig.settle();
    assert_eq!((rig.replicas("")[3], rig.describe().stuck_count), (0, 0));
}

#[test]
fn after_a_growth_from_one_broker_only_the_internal_topics_are_replicated_and_no_single_replica_moves() {
    let mut rig = Rig::new(&[""]);
    rig.create(&["orders"], 12, 1);
    rig.create(&[CONSUMER_OFFSETS], 50, 1);
    [2, 3].into_iter().for_each(|broker| rig.start(broker, ""));
    let declare = |broker| DeclareDefaults::of(BrokerId(broker), ReplicationDefaults::of_cluster(3));
    rig.apply(&[1, 2, 3].map(|broker| Change::new(Action::DeclareDefaults(declare(broker)))));
    rig.settle();
    assert_eq!((rig.replicas("orders"), rig.replicas(CONSUMER_OFFSETS)), (vec![12, 0, 0], vec![50; 3]));
}
