//! Leaders move quickly, and no more often than they must.

use metadata::image::DRAINING;

use crate::rig::Rig;
use crate::spread;

/// `cargo test -p metadata fewest -- --nocapture` prints the figures.
#[test]
fn two_of_twelve_brokers_are_removed_with_nearly_the_fewest_elections() {
    for racks in [[""; 3], ["a", "b", "c"]] {
        let mut rig = Rig::new(&racks.repeat(4));
        for (batch, partitions) in [3, 6, 12, 30, 100, 300].into_iter().enumerate() {
            rig.create(&Vec::from_iter((0..360 / partitions).map(|topic| format!("t{batch}-{topic}"))), partitions, 3);
        }
        rig.settle();
        let (fewest, before) = (rig.leaders("")[10..].iter().sum::<usize>(), rig.elected);
        [11, 12].into_iter().for_each(|broker| rig.set(Some(broker), DRAINING, "true").unwrap());
        rig.run(5);
        rig.fail_over();
        rig.settle();
        let (elected, leaders) = (rig.elected - before, rig.leaders(""));
        println!("{racks:?}: {elected} leaders changed, where {fewest} had to; the brokers lead {leaders:?}");
        assert!(elected * 10 <= fewest * 13 && spread(&leaders[..10]) <= 6, "{elected} of {fewest}: {leaders:?}");
        assert_eq!(rig.replicas("")[10..], [0, 0]);
    }
}

#[test]
fn after_a_restart_of_all_brokers_one_round_of_elections_follows_the_other() {
    let mut rig = Rig::new(&[""; 3]);
    (0..2).for_each(|topic| rig.create(&[format!("t{topic}")], 9_000, 3));
    [3, 2, 1].into_iter().for_each(|broker| rig.kill(broker));
    (1..=3).for_each(|broker| rig.start(broker, ""));
    assert_eq!(rig.leaders(""), [18_000, 0, 0]);
    rig.run(11);
    assert_eq!(rig.leaders(""), [6_000; 3]);
}

#[test]
fn a_broker_that_is_about_to_stop_sheds_its_leaderships_and_gets_them_back_if_it_stays() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 9_000, 3);
    rig.shed(3);
    rig.run(1);
    assert_eq!((rig.leaders("")[2], rig.elected), (0, 3_000));
    rig.run(20);
    assert_eq!(rig.leaders(""), [3_000; 3]);
}
