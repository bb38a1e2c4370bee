//! A follower with a slow disk leaves the ISR only while the operator asks for that.

use kafka_client::requests;

use crate::script::Cluster;
use crate::world::{MS, SECOND};

fn set_margin(cluster: &mut Cluster, ms: &str) {
    let for_all_brokers = requests::set_configs((4, ""), &[("replica.lag.slow.ms", ms)]);
    assert_eq!(cluster.ask(1, for_all_brokers, 1).responses[0].error_code, 0);
}

/// Produces for twice as long as a verdict takes.
fn isr_under_load(cluster: &mut Cluster, leader: i32) -> Vec<i32> {
    let end_ns = cluster.now_ns() + 8 * SECOND;
    while cluster.now_ns() < end_ns {
        cluster.produce_batch(leader, 0, 1);
        cluster.pass(200 * MS);
    }
    cluster.isr(0)
}

#[test]
fn the_rule_is_off_by_default_and_changes_at_run_time() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.disk(3).slow_down(200);
    assert_eq!(isr_under_load(&mut cluster, 1), [1, 2, 3]);
    set_margin(&mut cluster, "10");
    assert_eq!(isr_under_load(&mut cluster, 1), [1, 2]);
    cluster.elect(0, 2);
    assert_eq!(isr_under_load(&mut cluster, 2), [1, 2], "a new leader has the changed value too");

    cluster.pass(SECOND);
    let changed_ns = cluster.now_ns();
    set_margin(&mut cluster, "-1");
    cluster.until("the follower is back", |it| it.isr(0) == [1, 2, 3]);
    assert!(cluster.now_ns() - changed_ns < 2 * SECOND, "it waits neither for a record nor for its verdict to lapse");
    assert_eq!(isr_under_load(&mut cluster, 2), [1, 2, 3]);
}
