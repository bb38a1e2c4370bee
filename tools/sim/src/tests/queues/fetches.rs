//! How long a share fetch waits, and which of its deliveries count.

use super::{alone, holding, nth};
use crate::client::queue::protocol::acquired;
use crate::world::SECOND;

#[test]
fn a_fetch_waits_for_its_bytes_or_its_deadline_and_locks_nothing_meanwhile() {
    let mut cluster = alone(&[]);
    let batching = cluster.batching_worker(1, 0, 1_000);
    let waiting = cluster.begin_take(&batching, 500, 20_000);
    cluster.produce_batch(1, 0, 2);
    cluster.pass(SECOND);
    let _other = holding(&mut cluster, 1, 0..1);
    assert!(!waiting.is_done());
    cluster.produce_batch(1, 0, 200);
    cluster.pass(SECOND);
    assert_eq!(Vec::from_iter(acquired(&waiting.take().expect("it has its bytes"))), nth(1, 1..202));
    cluster.produce_batch(1, 0, 1);
    assert_eq!(cluster.take(&batching, 500), Ok(nth(1, [202])));
}

#[test]
fn an_orderly_restart_counts_no_delivery() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 1);
    for _ in 0..3 {
        let _worker = holding(&mut cluster, 1, 0..1);
        cluster.begin_stop(1);
        cluster.until_stopped(1);
        cluster.start(1);
        cluster.until_ready(&[1]);
        cluster.join(0);
    }
}
