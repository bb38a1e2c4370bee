//! A loaded cluster grows and shrinks by the procedures of docs/operate/brokers.md. No record is lost or duplicated, no deleted
//! key comes back, no committed offset is lost, and no error reaches a producer or a consumer.

use std::time::Duration;

use rand::RngExt;
use serde_json::json;

use super::{PARTITIONS, Topic, advance};
use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::create_topic;
use crate::support::manual::Manual;
use crate::support::members::Group;
use crate::support::pump::Pump;
use crate::support::wire::{BROKER, SET};
use crate::support::{eventually, random_from_environment};

const SETTINGS: [&str; 5] = [
    "balance.interval.ms=1000",
    "leader.imbalance.check.interval.seconds=1",
    "log.cleaner.backoff.ms=200",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=8",
];

/// How many partitions of a topic each broker leads, in ascending order.
fn leaders(cluster: &Cluster, topic: &str, partitions: i32, nodes: &[i32]) -> Vec<usize> {
    let leaders: Vec<_> = (0..partitions).map(|partition| cluster.leader(nodes[0], topic, partition)).collect();
    let mut counts: Vec<usize> =
        nodes.iter().map(|node| leaders.iter().filter(|it| **it == Some(*node)).count()).collect();
    counts.sort_unstable();
    counts
}

fn await_rest(page: &Manual) {
    eventually(LIMIT * 3, "the balancer is at rest", || {
        let plan = page.json("balance plan");
        let is_done = plan["move_count"] == 0 && plan["is_planning"] == false;
        (is_done && page.json("partition moves")["moves"] == json!([])).then_some(())
    });
}

#[test]
fn a_fourth_broker_gets_its_share_and_is_removed_again_under_load() {
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::with(&SETTINGS);
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "orders", 9, &[]);
    let pump = Pump::start(&bootstrap, "orders", 9, random.random());
    pump.set_pause(Duration::from_millis(5));
    let mut group = Group::new(&bootstrap, "orders", 9, "range");
    let member = group.join();
    let mut table = [Topic::start(&bootstrap, "table", "compact", random.random())];
    group.await_owners(1);
    group.advance_each(100);
    advance(&table, 200);
    assert_eq!(leaders(&cluster, "orders", 9, &NODES), [3, 3, 3]);
    group.take_errors();

    cluster.add(4, 1, &Options::with(&SETTINGS));
    cluster.launch(&[4]);
    let page = Manual::open(&bootstrap);
    for (topic, partitions, even) in [("orders", 9, [2, 2, 2, 3]), ("__consumer_offsets", 8, [2; 4])] {
        let is_even = || (leaders(&cluster, topic, partitions, &[1, 2, 3, 4]) == even).then_some(());
        eventually(LIMIT * 3, &format!("the leaders of {topic} are spread"), is_even);
    }
    await_rest(&page);
    assert_eq!(page.json("broker list")["brokers"][3]["replicas"], (27 + 6) / 4 + 24 / 4);
    group.advance_each(100);
    advance(&table, 100);

    assert_eq!(page.run("Removing a broker"), "broker 4 is removed\n");
    cluster.remove(4).wait(LIMIT);
    eventually(LIMIT, "the leaders are even", || (leaders(&cluster, "orders", 9, &NODES) == [3; 3]).then_some(()));
    await_rest(&page);
    assert_eq!(page.json("health")["brokers"], 3);
    group.advance_each(100);

    let ends = pump.finish();
    group.await_all(&ends);
    assert_eq!(group.take_errors(), [""; 0]);
    drop(member);
    group.check_committed();
    table[0].finish(&bootstrap);
    table[0].member.check_committed();
    for partition in 0..PARTITIONS {
        table[0].compare(&cluster, cluster.await_leader("table", partition as i32), partition);
    }
    cluster.finish_alike(&[("orders", ends)]);
}

#[test]
fn advice_waits_for_the_operator_and_a_dead_voter_is_rebuilt_and_removed() {
    let options = Options::with(&[SETTINGS[0], SETTINGS[1], "balance.mode=advise", "log.retention.ms=-1"]);
    let mut cluster = Cluster::new(3, &options).started();
    assert_eq!(cluster.create_topic_with(1, "orders", 4, 3), 0);
    (0..4).for_each(|partition| cluster.produce(1, "orders", partition, -1, b"a record"));
    let page = Manual::open(&cluster.bootstrap()).replacing("broker remove 4", "broker remove 1");
    let replicas = |node: usize| page.json("broker list")["brokers"][node - 1]["replicas"].clone();
    for (node, why) in
        [(1, "factor of orders is higher"), (2, "default.replication.factor is 3"), (9, "No broker with id 9")]
    {
        // Brokers declare their defaults a heartbeat after the cluster has formed.
        eventually(LIMIT, &format!("the refusal says: {why}"), || {
            let refused = page.shell(&format!("chronik broker remove {node} --yes -b $BROKERS"));
            assert_eq!(refused.status.code(), Some(1), "{}", refused.stderr);
            refused.stderr.contains(why).then_some(())
        });
    }

    cluster.add(4, 1, &options);
    cluster.launch(&[4]);
    eventually(LIMIT, "moves are advised", || page.run("Balancing").contains("replicas  advised").then_some(()));
    assert_eq!(replicas(4), 0);
    let advises = |node| cluster[node].metric("chronik_balancer_advised_moves") > Some(0.0);
    eventually(LIMIT, "the controller counts them", || (1..=3).any(advises).then_some(()));
    assert_eq!(page.run("Modes"), "mode: on\n");
    eventually(LIMIT, "the new broker has its share", || (replicas(4) == 3).then_some(()));
    assert_eq!(page.run("Cancelling a removal"), "broker 1 is draining\nbroker 1 is kept\n");
    eventually(LIMIT, "the broker has its share again", || {
        await_rest(&page);
        (replicas(1) == 3).then_some(())
    });

    (0..4).for_each(|partition| cluster.reassign(1, "orders", partition, &[1, 2, 3]));
    eventually(LIMIT, "moves are only advised", || {
        (page.json("balance plan")["advised_count"].as_u64() > Some(2)).then_some(())
    });
    await_rest(&page);
    assert!(page.run("Balancing").contains("assigned by hand") && replicas(4) == 0);

    assert_eq!(cluster[2].connect().alter_config((BROKER, ""), SET, "balance.absence.ms", "1000").0, 0);
    cluster.kill(&[1]);
    eventually(LIMIT, "the replicas are rebuilt", || (replicas(1) == 0).then_some(()));
    assert_eq!(page.run("Removing a broker"), "broker 1 is removed\n");
    cluster.remove(1);
    cluster.await_members(&[2, 3, 4], &[]);
    cluster.finish_alike(&[("orders", vec![1; 4])]);
}
