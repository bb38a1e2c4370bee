//! Brokers with several shards use all of them.

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;

/// A multiple of the number of brokers, as on machines with 4, 16 or 64 processors.
const SHARDS: u32 = 3;
const PARTITIONS: i32 = 9;

fn open_by_shard(broker: &Broker) -> Vec<f64> {
    let series = broker.scrape().into_iter().filter(|(name, _)| name.starts_with("chronik_partitions_open{"));
    series.map(|(_, count)| count).collect()
}

#[test]
fn the_partitions_that_a_broker_leads_use_all_its_shards_and_followers_find_them() {
    let cluster = Cluster::build(&[SHARDS; 3], |_| Options::default()).started();
    // With one replica, a broker has only the partitions that it leads.
    assert_eq!(cluster.create_topic_with(1, "led", PARTITIONS, 1), 0);
    for node in NODES {
        let open = eventually(LIMIT, "the partitions are open", || {
            Some(open_by_shard(&cluster[node])).filter(|open| open.iter().sum::<f64>() == 3.0)
        });
        assert_eq!(open, [1.0; SHARDS as usize], "broker {node}");
    }
    assert_eq!(cluster.create_topic_with(1, "replicated", PARTITIONS, 3), 0);
    (0..PARTITIONS).for_each(|partition| cluster.produce(1, "replicated", partition, -1, b"record"));
    cluster.await_in_sync(&NODES);
}
