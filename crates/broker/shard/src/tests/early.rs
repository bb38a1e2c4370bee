//! Tests of producing to a new topic whose logs are still being opened.

use std::time::Duration;

use super::rig::Rig;

/// Clients can produce to a topic as soon as it is created.
#[test]
fn produces_before_the_leadership_begins_are_appended_in_order() {
    let mut early = 0;
    for us in (0..2_000).step_by(20) {
        let rig = Rig::empty(us);
        let created = rig.begin_create_topic(1, 1, 1 << 20);
        rig.pass(Duration::from_micros(us));
        if rig.shard.cx.image().topic_count() == 0 {
            continue;
        }
        let answers = [10, 20, 30].map(|value_bytes| rig.begin_produce(0, value_bytes));
        early += rig.shard.replicas.produces.count_awaiting_leadership();
        for (offset, answer) in (0..).zip(answers) {
            let outcomes = rig.run(answer).expect("it is answered");
            assert_eq!(outcomes[0].map(|acknowledged| acknowledged.base_offset), Ok(offset), "after {us} us");
        }
        rig.run(created).expect("it is not given up");
        assert_eq!(rig.shard.replicas.produces.count_awaiting_leadership(), 0);
    }
    assert!(early > 0, "nothing came early");
}

/// A client may know the topic from another broker.
#[test]
fn a_shard_waits_for_new_metadata_for_a_limited_time() {
    const WAIT_MAX: Duration = Duration::from_millis(500);
    let rig = Rig::empty(1);
    let wait = || {
        let shard = rig.shard.clone();
        rig.run(async move {
            let begun = shard.cx.rt.now();
            shard.cx.view.await_metadata(begun.after(WAIT_MAX), |image| (image.topic_count() == 1).then_some(())).await;
            shard.cx.rt.now().since(begun)
        })
    };
    assert_eq!(wait(), WAIT_MAX);
    let created = rig.begin_create_topic(1, 1, 1 << 20);
    assert!(wait() < WAIT_MAX);
    rig.run(created).expect("it is not given up");
}
