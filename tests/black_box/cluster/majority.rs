//! What brokers say when the majority of the voters is at stake, or gone.

use std::time::{Duration, Instant};

use harness::requests;
use kafka_protocol::ResponseError;

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::{Wire, batch, stored};

#[test]
fn a_broker_is_not_stoppable_while_the_majority_needs_it() {
    let mut cluster = Cluster::new(5, &Options::default()).started();
    assert!(cluster[5].stop(LIMIT).success());
    eventually(LIMIT, "three of five would be left", || cluster[4].is_stoppable().then_some(()));
    assert!(cluster[4].stop(LIMIT).success());
    eventually(LIMIT, "it names the voters", || {
        cluster[3].admin_get("/stoppable").filter(|answer| answer.contains("2 of 5 voters would be left"))
    });
    assert!(!cluster[3].is_stoppable());
    cluster[4].launch();
    eventually(LIMIT, "three of five would be left again", || cluster[3].is_stoppable().then_some(()));
}

#[test]
fn the_last_broker_of_three_keeps_answering_new_clients() {
    /// Well beyond the time after which a broker that is cut off sends its clients away.
    const TIME: Duration = Duration::from_secs(7);
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic(1, "t"), 0);
    cluster.await_alike(&[1, 2, 3], 1);
    let last = cluster.leader(1, "t", 0).expect("all are in sync");
    let address = cluster[last].bootstrap();
    let produce = |acks| Wire::connect(&address).produce("t", 0, acks, batch(&[b"value"])).error_code;
    eventually(LIMIT, "it leads", || (produce(-1) == 0).then_some(()));
    cluster.kill(&[1 + last % 3, 1 + (last + 1) % 3]);
    eventually(LIMIT, "it has no controller", || (!cluster[last].is_ready()).then_some(()));
    let begun = Instant::now();
    while begun.elapsed() < TIME {
        let answer = Wire::connect(&address).try_ask(&requests::metadata_of_all_topics(), 12);
        assert!(answer.is_some(), "no metadata after {:?}", begun.elapsed());
        assert_eq!(produce(1), 0);
        assert!(!stored(&address, "t", 0).is_empty());
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(produce(-1), ResponseError::NotEnoughReplicas.code());
}
