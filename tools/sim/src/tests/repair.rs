//! Replicas repair their damage from each other.

use std::path::Path;

use model::level;
use net::stream::sim::SimNetOptions;

use crate::script::{ALL, Cluster};
use crate::world::{Crash, SECOND};

#[test]
fn a_missing_oldest_segment_is_copied_back_before_the_last_broker_has_started() {
    let net = SimNetOptions { refused_one_in: 0, slow_one_in: 0, ..SimNetOptions::default() };
    let mut cluster = Cluster::down(0, &[1, 1, 1], net, |_| {});
    cluster.start(1);
    cluster.start(2);
    cluster.until_ready(&[1, 2]);
    cluster.create_topic(1, &[1, 2], &[("internal.segment.bytes", "10000")]);
    for offset in 0..4 {
        assert_eq!(cluster.produce(1, 0, &[b'x'; 6000], ALL), Ok(offset));
    }
    cluster.pass(5 * SECOND);

    let oldest = Path::new("/data/partitions/topic-0/00000000000000000000.log");
    cluster.crash(2, Crash::Power);
    assert!(cluster.disk(2).remove_file(oldest));
    cluster.start(2);
    cluster.until("the segment is back", |it| it.disk(2).file_bytes(oldest).is_some());
    cluster.until_equal(0);
    assert_eq!(cluster.offsets(2, 0), Some([0, 4, 4]));
    assert_eq!(cluster.image().level(), level::NEWEST, "a majority is enough to create a cluster");
}

#[test]
fn a_repair_does_not_believe_a_trim_that_was_lost_with_its_leader() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 3, 2], &[("internal.segment.bytes", "10000")]);
    for offset in 0..4 {
        assert_eq!(cluster.produce(1, 0, &[b'x'; 6000], ALL), Ok(offset));
    }
    cluster.pass(5 * SECOND);
    [2, 3].into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));
    assert!(cluster.delete_records(1, 0, 3).is_err());
    cluster.crash(1, Crash::Power);
    [2, 3].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[2, 3]);
    cluster.until("the others go on", |it| it.isr(0) == [2, 3]);
    [2, 3].into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));

    let oldest = Path::new("/data/partitions/topic-0/00000000000000000000.log");
    assert!(cluster.disk(3).remove_file(oldest));
    [1, 3].into_iter().for_each(|broker| cluster.start(broker));
    cluster.pass(15 * SECOND);
    assert!(cluster.disk(3).file_bytes(oldest).is_none(), "the repair waits for broker 2");
    cluster.start(2);
    cluster.until("all records are back", |it| it.log(3, 0).records.len() == 4);
}
