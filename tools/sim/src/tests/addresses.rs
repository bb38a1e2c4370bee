//! Brokers get new addresses, and the others' `--peers` stay as they were.

use std::cell::Cell;
use std::rc::Rc;

use crate::script::Cluster;
use crate::world::Crash;

#[test]
fn initial_voters_are_found_at_their_new_addresses() {
    let edited = Rc::new(Cell::default());
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.edited_settings = edited.clone());
    cluster.create_topic(1, &[1, 2, 3], &[]);
    edited.set(&[("raft-addr", "0.0.0.0:9193")]);
    // The first is found by its introduction. The last has only the addresses that the others have registered.
    for broker in cluster.brokers() {
        cluster.crash(broker, Crash::Kill);
        cluster.start(broker);
        cluster.until_ready(&[1, 2, 3]);
    }
    cluster.elect(0, 3);
    cluster.produce_batch(3, 0, 1);
    cluster.until_equal(0);
}
