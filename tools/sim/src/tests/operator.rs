//! Tests of an operator's slips: each costs time, and no record.

use crate::script::{ALL, Cluster};
use crate::world::Crash;

#[test]
fn a_leader_that_gets_an_older_copy_takes_its_records_back_from_the_others() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    assert_eq!(cluster.produce(1, 0, b"before", ALL), Ok(0));
    let copy = cluster.copy(1);
    assert_eq!(cluster.produce(1, 0, b"after", ALL), Ok(1));
    cluster.crash(1, Crash::Kill);
    cluster.restore(1, &copy);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.until_equal(0);
    cluster.elect(0, 1);
    assert_eq!(cluster.read(1, 0).expect("it leads"), ["before", "after"]);
}
