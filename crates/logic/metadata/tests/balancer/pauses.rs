//! What an operator's assignments stop, and what a burst does not begin.

use metadata::controller::balancer::MODE;
use model::BrokerId;

use crate::rig::Rig;
use crate::{GIB, spread};

#[test]
fn a_monitors_topic_stays_where_it_is_and_pauses_nothing() {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 48, 3);
    rig.pin("canary", 3, &[1, 2, 3]);
    rig.start(4, "");
    let same = Vec::from_iter(rig.partitions().last().unwrap().1.replicas.iter().map(|broker| broker.0));
    rig.reassign("orders", 47, &same).unwrap();
    rig.reassign("canary", 0, &[2, 1, 3]).unwrap();
    rig.fail_over();
    rig.settle();
    assert_eq!((rig.replicas("canary"), rig.leaders("canary")), (vec![3, 3, 3, 0], vec![2, 1, 0, 0]));
    assert!(spread(&rig.replicas("")) <= 1, "{:?}", rig.replicas(""));

    rig.reassign("orders", 0, &[1]).unwrap();
    assert_eq!(rig.describe().is_held, Some(true));
    (0..2).for_each(|_| rig.set(None, MODE, "on").unwrap());
    assert_eq!((rig.describe().is_held, rig.describe().pinned), (Some(false), vec!["canary".to_owned()]));
    rig.unpin("canary");
    assert!(rig.describe().pinned.is_empty());
}

#[test]
fn a_full_disk_is_relieved_despite_a_pause_and_a_pin() {
    let mut rig = Rig::new(&[""; 3]);
    rig.pin("large", 10, &[1]);
    rig.loads = rig.partitions().map(|(id, _)| (id, (10 * GIB, 0))).collect();
    rig.disks = [(1, 110 * GIB), (2, 1000 * GIB), (3, 1000 * GIB)].into();
    rig.create(&["small"], 1, 3);
    rig.reassign("small", 0, &[1, 2]).unwrap();
    rig.settle();
    assert_eq!((rig.describe().is_held, rig.stored(1) / GIB, rig.copied), (Some(true), 80, 2));
}

#[test]
fn a_burst_copies_nothing_whenever_it_comes_but_lasting_traffic_does() {
    for quiet_seconds in [10, 280, 1000] {
        let mut rig = Rig::new(&[""; 6]);
        rig.create(&["orders"], 24, 3);
        let hot = Vec::from_iter(rig.partitions().filter(|it| it.1.leader == Some(BrokerId(1))).map(|it| it.0));
        rig.run(quiet_seconds);
        rig.loads = hot.iter().map(|id| (*id, (GIB / 16, 200 << 20))).collect();
        rig.run(60);
        rig.loads.clear();
        rig.run(1800);
        assert_eq!(rig.copied, 0);
        rig.loads = hot.iter().map(|id| (*id, (GIB / 16, 200 << 20))).collect();
        rig.run(1000);
        assert!(rig.copied > 0);
    }
}
