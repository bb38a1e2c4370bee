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
    assert!(cluster.image().level() < level::REPAIR);
}
