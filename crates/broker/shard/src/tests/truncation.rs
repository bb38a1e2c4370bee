//! A follower's truncation that is cancelled.

use std::time::Duration;

use replication::offsets::LogStartOffset;

use super::rig::{Rig, id};
use crate::follow::Truncation;

#[test]
fn a_follower_keeps_its_log_if_starting_over_is_cancelled_at_once() {
    let rig = Rig::new(1);
    (0..3).for_each(|_| rig.produce(0, 100));
    rig.follow(0);
    let shard = rig.shard.clone();
    rig.run(async move {
        shard.followers.truncate(id(0), Truncation::BeginAt(LogStartOffset(100)));
        shard.followers.cancel_truncation(id(0)).await;
    });
    rig.pass(Duration::from_secs(1));
    let table = rig.shard.replicas.table();
    let offsets = table.get(id(0)).expect("it is open").role.offsets();
    assert_eq!(
        [offsets.log_start().0, offsets.high_watermark().0, offsets.flushed_end().0, offsets.log_end().0],
        [0, 3, 3, 3]
    );
}
