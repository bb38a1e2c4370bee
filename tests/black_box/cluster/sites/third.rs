//! Failovers and switches with a voter in a third site, so that the metadata survives. The brokers are on loopback.

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::commits::{OFFSETS, commit};
use crate::support::eventually;
use crate::support::page::Page;
use crate::support::wire::{BROKER, SET, Wire};

const FAIL_OVER: &str = "chronik-server fail-over --from east --to west --confirm -b $BROKERS";

/// Broker 1 is east, 2 and 4 are west, and 3 only votes.
fn start() -> Cluster {
    let options = |node| {
        let rack = format!("broker.rack={}", ["west", "east", "west", "north"][node as usize % 4]);
        Options::with(&[rack.as_str(), "offsets.topic.num.partitions=1", "min.insync.replicas=1"])
    };
    let cluster = Cluster::with_learners(3, 4, options).started();
    let placed = cluster[1].connect().alter_config((BROKER, ""), SET, "replica.placement", "east:1,west:2:async");
    assert_eq!((placed.0, cluster.create_topic_with(1, "t", 1, -1)), (0, 0));
    cluster
}

#[test]
fn a_failover_waits_for_all_replicas_and_lost_commits_stay_lost() {
    let mut cluster = start();
    cluster.produce(1, "t", 0, -1, b"replicated");
    let mut east = Wire::to_coordinator(&cluster[1].bootstrap(), "g");
    assert_eq!(east.commit(&commit("g", "t", 0..1, 1, "")), 0);
    cluster[1].await_no_lag();
    cluster.kill(&[4]);
    eventually(LIMIT, "it is fenced", || (cluster.metadata(1).brokers.len() == 3).then_some(()));
    cluster.kill(&[2]);
    cluster.produce(1, "t", 0, -1, b"lost");
    assert_eq!(east.commit(&commit("g", "t", 0..1, 2, "")), 0);
    cluster.kill(&[1]);
    cluster.launch(&[2]);

    let page = Page::open("sites.md", &cluster[2].bootstrap());
    eventually(LIMIT, "it names the broker that is down", || {
        let output = page.shell(FAIL_OVER);
        assert!(!output.status.success(), "{}", output.stdout);
        output.stderr.contains("broker(s) 4 in west are down").then_some(())
    });
    assert!(page.shell(&format!("{FAIL_OVER} --force")).status.success());
    cluster.produce(2, "t", 0, -1, b"new");
    cluster.launch(&[1, 4]);
    eventually(LIMIT, "east has dropped its last commit", || {
        let is_about_commits = |line: &str| line.contains(OFFSETS) && line.contains("truncated");
        cluster[1].log().lines().any(is_about_commits).then_some(())
    });
    let coordinator = cluster.await_leader(OFFSETS, 0);
    assert_eq!(Wire::to_coordinator(&cluster[coordinator].bootstrap(), "g").committed("g", "t"), Ok(1));
}

#[test]
fn a_switch_names_what_stays_behind() {
    let mut cluster = start();
    cluster[1].connect().create_topic_on("local", &[1], &[("replica.placement", "east:1")]);
    let page = Page::open("sites.md", &cluster.bootstrap());
    assert!(page.shell("chronik-server switch-site north -b $BROKERS").stderr.contains("nothing can move there"));
    assert!(page.run("Switch as planned").contains("local is not led in west"));
    cluster.kill(&[1]);
    eventually(LIMIT, "it ends without the partition that has no leader", || {
        let output = page.try_run("Switch as planned", 0);
        (output.status.code() == Some(3) && output.stdout.contains("local-0 has no leader")).then_some(())
    });
}
