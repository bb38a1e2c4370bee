//! Racks and sites: where replicas go, and what the loss of one would stop.

use metadata::change::{Action, Change, SetSeats};
use metadata::controller::balancer::MODE;
use metadata::image::{DRAINING, PLACEMENT};
use metadata::survival::{Loss, weaknesses};
use model::BrokerId;

use crate::rig::{ABSENCE, Rig};

const EAST: [&str; 3] = ["east/a", "east/b", "east/c"];

fn losses(rig: &Rig) -> Vec<Loss> {
    metadata::survival::losses(&rig.image.with_controller(Some(BrokerId(1))), |_| 2)
}

fn with_standby() -> Rig {
    let mut rig = Rig::new(&EAST);
    rig.create(&["orders"], 30, 3);
    (4..).zip(["west/a", "west/b", "west/c"]).for_each(|(broker, rack)| rig.start(broker, rack));
    rig
}

#[test]
fn a_site_that_joins_gets_nothing_until_a_placement_names_it() {
    let mut rig = with_standby();
    rig.create(&["later"], 6, 3);
    rig.grow("later", 12);
    rig.settle();
    assert_eq!((rig.replicas(""), rig.copied, rig.elected), (vec![42, 42, 42, 0, 0, 0], 0, 0));
    rig.set(None, PLACEMENT, "east:3,west:2:async").unwrap();
    rig.run(30);
    assert_eq!(rig.replicas("")[3..].iter().sum::<usize>(), 84);
}

#[test]
fn neither_a_drain_nor_a_rebuild_takes_a_topic_to_another_site() {
    let mut rig = with_standby();
    assert!(rig.set(Some(3), DRAINING, "true").unwrap_err().contains("would have to go to another site"));
    rig.kill(3);
    rig.run(2 * ABSENCE.as_secs());
    assert_eq!((rig.copied, rig.describe().stuck_count), (0, 30));
    rig.start(7, "east/c");
    rig.settle();
    assert_eq!(rig.replicas(""), [30, 30, 0, 0, 0, 0, 30]);
}

#[test]
fn the_last_heir_of_a_draining_broker_cannot_be_drained_too() {
    let mut rig = Rig::new(&["east/a", "west/a", "third/a", "east/b", "east/c", "west/b"]);
    rig.pin("pair", 1, &[1, 4]);
    rig.set(Some(4), DRAINING, "true").unwrap();
    assert!(rig.set(Some(5), DRAINING, "true").unwrap_err().contains("replicas of pair would have to go"));
}

#[test]
fn votes_in_another_site_let_neither_a_drain_nor_a_rebuild_take_a_topic_there() {
    let mut rig = Rig::new(&["east/a", "west/a", "third/a", "east/b", "east/c", "west/b"]);
    rig.create(&["orders"], 1, 3);
    rig.reassign("orders", 0, &[1, 4, 5]).unwrap();
    rig.run(30);
    rig.set(None, MODE, "on").unwrap();
    assert!(rig.set(Some(5), DRAINING, "true").unwrap_err().contains("would have to go to another site"));
    rig.kill(5);
    rig.run(2 * ABSENCE.as_secs());
    assert_eq!((rig.replicas(""), rig.describe().stuck_count), (vec![1, 0, 0, 1, 1, 0], 1));
}

#[test]
fn a_cluster_that_was_created_across_sites_uses_all_and_evens_out_each() {
    let mut rig = Rig::new(&["a/1", "b/1", "c/1", "a/2"]);
    rig.create(&["orders"], 24, 3);
    rig.start(5, "b/2");
    rig.settle();
    assert_eq!(rig.replicas(""), [12, 12, 24, 12, 12]);
    assert_eq!(weaknesses(&rig.image, |_| 2), []);
}

#[test]
fn a_broker_without_a_rack_gets_its_share_and_no_more() {
    let mut rig = Rig::new(&["a", "b"].repeat(4));
    rig.create(&["orders"], 288, 3);
    rig.start(9, "");
    rig.settle();
    rig.create(&["later"], 90, 3);
    assert!((90..=96).contains(&rig.replicas("orders")[8]), "{:?}", rig.replicas("orders"));
    assert!(rig.replicas("later")[8] <= 30, "{:?}", rig.replicas("later"));
}

