//! Which replica serves a fetch, as seen on the wire.

use kafka_protocol::ResponseError::{NotLeaderOrFollower, OffsetOutOfRange};
use kafka_protocol::messages::FetchRequest;

use super::Answer::{self, Empty, Error, ReadFrom, Records};
use super::{FAR, LEADER, NEAR, TOPIC, WAIT_MS, await_serving, fetch, rack, request, sessions, start};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::FETCH_VERSION;

/// Number of records in the partition after the long polls.
const RECORDS: i64 = 10;

#[test]
fn a_consumer_is_served_in_its_rack_under_the_policy_unsafe() {
    assert_served_in_rack("unsafe");
}

#[test]
fn a_consumer_is_served_in_its_rack_under_the_policy_safe() {
    assert_served_in_rack("safe");
}

fn assert_served_in_rack(policy: &str) {
    let cluster = start(policy);
    cluster.produce(LEADER, TOPIC, 0, -1, b"first");
    await_serving(&cluster, NEAR, 1);
    assert_leader_redirects(&cluster);
    assert_follower_sends_back(&cluster);
    assert_long_polls_wake(&cluster);
    let session = sessions::assert_follower_wakes(&cluster, RECORDS, policy == "safe");
    assert_former_follower_sends_back(&cluster, RECORDS + 2);
    sessions::assert_sent_back(session);
    sessions::assert_former_leader_refuses(&cluster, RECORDS + 2);
}

fn assert_leader_redirects(cluster: &Cluster) {
    let leader = &cluster[LEADER];
    for node in [NEAR, FAR] {
        eventually(LIMIT, "the leader names the follower", || {
            (fetch(leader, &rack(node), 0, 0) == ReadFrom(node)).then_some(())
        });
        assert_eq!(fetch(leader, &rack(node), 1, WAIT_MS), ReadFrom(node), "it does not wait for a record");
    }
    for rack in ["", &rack(LEADER), "elsewhere"] {
        assert_eq!(fetch(leader, rack, 0, WAIT_MS), Records { high_watermark: 1 }, "rack {rack:?}");
    }
}

fn assert_follower_sends_back(cluster: &Cluster) {
    let (follower, near) = (&cluster[NEAR], rack(NEAR));
    assert_eq!(fetch(follower, "", 0, WAIT_MS), Error(NotLeaderOrFollower.code()));
    assert_eq!(fetch(follower, &near, 1, 0), Empty { high_watermark: 1 });
    // Only the leader may say that an offset is out of range: the consumer resets its position then.
    assert_eq!(fetch(follower, &near, 2, WAIT_MS), ReadFrom(LEADER));
    assert_eq!(fetch(&cluster[LEADER], &near, 2, WAIT_MS), Error(OffsetOutOfRange.code()));
}

fn assert_long_polls_wake(cluster: &Cluster) {
    let (mut consumer, near) = (cluster[NEAR].connect(), rack(NEAR));
    for offset in 1..RECORDS {
        let id = consumer.send(&request(&near, offset, WAIT_MS), FETCH_VERSION);
        // A second fetch takes the same path, so the first one is waiting when this one ends.
        assert_eq!(fetch(&cluster[NEAR], &near, offset, 10), Empty { high_watermark: offset });
        cluster.produce(LEADER, TOPIC, 0, -1, b"next");
        let response = consumer.receive::<FetchRequest>(FETCH_VERSION, id);
        assert_eq!(Answer::of(&response.responses[0].partitions[0]), Records { high_watermark: offset + 1 });
    }
}

/// franz-go would stay with this broker after an error.
fn assert_former_follower_sends_back(cluster: &Cluster, records: i64) {
    let (mut consumer, near) = (cluster[NEAR].connect(), rack(NEAR));
    let id = consumer.send(&request(&near, records, WAIT_MS), FETCH_VERSION);
    cluster.reassign(LEADER, TOPIC, 0, &[LEADER, FAR]);
    let response = consumer.receive::<FetchRequest>(FETCH_VERSION, id);
    assert_eq!(Answer::of(&response.responses[0].partitions[0]), ReadFrom(LEADER));
    eventually(LIMIT, "the replica is removed", || (!cluster[NEAR].partition_dir(TOPIC, 0).exists()).then_some(()));
    assert_eq!(fetch(&cluster[NEAR], &near, 0, WAIT_MS), ReadFrom(LEADER));
}

#[test]
fn only_the_leader_serves_under_the_policy_none() {
    let cluster = start("none");
    cluster.produce(LEADER, TOPIC, 0, -1, b"first");
    assert_eq!(fetch(&cluster[LEADER], &rack(NEAR), 0, WAIT_MS), Records { high_watermark: 1 });
    assert_eq!(fetch(&cluster[NEAR], &rack(NEAR), 0, WAIT_MS), Error(NotLeaderOrFollower.code()));
}
