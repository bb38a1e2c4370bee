//! The brokers of a loaded cluster lose their disks, one after another, and are started with their old commands. No
//! record is lost or duplicated, no deleted key comes back, and no committed offset is lost.
//!
//! `CHRONIK_WIPED_DISKS` is the number of disks (`cargo xtask members`).

use std::time::Instant;

use rand::RngExt;

use super::load::Load;
use super::{PARTITIONS, SETTINGS, compare_all};
use crate::support::cluster::{Cluster, NODES};
use crate::support::{number_from_environment, random_from_environment};

#[test]
fn nothing_is_lost_when_one_disk_after_another_is_wiped() {
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::with(&SETTINGS);
    let mut load = Load::start(&cluster, PARTITIONS, random.random());
    // The controller comes first. After three disks, none of the first ones is left.
    let first = cluster.controller(&NODES);
    for node in (first..)
        .map(|node| 1 + (node - 1) % 3)
        .take(number_from_environment("CHRONIK_WIPED_DISKS").unwrap_or(3) as usize)
    {
        let begun = Instant::now();
        cluster.wipe(node);
        cluster.launch(&[node]);
        println!("broker {node} was wiped, and is in sync after {:.1?}", begun.elapsed());
        cluster.await_members(&NODES, &[]);
        load.advance();
    }
    let (table, ends) = load.finish(&cluster);
    compare_all(&mut cluster, &mut [table]);
    cluster.finish_alike(&[("plain", ends)]);
}
