//! A follower's truncation that is cancelled.

use std::rc::Rc;
use std::time::Duration;

use model::BrokerId;
use replication::offsets::LogStartOffset;

use super::rig::{Rig, id};
use crate::follow::Truncation;
use crate::streams::to_leader::{StreamToLeader, StreamToLeaderKey};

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

/// The sender finds no replica for an ack while the log is being replaced.
#[test]
fn an_ack_that_the_sender_has_dropped_does_not_silence_the_next_session() {
    let rig = Rig::new(1);
    rig.follow(0);
    let stream = Rc::new(StreamToLeader::new(StreamToLeaderKey { leader: BrokerId(2), leader_shard: 0 }));
    let table = &mut *rig.shard.replicas.table_mut();
    let following = table.following(id(0)).expect("it follows");
    following.stream = Some(stream.clone());
    for _ in 0..2 {
        following.end_session();
        following.queue_ack(id(0));
        assert_eq!(stream.take_outbox().flushed, [id(0)]);
    }
}
