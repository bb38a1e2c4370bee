//! The metrics of a cluster: every series changes with what it measures.

use std::collections::BTreeMap;

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::load::create_topic;
use crate::support::pump::Pump;

/// The value of a series; `None`: the broker does not export it.
fn value(broker: &Broker, series: &str) -> Option<f64> {
    broker.scrape().get(series).copied()
}

/// Waits until a series has a value for which `is_it` is true.
fn await_value(broker: &Broker, series: &str, is_it: impl Fn(f64) -> bool) {
    eventually(LIMIT, series, || value(broker, series).filter(|value| is_it(*value)));
}

/// How many partitions each broker leads, according to the metrics of one broker.
fn leads(scraped: &BTreeMap<String, f64>) -> Vec<f64> {
    (1..=3).map(|node| scraped[&format!("chronik_raft_leader_count{{node_id=\"{node}\"}}")]).collect()
}

#[test]
fn the_cluster_metrics_match_the_state_of_the_cluster() {
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    create_topic(&bootstrap, "strict", 1, &[("min.insync.replicas", "3")]);
    let pump = Pump::start(&bootstrap, "t", 1, 1);
    pump.advance(1000);
    cluster.await_in_sync(&[1, 2, 3]);
    let controller = cluster.controller(&[1, 2, 3]);
    let leader = cluster.await_leader("t", 0);
    let strict_leader = cluster.await_leader("strict", 0);
    for node in 1..=3 {
        let scraped = cluster[node].scrape();
        assert_eq!(leads(&scraped).iter().sum::<f64>(), 2.0);
        assert_eq!(scraped["chronik_raft_leader_id"], f64::from(controller));
        assert_eq!((scraped["chronik_brokers"], scraped["chronik_brokers_live"]), (3.0, 3.0));
        assert!(scraped["chronik_raft_election_count"] >= 1.0 && scraped["chronik_raft_term"] >= 1.0);
        assert_eq!(scraped["chronik_raft_active_controller"], f64::from(u8::from(node == controller)));
        let isr = "chronik_raft_isr_size{topic=\"t\",partition=\"0\"}";
        let shown = (node == leader).then_some(3.0);
        eventually(LIMIT, "the leader shows it, and nobody else", || {
            (value(&cluster[node], isr) == shown).then_some(())
        });
    }
    assert!(value(&cluster[controller], "chronik_raft_commit_latency_ms_count").is_some_and(|count| count >= 1.0));
    await_value(&cluster[leader], "chronik_replication_lag_ms_count", |count| count > 0.0);

    // A follower is stopped: it lags, and is removed from the in-sync replicas.
    let slow = (1..=3).find(|node| ![leader, controller].contains(node)).expect("three");
    cluster[slow].signal(libc::SIGSTOP);
    let of = |name: &str, labels: &str| format!("{name}{{{labels},follower_id=\"{slow}\"}}");
    let one = "topic=\"t\",partition=\"0\"";
    await_value(&cluster[leader], &of("chronik_raft_follower_lag_entries", one), |lag| lag > 0.0);
    await_value(&cluster[leader], &of("chronik_raft_follower_lag", "partition=\"t-0\""), |lag| lag > 0.0);
    await_value(&cluster[leader], &of("chronik_raft_follower_lag_ms", one), |lag| lag > 500.0);
    await_value(&cluster[leader], "chronik_topic_follower_lag_entries{topic=\"t\"}", |lag| lag > 0.0);
    await_value(&cluster[leader], "chronik_raft_isr_size{topic=\"t\",partition=\"0\"}", |size| size == 2.0);
    await_value(&cluster[leader], "chronik_under_replicated_partitions", |count| count >= 1.0);
    await_value(&cluster[leader], "chronik_topic_under_replicated_partitions{topic=\"t\"}", |count| count == 1.0);
    let strict_leader = if strict_leader == slow { leader_of(&cluster, leader, "strict", slow) } else { strict_leader };
    await_value(&cluster[strict_leader], "chronik_under_min_isr_partitions", |count| count == 1.0);
    await_value(&cluster[leader], "chronik_brokers_live", |count| count == 2.0);
    pump.advance(100);
    // The follower resumes and rejoins the ISR.
    cluster[slow].signal(libc::SIGCONT);
    cluster.await_in_sync(&[1, 2, 3]);
    await_value(&cluster[leader], "chronik_raft_isr_size{topic=\"t\",partition=\"0\"}", |size| size == 3.0);
    await_value(&cluster[leader], "chronik_under_replicated_partitions", |count| count == 0.0);
    await_value(&cluster[leader], "chronik_brokers_live", |count| count == 3.0);
    pump.finish();
    await_value(&cluster[leader], &of("chronik_raft_follower_lag_entries", one), |lag| lag == 0.0);
    await_value(&cluster[leader], &of("chronik_raft_follower_lag_ms", one), |lag| lag == 0.0);

    // The controller dies. Another one is elected, and the partition whose only replica was on the dead broker has no
    // leader.
    assert_eq!(cluster.create_topic_of(1, "single", 1), 0);
    eventually(LIMIT, "all partitions are counted", || {
        let topics = cluster.metadata(leader).topics;
        let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        (partitions >= 5 && value(&cluster[leader], "chronik_partitions") == Some(partitions as f64)).then_some(())
    });
    let left: Vec<i32> = (1..=3).filter(|node| *node != controller).collect();
    let before: Vec<_> = left.iter().map(|node| cluster[*node].scrape()).collect();
    cluster.kill(&[controller]);
    for (node, before) in left.iter().zip(&before) {
        let more = |series: &str| await_value(&cluster[*node], series, |value| value > before[series]);
        more("chronik_raft_election_count");
        more("chronik_raft_term");
        let id = "chronik_raft_leader_id";
        await_value(&cluster[*node], id, |leader| left.contains(&(leader as i32)));
        await_value(&cluster[*node], "chronik_offline_partitions", |count| count == 1.0);
        await_value(&cluster[*node], "chronik_brokers_live", |count| count == 2.0);
    }
}

/// Waits until a broker other than `other` leads partition 0 of a topic, and returns its node id.
fn leader_of(cluster: &Cluster, node: i32, topic: &str, other: i32) -> i32 {
    eventually(LIMIT, "another leads", || cluster.leader(node, topic, 0).filter(|leader| *leader != other))
}
