//! Brokers with several disks.

use super::*;

/// Three brokers with ten replicas of 10 GiB each. Broker 1 has these disks, with sizes in GiB, and all but one of its
/// replicas are on the first.
fn with_disks(disks: &[(u64, bool)]) -> Rig {
    let mut rig = Rig::new(&[""; 3]);
    rig.create(&["orders"], 30, 1);
    rig.loads = rig.partitions().map(|(id, _)| (id, (10 * GIB, 0))).collect();
    rig.several_disks = [(1, disks.iter().map(|(size, is_open)| (size * GIB, *is_open)).collect())].into();
    let on_first = rig.partitions().filter(|(_, it)| it.replicas[0] == BrokerId(1));
    rig.places = on_first.enumerate().map(|(index, (id, _))| ((1, id), usize::from(index == 0))).collect();
    rig
}

fn counts(rig: &mut Rig) -> Vec<usize> {
    rig.disks_of(1).iter().map(|disk| disk.replicas.len()).collect()
}

#[test]
fn a_full_disk_beside_an_empty_one_is_relieved_and_the_balancer_comes_to_rest() {
    let mut rig = with_disks(&[(102, true), (1000, true)]);
    rig.settle();
    assert_eq!(counts(&mut rig)[0], 8);
    assert!(rig.copied <= 2, "{} copies", rig.copied);
}

#[test]
fn a_disk_that_gets_no_replicas_is_no_room() {
    let mut rig = with_disks(&[(125, true), (1000, false)]);
    rig.disks = [(3, 110 * GIB)].into();
    rig.set(None, MODE, "off").unwrap();
    rig.run(10);
    rig.set(Some(2), DRAINING, "true").unwrap();
    rig.settle();
    assert_eq!((counts(&mut rig), rig.describe().stuck_count), (vec![12, 1], 7));
}

#[test]
fn a_replica_needs_room_on_one_disk() {
    let mut rig = with_disks(&[(100, true), (20, true), (9, true), (9, true)]);
    rig.disks = [(3, 110 * GIB)].into();
    rig.set(None, MODE, "off").unwrap();
    rig.run(10);
    rig.set(Some(2), DRAINING, "true").unwrap();
    rig.settle();
    assert_eq!((rig.copied, rig.describe().stuck_count), (0, 10));
}
