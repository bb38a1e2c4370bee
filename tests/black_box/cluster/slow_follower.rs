//! A follower that is too slow leaves the in-sync replicas, and returns once it has caught up. Its lag is the only
//! reason: the controller does not fence it.

use crate::support::bad_disk::{BadDisk, Behaviour};
use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::wire::batch;

/// A session timeout that is longer than the test, so that no silent broker is fenced.
const SESSION: &str = "broker.session.timeout.ms=600000";

#[test]
fn a_follower_that_lags_too_long_leaves_the_isr_and_rejoins() {
    lags(&["replica.lag.time.max.ms=1500"], "replica.lag.time.max.ms");
}

#[test]
fn a_follower_that_lags_by_too_many_records_leaves_the_isr_and_rejoins() {
    lags(&["replica.lag.time.max.ms=600000", "replica.lag.max.messages=500"], "replica.lag.max.messages");
}

#[test]
#[ignore = "needs mounts, FUSE"]
fn a_follower_with_slow_flushes_is_in_sync_only_while_it_is_needed() {
    let disk = BadDisk::mounted(256 << 20);
    let dropping = || Options::with(&["replica.lag.slow.ms=20"]);
    let options = |node| if node == 3 { dropping().data_dir(disk.path().join("data")) } else { dropping() };
    let mut cluster = Cluster::build(&[1; 3], options).started();
    cluster[1].connect().create_topic_on("t", &[1, 2, 3], &[]);
    let pump = Pump::start(&cluster.bootstrap(), "t", 1, 1);
    let await_isr = |cluster: &Cluster, nodes: &[i32]| {
        let isr = || cluster.metadata(1).topics[0].partitions[0].isr_nodes.clone();
        eventually(3 * LIMIT, &format!("the ISR is {nodes:?}"), || (isr() == nodes).then_some(()));
        pump.advance(20);
    };
    disk.set(Behaviour::IsSlow);
    await_isr(&cluster, &[1, 2]);
    cluster[1].await_logged("replica.lag.slow.ms");
    cluster.kill(&[2]);
    await_isr(&cluster, &[1, 3]);
    disk.set(Behaviour::Works);
    cluster.launch(&[2]);
    cluster.finish_alike(&[("t", pump.finish())]);
}

/// Stops a follower until it is out of sync, then lets it catch up. The leader must log `reason` as the cause.
fn lags(settings: &[&str], reason: &str) {
    let mut cluster = Cluster::with(&[settings, &[SESSION]].concat());
    create_topic(&cluster.bootstrap(), "t", 1, &[]);
    cluster.await_in_sync(&[1, 2, 3]);
    let leader = cluster.await_leader("t", 0);
    let controller = cluster.controller(&[1, 2, 3]);
    let slow = (1..=3).find(|node| ![leader, controller].contains(node)).expect("three");
    let mut wire = cluster[leader].connect();
    let mut produce = |acks: i16| {
        let answer = wire.produce("t", 0, acks, batch(&[b"value".as_slice(); 20]));
        assert_eq!(answer.error_code, 0);
        answer.base_offset + 20
    };
    produce(-1);
    let of_partition = "topic=\"t\",partition=\"0\"";
    // The leader exports these series only after it has checked its partitions for the first time.
    let shown = |series: String| cluster[leader].scrape().get(&series).copied();
    let isr_size = || shown(format!("chronik_raft_isr_size{{{of_partition}}}"));
    let lag = |unit: &str| shown(format!("chronik_raft_follower_lag_{unit}{{{of_partition},follower_id=\"{slow}\"}}"));
    let has_no_lag = || (lag("entries") == Some(0.0) && lag("ms") == Some(0.0)).then_some(());
    eventually(LIMIT, "no lag is shown", has_no_lag);
    assert_eq!(isr_size(), Some(3.0));

    cluster[slow].signal(libc::SIGSTOP);
    eventually(LIMIT, "both metrics show its lag", || {
        // With acks=1, these requests do not wait for the follower.
        produce(1);
        (lag("entries") > Some(500.0) && lag("ms") > Some(500.0)).then_some(())
    });
    eventually(LIMIT, "it is out", || (isr_size() == Some(2.0)).then_some(()));
    let isr = || cluster.metadata(leader).topics[0].partitions[0].isr_nodes.clone();
    eventually(LIMIT, "clients are told", || (isr().iter().all(|node| node.0 != slow)).then_some(()));
    produce(-1);
    let says =
        |node: i32, word: &str| cluster[node].log().lines().any(|line| line.contains("t-0: ") && line.contains(word));
    assert!(says(leader, reason), "the leader says why");
    assert!(says(controller, "its leader proposed it"), "the controller says that it is so");

    cluster[slow].signal(libc::SIGCONT);
    eventually(LIMIT, "it is back", || (isr_size() == Some(3.0)).then_some(()));
    assert!(says(leader, &format!("broker {slow} has caught up")));
    let end = produce(-1);
    eventually(LIMIT, "it lacks nothing", has_no_lag);
    cluster.finish_alike(&[("t", vec![end])]);
}
