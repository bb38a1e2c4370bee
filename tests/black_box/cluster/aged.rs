//! The documented procedures, on a cluster that has none of its first disks and has changed a broker.

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::load::read_all;
use crate::support::manual::Manual;
use crate::support::wire::{BROKER, SET};

const EAST: [i32; 3] = [2, 3, 4];
const WEST: [i32; 3] = [5, 6, 7];

fn options(node: i32) -> Options {
    let rack = format!("broker.rack={}/r{node}", if WEST.contains(&node) { "west" } else { "east" });
    Options::with(&[rack.as_str(), "balance.interval.ms=1000"])
}

/// The brokers of [`EAST`], with one record in the topic `t`.
fn aged() -> Cluster {
    let mut cluster = Cluster::build(&[1; 3], options).started();
    assert_eq!(cluster.create_topic_with(1, "t", 1, 3), 0);
    cluster.produce(1, "t", 0, -1, b"young");
    cluster.age(4, &options(4));
    cluster.await_members(&EAST, &[]);
    cluster
}

/// A new record is acknowledged, and the first one is still there.
fn assert_serves(cluster: &Cluster, via: i32) {
    cluster.produce(via, "t", 0, -1, b"later");
    assert_eq!(read_all(&cluster[via].bootstrap(), "t", 0)[0].value.as_deref(), Some(&b"young"[..]));
}

#[test]
fn it_is_restored_beside_its_original_gets_a_new_disk_and_recovers_from_a_lost_majority() {
    let mut original = aged();
    let mut cluster = original.restored_elsewhere(options);
    // The copy of broker 4 must not take the place of its original, which is away for the moment.
    original.launch(&[2, 3]);
    cluster.launch(&EAST);
    original.launch(&[4]);
    assert_eq!(original.create_topic_with(4, "of-the-original", 1, 3), 0);
    assert_serves(&original, 4);
    assert_eq!(cluster.topics(4), ["t"]);
    original.kill(&EAST);

    cluster.replace_disk(2);
    cluster.await_members(&EAST, &[]);
    assert_serves(&cluster, 2);

    for node in [8, 9] {
        cluster.add(node, 2, &options(node));
    }
    cluster.launch(&[8, 9]);
    cluster.await_healthy();
    cluster.kill(&[8, 9, 2, 4, 3]);
    let page = Manual::open(&cluster.bootstrap()).replacing("--lost 1,2", "--lost 2,4");
    let output = page.replacing("/var/lib/chronik", cluster[3].data_dir().display()).try_run("A lost majority", 1);
    assert!(output.status.success(), "{}", output.stderr);
    cluster.launch(&[3, 8, 9]);
    [2, 4].into_iter().for_each(|node| cluster.remove_node(node));
    cluster.await_members(&[3, 8, 9], &[]);
    assert!(cluster.await_healthy().contains(&"peers-outdated".to_owned()), "8 and 9 name only broker 2");
    assert_serves(&cluster, 3);
}

#[test]
fn its_votes_follow_a_switch_of_sites_and_return_after_a_renewal() {
    let mut cluster = aged();
    WEST.iter().for_each(|node| cluster.add(*node, 2, &options(*node)));
    cluster.launch(&WEST);
    assert_eq!(cluster[2].connect().alter_config((BROKER, ""), SET, "replica.placement", "east:2,west:2:async").0, 0);
    let page = Manual::open(&cluster.bootstrap());
    page.run("Switch as planned");
    cluster.await_members(&WEST, &EAST);
    assert_serves(&cluster, 5);
    page.run("Switch back");
    cluster.await_members(&EAST, &WEST);

    cluster.remove_node(4);
    await_stand_in(&cluster, true);
    cluster.add(8, 2, &options(8));
    cluster.launch(&[8]);
    cluster.await_members(&[2, 3, 8], &WEST);
    assert!(!cluster.await_healthy().iter().any(|kind| kind.starts_with("voters")));
    assert_serves(&cluster, 2);

    cluster.remove_node(8);
    await_stand_in(&cluster, true);
    assert!(Manual::open(&cluster.bootstrap()).shell("chronik broker add-voter 2 -b $BROKERS").status.success());
    await_stand_in(&cluster, false);
}

fn await_stand_in(cluster: &Cluster, is_shown: bool) {
    let shown = || cluster.await_healthy().contains(&"voters-displaced".to_owned());
    eventually(LIMIT, "health follows the goal", || (shown() == is_shown).then_some(()));
}
