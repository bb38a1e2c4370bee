//! The brokers of a loaded cluster lose their disks, one after another, and are started with their old commands. No
//! record is lost or duplicated, no deleted key comes back, and no committed offset is lost.
//!
//! `CHRONIK_WIPED_DISKS` is the number of disks (`cargo xtask members`).

use std::time::Instant;

use rand::Rng;

use super::{PARTITIONS, SETTINGS, Topic, advance, finish};
use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::{number_from_environment, random_from_environment};

#[test]
fn nothing_is_lost_when_one_disk_after_another_is_wiped() {
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::with(&SETTINGS);
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "plain", PARTITIONS as i32, &[("segment.bytes", "1048576")]);
    let pump = Pump::start(&bootstrap, "plain", PARTITIONS, random.random());
    let reader = Reader::start(&bootstrap, "plain", PARTITIONS);
    let mut table = [Topic::start(&bootstrap, "table", "compact", random.random())];
    advance(&table, 200);
    table[0].member.await_commits(&table[0].writer.acknowledged());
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
        pump.advance_each(50);
        advance(&table, 50);
        table[0].member.check_committed();
    }
    let ends = pump.finish();
    reader.await_all(&ends);
    finish(&mut cluster, &mut table);
    cluster.finish_alike(&[("plain", ends)]);
}
