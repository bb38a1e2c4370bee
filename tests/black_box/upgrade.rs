//! A loaded cluster is upgraded from an earlier build, one broker at a time: no record and no committed offset is lost,
//! and no client gets an error. The upgrade is first held and rolled back, and then done again. Transactions, uploads and
//! a share group go on meanwhile, and a new share group begins at each step.
//!
//! Invariants: the next broker is stopped only when the upgraded one is ready, which implies that its replicas are in
//! sync. Operators upgrade in the same way.
//! Run it on a quiet machine: librdkafka gives up a commit after two quick retries while a coordinator loads.
//! `CHRONIK_UPGRADE_FROM` is the earlier server, and `CHRONIK_UPGRADE_SECONDS` the least duration of the load.

use std::path::PathBuf;
use std::time::Duration;

use model::level;

use crate::released;
use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::create_topic;
use crate::support::manual::Manual;
use crate::support::members::{Group, Member};
use crate::support::pump::Pump;
use crate::support::share_workers::Workers;
use crate::support::store::Store;
use crate::support::{eventually, number_from_environment};
use crate::tiering::flow::Flow;
use crate::transactions::commit_and_abort;
use crate::transactions::steady::Steady;

const HOLD: &str = "--hold-upgrade";
const PARTITIONS: usize = 6;
const SHARDS: u32 = 3;
/// One phase before the upgrade, one after each of a broker's three changes of build, and one at the new metadata level.
const PHASES: u32 = 11;

#[test]
#[ignore = "takes an earlier build: cargo xtask upgrade"]
fn a_rolling_upgrade_loses_nothing_and_no_client_gets_an_error() {
    let old = earlier_server();
    let phase = Duration::from_secs(number_from_environment("CHRONIK_UPGRADE_SECONDS").unwrap_or(0).into()) / PHASES;
    let store = Store::directory();
    let options = Options { server: Some(old.clone()), ..Flow::options(&store) };
    let mut cluster = Cluster::build(&[SHARDS; 3], |_| options.clone()).started();
    let bootstrap = cluster.bootstrap();
    let pump = load(&bootstrap, "upgraded");
    let mut groups = start_groups(&bootstrap);
    let old_level = level(&cluster[1]);
    let (mut steady, mut errors) = (Steady::start(&cluster), Vec::new());
    let mut tiered = Flow::start(&cluster);
    let workers = Workers::start(&bootstrap, "upgraded", 3);
    let mut go_on = |step: &str, cluster: &Cluster, groups: &mut [(Group, Vec<Member>)]| {
        std::thread::sleep(phase);
        pump.advance_each(500);
        steady.advance();
        tiered.advance(cluster);
        workers.advance_with(|| _ = workers.chronik(&format!("consume upgraded -g '{step}' --share -n 1 >/dev/null")));
        for (group, members) in groups {
            if !members.is_empty() {
                group.advance_each(1000);
            }
            group.check_committed();
            errors.extend(group.take_errors().into_iter().map(|error| format!("{step}, {}: {error}", group.name())));
        }
    };
    go_on("before the upgrade", &cluster, &mut groups);
    for (round, server) in [("held", None), ("rolled-back", Some(old)), ("upgraded", None)] {
        for node in NODES {
            assert!(cluster[node].stop(LIMIT).success(), "{}", cluster[node].log_tail());
            let options = &mut cluster[node].options;
            options.server.clone_from(&server);
            options.arguments.retain(|argument| argument != HOLD);
            options.arguments.extend(server.is_none().then(|| HOLD.to_owned()));
            cluster[node].launch();
            println!("broker {node} is {round}");
            // A cluster with mixed builds must also accept new topics.
            load(&bootstrap, &format!("{round}-{node}")).finish();
            go_on(&format!("when broker {node} is {round}"), &cluster, &mut groups);
        }
        assert_eq!(NODES.map(|node| level(&cluster[node])), [old_level; 3]);
    }
    finish_upgrade(&cluster);
    let check_transactions = commit_and_abort(&cluster);
    // Coordinators load their groups from what both builds have written.
    cluster.restart_each();
    check_transactions(&cluster);
    go_on("at the new level", &cluster, &mut groups);
    let ends = pump.finish();
    for (group, members) in &mut groups {
        if !members.is_empty() {
            group.await_all(&ends);
        }
        members.clear();
        group.check_committed();
    }
    let (records, transactions) = (ends.iter().sum::<i64>(), steady.finish(&cluster));
    workers.finish(records);
    let tiered = tiered.finish();
    println!(
        "{records} local and {tiered} tiered records, {transactions} transactions and {} groups: nothing is lost",
        groups.len()
    );
    assert!(errors.is_empty(), "consumers got errors:\n{}", errors.join("\n"));
}

#[test]
#[ignore = "takes an earlier build: cargo xtask upgrade"]
fn a_broker_does_not_serve_in_a_running_cluster_of_a_lower_level_and_names_the_remedy() {
    let (mut cluster, _folder) = released::raise::held_at(11);
    NODES.iter().for_each(|node| cluster[*node].options.server = Some(earlier_server()));
    cluster.launch(&NODES);
    assert!(cluster[3].stop(LIMIT).success());
    cluster[3].options.server = None;
    cluster[3].launch_only();
    assert!(!cluster[3].wait(LIMIT).success());
    assert!(cluster[3].log().contains("Run `chronik broker finish-upgrade`"), "{}", cluster[3].log_tail());
    assert_eq!(level(&cluster[1]), 11.0);

    finish_upgrade(&cluster);
    cluster.launch(&[3]);
    cluster.await_in_sync(&NODES);
    released::check(&cluster.bootstrap());
}

fn earlier_server() -> PathBuf {
    std::env::var_os("CHRONIK_UPGRADE_FROM").expect("`cargo xtask upgrade` names the earlier server").into()
}

fn level(broker: &Broker) -> f64 {
    broker.scrape()["chronik_metadata_level"]
}

fn finish_upgrade(cluster: &Cluster) {
    let page = Manual::open(&cluster.bootstrap());
    eventually(LIMIT, "the upgrade is finished", || {
        page.try_run("Holding an upgrade, and going back", 0).status.success().then_some(())
    });
    eventually(LIMIT, "the metadata level rises", || (level(&cluster[1]) == f64::from(level::NEWEST)).then_some(()));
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
