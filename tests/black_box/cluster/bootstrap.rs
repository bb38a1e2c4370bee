//! Brokers create one cluster, whatever order they start in.

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;

#[test]
fn brokers_that_start_at_once_create_one_cluster() {
    let cluster = Cluster::start();
    let ids: Vec<_> = (1..=3).map(|node| cluster.metadata(node).cluster_id).collect();
    assert!(ids[0].is_some() && ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    for node in 1..=3 {
        let brokers = cluster.metadata(node).brokers;
        let seen = brokers.iter().map(|broker| (broker.node_id.0, broker.port)).collect::<Vec<_>>();
        let meant: Vec<_> = (1..=3).map(|node| (node, i32::from(cluster[node].port()))).collect();
        eventually(LIMIT, "every broker knows all", || (seen == meant).then_some(()));
    }
}

#[test]
fn brokers_create_a_cluster_in_any_order_one_after_the_other() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        let mut cluster = Cluster::new(3, &Options::default());
        cluster.launch_only(&order[..1]);
        cluster[order[0]].await_logged("waiting for the cluster");
        assert!(!cluster[order[0]].is_ready());
        cluster.launch_only(&order[1..]);
        cluster.await_ready(&order);
        cluster.controller(&order);
    }
}

#[test]
fn two_of_three_create_a_cluster_and_the_third_joins_later() {
    for late in [1, 3] {
        let mut cluster = Cluster::new(3, &Options::default());
        let early: Vec<i32> = (1..=3).filter(|node| *node != late).collect();
        cluster.launch(&early);
        assert_eq!(cluster.create_topic_of(early[0], "early", 2), 0);
        cluster.launch(&[late]);
        assert_eq!(cluster.metadata(late).cluster_id, cluster.metadata(early[0]).cluster_id);
        assert_eq!(cluster.topics(late), ["early"]);
        // The broker that joined late can vote: it forms a majority with one of the others.
        cluster.kill(&early[..1]);
        cluster.controller(&[early[1], late]);
        assert_eq!(cluster.create_topic(late, "late"), 0);
    }
}
