//! Brokers with two data directories, under load: one disk fails and is replaced, and replicas change their directories.
//! No record is lost or duplicated, no deleted key comes back, no committed offset is lost, and no client gets an error.
//!
//! `CHRONIK_DISK_ROUNDS` is the number of disks that fail, one after the other (`cargo xtask disks`).

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::time::Instant;

use super::load::Load;
use super::{PARTITIONS, SETTINGS};
use crate::support::bad_disk::{BadDisk, Behaviour};
use crate::support::broker::Options;
use crate::support::clients::run_tool;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::create_topic;
use crate::support::log_dirs::Replica;
use crate::support::manual::Manual;
use crate::support::pump::Pump;
use crate::support::{eventually, number_from_environment};

const DISK_BYTES: u64 = 256 << 20;
const PLAIN_PARTITIONS: usize = 6;
const STORAGE_ERROR: i16 = 56;

fn start_load(cluster: &Cluster) -> Load {
    Load::start(cluster, PLAIN_PARTITIONS, 1)
}

/// Compares everything with what broker `node` serves.
fn finish(load: Load, cluster: &mut Cluster, node: i32) {
    let (mut table, _) = load.finish(cluster);
    cluster.make_leader(node);
    (0..PARTITIONS).for_each(|partition| table.compare(cluster, node, partition));
    table.member.check_committed();
}

/// Three brokers that are not started yet.
fn with_two_dirs() -> Cluster {
    let mut cluster = Cluster::build(&[2; 3], |_| Options::with(&SETTINGS));
    for node in NODES {
        let (first, second) = (cluster[node].data_dir(), cluster[node].second_dir());
        cluster[node].set_log_dirs(&[&first, &second]);
    }
    cluster
}

/// The partitions in which broker `node` is not in sync.
fn out_of_sync(cluster: &Cluster, node: i32) -> BTreeSet<Replica> {
    let topics = cluster.metadata(node).topics;
    let replicas = topics.iter().flat_map(|topic| {
        let lacking = topic.partitions.iter().filter(|partition| !partition.isr_nodes.contains(&node.into()));
        lacking.map(|partition| (topic.name.clone().unwrap_or_default().to_string(), partition.partition_index))
    });
    replicas.collect()
}

#[test]
#[ignore = "needs mounts, FUSE"]
fn one_of_two_disks_fails_and_is_replaced() {
    const NODE: i32 = 2;
    let mut disk = BadDisk::mounted(DISK_BYTES);
    let mut cluster = with_two_dirs();
    let second = cluster[NODE].second_dir();
    symlink(disk.path(), &second).expect("a new name");
    cluster.launch(&NODES);
    let mut load = start_load(&cluster);
    for round in 0..number_from_environment("CHRONIK_DISK_ROUNDS").unwrap_or(1) {
        let (held, begun) = (cluster[NODE].log_dir(&second).replicas, Instant::now());
        assert_eq!(held.iter().filter(|(topic, _)| topic == "plain").count(), PLAIN_PARTITIONS / 2, "{held:?}");
        load.pump.take_longest_wait();
        disk.set(Behaviour::Fails);
        eventually(LIMIT, "exactly its replicas are out of sync", || {
            (out_of_sync(&cluster, NODE) == held).then_some(())
        });
        let noticed = begun.elapsed();
        load.advance();
        let (wait, _) = load.pump.take_longest_wait();
        eventually(LIMIT, "the directory is shown as failed", || {
            let shown = (cluster[NODE].log_dir(&second).error_code, cluster[NODE].log_dir_metric("failed", &second));
            (shown == (STORAGE_ERROR, 1.0)).then_some(())
        });
        cluster[NODE].await_logged("second has failed");
        assert_eq!(cluster.create_topic(NODE, &format!("later-{round}")), 0);

        assert!(cluster[NODE].stop(LIMIT).success(), "{}", cluster[NODE].log_tail());
        cluster[NODE].launch();
        // On a busy machine, other replicas leave the ISR for a moment.
        eventually(LIMIT, "it runs with the disk that has failed", || {
            (out_of_sync(&cluster, NODE) == held).then_some(())
        });

        assert!(cluster[NODE].stop(LIMIT).success());
        disk = BadDisk::mounted(DISK_BYTES);
        fs::remove_file(&second).and_then(|()| symlink(disk.path(), &second)).expect("our link");
        cluster[NODE].launch();
        eventually(LIMIT, "all its replicas are in sync", || out_of_sync(&cluster, NODE).is_empty().then_some(()));
        load.advance();
        println!(
            "round {round}: {} replicas left the ISR in {noticed:.1?}; the longest wait was {wait:.1?}",
            held.len()
        );
    }
    finish(load, &mut cluster, NODE);
    cluster.kill(&NODES);
}

