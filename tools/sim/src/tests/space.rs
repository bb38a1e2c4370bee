//! Tests of brokers with a disk that is nearly full, beside others with room.

use std::path::Path;

use kafka_client::requests;

use crate::client::reconfigure::ALL_BROKERS;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::SECOND;

const MIB: u64 = 1 << 20;
/// The size of each partition.
const BYTES: u64 = 4 * MIB;

fn fill(cluster: &mut Cluster, partition: i32) {
    for _ in 0..16 {
        cluster.produce(1, partition, &vec![7; BYTES as usize / 16], ALL).expect("it is acknowledged");
    }
}

fn filled(brokers: usize, dirs: &'static str, partitions: i32, replicas: &[i32], configs: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::ready_with(1, &vec![1; brokers], |it| it.settings.push(("log.dirs", dirs)));
    cluster.create_topic(partitions, replicas, configs);
    (0..partitions).for_each(|partition| fill(&mut cluster, partition));
    cluster
}

/// Gives a disk the size at which `more_bytes` would fill it to `percent`, and waits until the broker knows.
fn resize(cluster: &mut Cluster, broker: i32, dir: &str, more_bytes: u64, percent: u64) {
    let disk = cluster.disk_at(broker, dir);
    disk.set_capacity_bytes(Some((disk.used_bytes() + more_bytes) * 100 / percent));
    cluster.pass(SECOND);
}

fn dir_of(cluster: &mut Cluster, broker: i32, partition: i32) -> Option<String> {
    let dirs = cluster.ask(broker, requests::describe_log_dirs(), 4).results.into_iter();
    let mut holding = dirs.filter(|dir| {
        dir.topics.iter().flat_map(|it| &it.partitions).any(|it| it.partition_index == partition && !it.is_future_key)
    });
    holding.next().map(|dir| dir.log_dir.to_string())
}

/// Begins to move a partition to this broker alone, and returns the directory that it gets.
fn begin_move(cluster: &mut Cluster, partition: i32, broker: i32) -> String {
    cluster.ask(broker, requests::reassign(TOPIC, partition, Some(&[broker])), 1);
    cluster.until("the replica is open", |it| dir_of(it, broker, partition).is_some());
    dir_of(cluster, broker, partition).expect("it is open")
}

#[test]
fn a_moved_replica_goes_to_a_disk_with_room_for_it_also_when_it_comes_back() {
    let mut cluster = filled(3, "/data,/more", 1, &[1], &[]);
    for (small, large) in [("/data", "/more"), ("/more", "/data"), ("/data", "/more")] {
        // The files of the last round go first.
        cluster.pass(40 * SECOND);
        cluster.disk_at(2, large).set_capacity_bytes(None);
        resize(&mut cluster, 2, small, BYTES / 2, 75);
        assert_eq!(begin_move(&mut cluster, 0, 2), large);
        cluster.until_led(2, 0);
        assert_eq!(cluster.log(2, 0).records.len(), 16);
        cluster.move_to(1);
    }
}

#[test]
fn a_copy_under_way_counts_with_its_whole_size() {
    let mut cluster = filled(3, "/data,/more", 3, &[1], &[]);
    resize(&mut cluster, 2, "/data", BYTES * 7 / 4, 75);
    // A replica that is moved by hand waits some seconds before it copies anything.
    let dirs = [0, 1, 2].map(|partition| begin_move(&mut cluster, partition, 2));
    assert_eq!(dirs, ["/data", "/more", "/more"]);
}

#[test]
fn the_balancer_relieves_a_full_disk_whatever_other_disks_its_broker_has() {
    for dirs in ["/more", "/data,/more"] {
        let mut cluster = filled(3, dirs, 1, &[1, 2], &[]);
        let dir = dir_of(&mut cluster, 1, 0).expect("it is open");
        resize(&mut cluster, 1, &dir, 0, 83);
        cluster.alter(ALL_BROKERS, &[("balance.mode", "on")]);
        cluster.until("the replica has moved", |it| it.isr(0) == [2, 3]);
    }
}

#[test]
fn a_broker_moves_a_replica_to_its_other_disk_only_if_the_partition_can_spare_it() {
    for (replicas, minimum, mode, moves) in [
        (&[1, 2, 3][..], "2", "on", true),
        (&[1, 2, 3], "3", "on", false),
        (&[1, 2], "1", "on", false),
        (&[1, 2, 3], "2", "advise", false),
    ] {
        let mut cluster = filled(replicas.len(), "/data,/more", 1, replicas, &[("min.insync.replicas", minimum)]);
        cluster.alter(ALL_BROKERS, &[("balance.mode", mode)]);
        let full = dir_of(&mut cluster, 2, 0).expect("it is open");
        resize(&mut cluster, 2, &full, 0, 88);
        cluster.pass(80 * SECOND);
        assert_eq!(dir_of(&mut cluster, 2, 0) != Some(full), moves, "{replicas:?}, {minimum}, {mode}");
        assert_eq!(cluster.isr(0), replicas);
        cluster.until_equal(0);
    }
}

#[test]
fn deleted_segments_are_not_kept_on_a_disk_that_nears_the_balancers_limit_or_just_has() {
    let mut cluster = filled(1, "/data", 1, &[1], &[("segment.bytes", "1048576")]);
    let keeps = |cluster: &Cluster| {
        let files = cluster.disk(1).durable_files(Path::new("/data/partitions"));
        files.keys().any(|path| path.extension().is_some_and(|it| it == "spare"))
    };
    let keeps_deleted = |cluster: &mut Cluster, end_offset| {
        fill(cluster, 0);
        cluster.pass(SECOND);
        cluster.delete_records(1, 0, end_offset).expect("they are deleted");
        cluster.pass(2 * SECOND);
        keeps(cluster)
    };
    assert!(keeps_deleted(&mut cluster, 16));
    resize(&mut cluster, 1, "/data", 0, 78);
    cluster.pass(SECOND);
    assert!(!keeps(&cluster));
    cluster.disk(1).set_capacity_bytes(None);
    assert!(!keeps_deleted(&mut cluster, 32));
    cluster.pass(60 * SECOND);
    assert!(keeps_deleted(&mut cluster, 48));
}
