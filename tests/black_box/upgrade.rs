//! A loaded cluster is upgraded from an earlier build, one broker at a time: no record and no committed offset is lost,
//! and no client gets an error.
//!
//! Invariants: the next broker is stopped only when the upgraded one is ready, which implies that its replicas are in
//! sync. Operators upgrade in the same way.
//! Run it on a quiet machine: librdkafka gives up a commit after two quick retries while a coordinator loads.
//! `CHRONIK_UPGRADE_FROM` is the earlier server, and `CHRONIK_UPGRADE_SECONDS` the least duration of the load.
//! `CHRONIK_UPGRADE_WITHOUT_GROUPS` is for a build that has none.

use std::time::Duration;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::create_topic;
use crate::support::members::{Group, Member};
use crate::support::pump::Pump;
use crate::support::{eventually, number_from_environment};

const PARTITIONS: usize = 6;
/// As many as there are brokers, so that partitions move to other shards at the new metadata level.
const SHARDS: u32 = 3;
/// One phase before the upgrade, one after each broker, and one at the new metadata level.
const PHASES: u32 = 5;

#[test]
#[ignore = "takes an earlier build: cargo xtask upgrade"]
fn a_rolling_upgrade_loses_nothing_and_no_client_gets_an_error() {
    let old = std::env::var_os("CHRONIK_UPGRADE_FROM").expect("`cargo xtask upgrade` names the earlier server");
    let phase = Duration::from_secs(number_from_environment("CHRONIK_UPGRADE_SECONDS").unwrap_or(0).into()) / PHASES;
    let options = Options { server: Some(old.into()), ..Options::default() };
    let mut cluster = Cluster::build(&[SHARDS; 3], |_| options.clone()).started();
    let bootstrap = cluster.bootstrap();
    let pump = load(&bootstrap, "upgraded");
    let has_groups = std::env::var_os("CHRONIK_UPGRADE_WITHOUT_GROUPS").is_none();
    let mut groups = if has_groups { start_groups(&bootstrap) } else { Vec::new() };
    let mut errors = Vec::new();
    let mut go_on = |step: &str, groups: &mut [(Group, Vec<Member>)]| {
        std::thread::sleep(phase);
        pump.advance_each(500);
        for (group, members) in groups {
            if !members.is_empty() {
                group.advance_each(1000);
            }
            group.check_committed();
            errors.extend(group.take_errors().into_iter().map(|error| format!("{step}, {}: {error}", group.name())));
        }
    };
    go_on("before the upgrade", &mut groups);
    for node in NODES {
        assert!(cluster[node].stop(LIMIT).success(), "{}", cluster[node].log_tail());
        cluster[node].options.server = None;
        cluster[node].launch();
        println!("broker {node} runs today's build");
        // A cluster with mixed builds must also accept new topics.
        load(&bootstrap, &format!("mixed-{node}")).finish();
        go_on(&format!("at the upgrade of broker {node}"), &mut groups);
    }
    await_newest_level(&cluster);
    // Coordinators load their groups from what both builds have written.
    cluster.restart_each();
    go_on("at the new level", &mut groups);
    let ends = pump.finish();
    for (group, members) in &mut groups {
        if !members.is_empty() {
            group.await_all(&ends);
        }
        members.clear();
        group.check_committed();
    }
    println!("{} records and {} groups: nothing is lost", ends.iter().sum::<i64>(), groups.len());
    assert!(errors.is_empty(), "consumers got errors:\n{}", errors.join("\n"));
}

/// Waits until every broker is at the metadata level of a new cluster of today's build.
fn await_newest_level(cluster: &Cluster) {
    let level = |broker: &Broker| broker.scrape()["chronik_metadata_level"];
    let fresh = Broker::start();
    eventually(LIMIT, "the metadata level rises", || {
        NODES.iter().all(|node| level(&cluster[*node]) == level(&fresh).max(2.0)).then_some(())
    });
    println!("the metadata is at level {}", level(&fresh));
}

fn load(bootstrap: &str, topic: &str) -> Pump {
    create_topic(bootstrap, topic, PARTITIONS as i32, &[("min.insync.replicas", "2")]);
    let pump = Pump::start(bootstrap, topic, PARTITIONS, 1);
    pump.set_pause(Duration::from_millis(1));
    pump.advance_each(100);
    pump
}

/// Starts an eager and a cooperative group of two members, and a group that commits and then has no member.
fn start_groups(bootstrap: &str) -> Vec<(Group, Vec<Member>)> {
    let start = |(strategy, members): (&str, usize)| {
        let group = Group::new(bootstrap, "upgraded", PARTITIONS, strategy);
        let mut joined = vec![group.join(), group.join()];
        group.await_owners(2);
        group.advance_each(1000);
        joined.truncate(members);
        // Commits may fail while the members join.
        group.take_errors();
        (group, joined)
    };
    [("range", 0), ("range", 2), ("cooperative-sticky", 2)].map(start).into()
}
