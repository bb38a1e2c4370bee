//! Tests stalled, full and unreadable disks, both on a partition leader and on the controller.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::{NODES, Outages, PARTITIONS, TOPIC, pass};
use crate::support::bad_disk::{BadDisk, Behaviour};
use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::image::fill_up;
use crate::support::reader::Reader;

const DISK_BYTES: u64 = 512 << 20;
const TIME: Duration = Duration::from_secs(30);
/// The longest time that a partition may go without acknowledgements.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stalls,
    IsFull,
    IsUnreadable,
}

#[test]
#[ignore = "measures for minutes: cargo xtask outages"]
fn clients_go_on_within_seconds_while_a_disk_does_not_work() {
    let disks = NODES.map(|_| BadDisk::mounted(DISK_BYTES));
    let folders: Vec<PathBuf> = disks.iter().map(BadDisk::path).collect();
    let mut outages = Outages::start(Cluster::in_folders(&folders, &Options::default()));
    for fault in [Fault::Stalls, Fault::IsFull, Fault::IsUnreadable] {
        for of_controller in [false, true] {
            let controller = outages.cluster.controller(&NODES);
            let victim = if of_controller { controller } else { outages.any_leader(controller) };
            let disk = &disks[NODES.iter().position(|node| *node == victim).expect("one of them")];
            let what = format!("the disk of {victim} {fault:?}, controller {controller}");
            match fault {
                Fault::Stalls => outages.suffer(&what, WAIT_MAX, || {
                    disk.set(Behaviour::Stalls);
                    let core_wait = pass(TIME);
                    disk.set(Behaviour::Works);
                    core_wait
                }),
                Fault::IsFull => outages.suffer(&what, WAIT_MAX, || {
                    let ballast = disk.path().join("ballast");
                    fill_up(&ballast);
                    let core_wait = pass(TIME);
                    std::fs::remove_file(ballast).expect("ours");
                    core_wait
                }),
                Fault::IsUnreadable => {
                    forget(&mut outages, victim);
                    let (bootstrap, written) = (outages.cluster.bootstrap(), outages.pump.acknowledged_each());
                    outages.suffer(&what, WAIT_MAX, || {
                        disk.set(Behaviour::IsUnreadable);
                        let begun = Instant::now();
                        Reader::start(&bootstrap, TOPIC, PARTITIONS).await_all(&written);
                        println!("a consumer has read everything after {:.1?}", begun.elapsed());
                        let core_wait = pass(TIME.saturating_sub(begun.elapsed()));
                        disk.set(Behaviour::Works);
                        core_wait
                    });
                }
            }
        }
    }
    outages.finish();
}

/// Restarts a broker, so that it has no records in memory, and waits until it leads again.
fn forget(outages: &mut Outages, node: i32) {
    let cluster = &mut outages.cluster;
    assert!(cluster[node].stop(LIMIT).success());
    cluster[node].launch();
    eventually(LIMIT * 2, "it leads again", || {
        (0..PARTITIONS as i32).any(|partition| cluster.leader(node, TOPIC, partition) == Some(node)).then_some(())
    });
}