#[test]
#[ignore = "needs mounts, FUSE"]
fn a_replica_that_comes_back_avoids_its_failed_directory() {
    let disk = BadDisk::mounted(DISK_BYTES);
    let mut cluster = with_two_dirs();
    let second = cluster[2].second_dir();
    symlink(disk.path(), &second).expect("a new name");
    cluster.launch(&NODES);
    cluster.create_topic_with(1, "t", 4, 3);
    let [index, other] = eventually(LIMIT, "two replicas are there", || {
        cluster[2].log_dir(&second).replicas.into_iter().map(|(_, index)| index).collect::<Vec<_>>().try_into().ok()
    });
    disk.set(Behaviour::Fails);
    cluster.produce(1, "t", index, -1, b"a record");
    cluster[2].await_logged("second has failed: ");
    for target in [&[1, 3][..], &NODES] {
        cluster.reassign(2, "t", index, target);
        cluster.await_reassigned(2);
    }
    cluster.kill(&[2]);
    cluster.reassign(1, "t", other, &[1, 3]);
    cluster.await_reassigned(1);
    cluster.reassign(1, "t", other, &NODES);
    cluster[2].launch();
    cluster.await_reassigned(1);
    assert_eq!(cluster[2].log_dir(&cluster[2].data_dir()).replicas.len(), 4);
    cluster.kill(&NODES);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tool_and_ours_move_replicas_between_directories() {
    let cluster = with_two_dirs().started();
    create_topic(&cluster.bootstrap(), "plain", 1, &[]);
    let pump = Pump::start(&cluster.bootstrap(), "plain", 1, 1);
    pump.advance(30);
    let replica = ("plain".to_owned(), 0);
    let targets = NODES.map(|node| {
        let dirs = [cluster[node].data_dir(), cluster[node].second_dir()];
        dirs.into_iter().find(|dir| !cluster[node].log_dir(dir).replicas.contains(&replica)).expect("one of two")
    });
    let plan = cluster[1].data_dir().with_file_name("plan.json");
    let moves = serde_json::json!([{"topic": "plain", "partition": 0, "replicas": NODES, "log_dirs": targets}]);
    fs::write(&plan, serde_json::json!({"version": 1, "partitions": moves}).to_string()).expect("ours");
    let tool = |action: &str| {
        let arguments = format!("--reassignment-json-file {} {action}", plan.display());
        run_tool("reassign.ReassignPartitionsCommand", &cluster.bootstrap(), &arguments)
    };
    tool("--execute");
    eventually(4 * LIMIT, "the moves end", || (!tool("--verify").contains("in progress")).then_some(()));
    for (node, target) in NODES.into_iter().zip(&targets) {
        assert!(cluster[node].log_dir(target).replicas.contains(&replica));
        let dirs = [cluster[node].data_dir(), cluster[node].second_dir()];
        assert!(dirs.iter().all(|dir| dir.join("partitions/plain-0").exists() == (dir == target)));
        cluster[node].await_logged("is set aside: the replica is being copied to another data directory");
    }
    let back =
        [cluster[2].data_dir(), cluster[2].second_dir()].into_iter().find(|dir| *dir != targets[1]).expect("two");
    let page = Manual::open(&cluster.bootstrap()).replacing("orders-0", "plain-0");
    page.replacing("/disk2/chronik", back.display()).run("Moving a replica to another directory");
    assert!(cluster[2].log_dir(&back).replicas.contains(&replica));
    pump.finish();
}

#[test]
fn replicas_move_to_one_directory_and_survive_the_loss_of_the_one_with_the_metadata() {
    let mut cluster = with_two_dirs().started();
    let mut load = start_load(&cluster);
    for node in NODES {
        for (topic, partition) in cluster[node].log_dir(&cluster[node].data_dir()).replicas {
            assert_eq!(cluster[node].move_replica(&topic, partition, &cluster[node].second_dir()), 0);
        }
    }
    let has_moved = |node: &i32| cluster[*node].log_dir(&cluster[*node].data_dir()).replicas.is_empty();
    eventually(2 * LIMIT, "all replicas have moved", || NODES.iter().all(has_moved).then_some(()));
    let (first, second) = (cluster[1].data_dir(), cluster[1].second_dir());
    load.advance();

    // An empty replica has no files that would show its directory, so the broker may place it anew.
    let kept = cluster[1].log_dir(&second).filled;
    assert!(kept.len() > PLAIN_PARTITIONS + PARTITIONS, "{kept:?}");
    cluster.kill(&[1]);
    fs::remove_dir_all(first).expect("the broker is down");
    cluster.launch(&[1]);
    assert_eq!(&kept - &cluster[1].log_dir(&second).replicas, BTreeSet::new(), "{}", cluster[1].log_tail());
    load.advance();
    finish(load, &mut cluster, 1);
}
