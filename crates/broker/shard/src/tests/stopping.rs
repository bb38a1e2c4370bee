//! A shard that stops while other work is under way.

use std::time::Duration;

use super::rig::Rig;

#[test]
fn a_shard_may_begin_to_stop_just_before_a_checkpoint() {
    for step in 0..60 {
        let rig = Rig::empty(1);
        let checkpoint = rig.now_ns() + limits::HOUSEKEEPING_INTERVAL.as_nanos() as u64;
        rig.create_topic(1, 1, 1 << 30);
        rig.produce(0, 100);
        rig.pass(Duration::from_nanos(checkpoint - 50_000 * step - rig.now_ns()));
        let shard = rig.shard.clone();
        rig.run(async move { shard.stop().await });
    }
}