#[test]
fn the_loss_of_a_rack_is_foreseen_and_is_a_weakness_only_among_three() {
    let of_rack_a = |rig: &Rig| {
        let loss = losses(rig).into_iter().find(|loss| loss.name == "a")?;
        Some((loss.stops_metadata, loss.unwritable, loss.unreadable))
    };
    let weak =
        |rig: &Rig| Vec::from_iter(weaknesses(&rig.image, |_| 2).into_iter().map(|it| (it.domain.1, it.partitions)));
    let mut rig = Rig::new(&["a"; 3]);
    rig.create(&["orders"], 6, 3);
    rig.pin("canary", 1, &[1, 2, 3]);
    assert_eq!((of_rack_a(&rig), weak(&rig)), (None, vec![]));
    rig.start(4, "b");
    assert_eq!((of_rack_a(&rig), weak(&rig)), (Some((true, 7, 7)), vec![]));
    rig.settle();
    assert_eq!((of_rack_a(&rig), weak(&rig)), (Some((true, 7, rig.leaders("")[..3].iter().sum())), vec![]));
    rig.start(5, "c");
    assert_eq!(weak(&rig), [("a".to_owned(), 6)]);
    rig.settle();
    assert_eq!((of_rack_a(&rig), weak(&rig)), (Some((true, 7, rig.leaders("")[..3].iter().sum())), vec![]));

    let hurting =
        |rig: &Rig| Vec::from_iter(losses(rig).into_iter().filter(|it| it.stops_anything()).map(|it| it.name));
    assert_eq!(hurting(&rig), ["a"]);
    rig.kill(5);
    assert_eq!(hurting(&rig), ["a", "b", "1", "2", "3", "4"]);
}

#[test]
fn with_a_controller_left_only_the_partitions_without_enough_replicas_stop() {
    let mut rig = Rig::new(&["a", "b", "c", "a", "a"]);
    rig.create(&["orders"], 6, 3);
    rig.pin("two", 2, &[1, 4, 2]);
    rig.pin("all", 1, &[1, 4, 5]);
    let stopped = losses(&rig).into_iter().filter(Loss::stops_anything);
    let stopped = Vec::from_iter(stopped.map(|it| (it.name, it.stops_metadata, it.unwritable, it.unreadable)));
    assert_eq!(stopped, [("a".to_owned(), false, 3, 1)]);
}

#[test]
fn neither_a_wide_topic_nor_a_move_by_hand_makes_a_site_a_home() {
    let mut rig = with_standby();
    rig.create(&["wide"], 100, 5);
    (0..30).for_each(|partition| rig.reassign("orders", partition, &[4, 5, 6]).unwrap());
    rig.create(&["later"], 6, 3);
    assert_eq!(rig.replicas("later"), [6, 6, 6, 0, 0, 0]);
}

#[test]
fn a_site_that_returns_after_a_rebuild_gets_its_replicas_back() {
    let mut rig = Rig::new(&["a/1", "b/1", "c/1", "a/2", "b/2"]);
    rig.create(&["orders"], 12, 3);
    rig.kill(3);
    rig.run(2 * ABSENCE.as_secs());
    assert_eq!(rig.replicas("")[2], 0);
    rig.start(3, "c/1");
    rig.settle();
    assert_eq!((rig.replicas(""), weaknesses(&rig.image, |_| 2)), (vec![6, 6, 12, 6, 6], vec![]));
}

#[test]
fn plain_racks_stay_one_site_when_another_joins() {
    let mut rig = Rig::new(&["r1", "r2", "r3", "r4"]);
    rig.create(&["orders"], 8, 3);
    rig.start(5, "west/r1");
    rig.kill(4);
    rig.run(2 * ABSENCE.as_secs());
    assert_eq!(rig.replicas(""), [8, 8, 8, 0, 0]);
}

#[test]
fn a_vote_in_another_site_takes_no_partition_there() {
    let mut rig = with_standby();
    rig.start(7, "north/a");
    let seats = SetSeats { seats: vec![1, 2, 3, 4, 7], goal: None, are_chosen: true };
    rig.apply(&[Change::new(Action::SetSeats(seats))]);
    rig.settle();
    assert_eq!((rig.copied, weaknesses(&rig.image, |_| 2)), (0, vec![]));
}

#[test]
fn racks_get_their_site_one_by_one_without_a_copy() {
    let mut rig = Rig::new(&["r1", "r2", "r3"].repeat(2));
    rig.create(&["orders"], 24, 3);
    for (broker, rack) in (1..).zip(["east/r1", "east/r2", "east/r3"].repeat(2)) {
        rig.start(broker, rack);
        rig.settle();
    }
    assert_eq!(rig.copied, 0);
}
