//! A cluster grows from one rack into three, and `chronik health` says at each step what the loss of a rack would stop.

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::manual::Manual;
use crate::support::pump::Pump;

fn in_rack(rack: &str) -> Options {
    Options::with(&[&format!("broker.rack=east/{rack}"), "balance.interval.ms=500"])
}

fn await_health(page: &Manual, code: i32, words: &str) -> String {
    eventually(LIMIT, words, || {
        let output = page.shell("chronik -b $BROKERS health");
        (output.status.code() == Some(code) && output.stdout.contains(words)).then_some(output.stdout)
    })
}

#[test]
fn a_cluster_that_grows_into_three_racks_survives_the_loss_of_the_first() {
    let mut cluster = Cluster::new(3, &in_rack("a")).started();
    let page = Manual::open(&cluster.bootstrap());
    assert_eq!(cluster.create_topic_with(1, "orders", 4, 3), 0);
    assert!(!await_health(&page, 0, "is healthy").contains("the loss of"));
    // The producer gets all five addresses: unless a leader moves, it never asks which brokers have joined.
    cluster.add(4, 1, &in_rack("b"));
    cluster.add(5, 1, &in_rack("c"));
    let pump = Pump::start(&cluster.bootstrap(), "orders", 4, 1);
    pump.set_pause(std::time::Duration::from_millis(10));

    assert!(page.shell("chronik -b $BROKERS balance mode advise").status.success());
    cluster.launch(&[4]);
    await_health(&page, 0, "the loss of rack east/a would stop the metadata, writes to 4 partitions, reads of 4");
    cluster.launch(&[5]);
    await_health(&page, 3, "The loss of rack “east/a” would stop 4 partitions");

    assert!(page.shell("chronik -b $BROKERS balance mode on").status.success());
    eventually(LIMIT, "no loss would stop anything", || {
        let table = page.shell("chronik -b $BROKERS health --losses");
        let is_harmless = |row: &&str| row.split_whitespace().rev().take(4).eq(["0", "0", "on", "goes"]);
        let harmless = table.stdout.lines().filter(is_harmless).count();
        (table.status.success() && harmless == 3 + 5 && table.stdout.contains(" 0 moving")).then_some(())
    });
    assert!(page.shell("chronik -b $BROKERS balance unpin orders").stdout.contains("orders is not pinned"));
    cluster.kill(&[1, 2, 3]);
    pump.advance_each(20);
    cluster.launch(&[1, 2, 3]);
    pump.finish();
}
