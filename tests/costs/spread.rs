//! Bounds the heavy connections that share a shard while others idle.

use std::time::Duration;

use futures_util::future::{join, join_all};

use crate::clients::{Consumer, FetchSettings, Producer};
use crate::cluster::{Cluster, SHARDS};

/// A few such requests in a second make a connection heavy.
const RECORD_BYTES: usize = 500_000;
const REQUESTS_PER_SECOND: u32 = 40;

/// Opens one quiet connection for each other shard, so that the acceptor gives the next connection to the same shard as
/// the last.
async fn go_round(cluster: &Cluster) -> impl Sized {
    let quiet = join_all((1..SHARDS).map(|_| cluster.connect())).await;
    cluster.rt.sleep(Duration::from_millis(10)).await;
    quiet
}

#[test]
fn a_heavy_producer_and_heavy_consumers_leave_their_common_shard_and_notice_nothing() {
    Cluster::run(1, async |cluster| {
        let mut producer = Producer::open(cluster, SHARDS as i32, 1).await.with_records_of(RECORD_BYTES);
        let (mut consumers, mut quiet) = (Vec::new(), Vec::new());
        for has_session in [true, true, false] {
            quiet.push(go_round(cluster).await);
            consumers.push(Consumer::open(cluster, &producer, FetchSettings { has_session, batches_min: 1 }).await);
        }
        let mut busy_shards_of_next_second = async || {
            let (before, count) = (cluster.client_bytes_by_shard(), REQUESTS_PER_SECOND as usize);
            let producing = async {
                let begun = cluster.rt.now();
                for number in 0..REQUESTS_PER_SECOND {
                    cluster.rt.sleep_until(begun.after(Duration::from_secs(1) * number / REQUESTS_PER_SECOND)).await;
                    producer.produce(1).await;
                }
            };
            join(producing, join_all(consumers.iter_mut().map(|consumer| consumer.consume(count)))).await;
            let after = cluster.client_bytes_by_shard();
            after
                .iter()
                .zip(before)
                .filter(|(after, before)| *after - before > (count * RECORD_BYTES / 2) as u64)
                .count()
        };
        let mut busy_shards = vec![busy_shards_of_next_second().await];
        while busy_shards.last() != Some(&4) && busy_shards.len() < 8 {
            busy_shards.push(busy_shards_of_next_second().await);
        }
        println!("shards with heavy connections, in each second: {busy_shards:?}");
        assert_eq!((busy_shards.first(), busy_shards.last()), (Some(&1), Some(&4)));
        let moves = cluster.sum(|shard| shard.connections_moved.get());
        assert_eq!(busy_shards_of_next_second().await, 4);
        assert_eq!(cluster.sum(|shard| shard.connections_moved.get()), moves, "connections that are alone stay");
    });
}

#[test]
fn heavy_producers_of_one_partition_settle_on_its_shard() {
    Cluster::run(1, async |cluster| {
        let first = Producer::open(cluster, 1, 1).await;
        let mut producers = [first.another(cluster).await, first];
        // Without a pause, their requests alone make the producers heavy.
        let mut moves_after = async |seconds: u32| {
            let (until, mut rounds) = (cluster.rt.now().after(seconds * Duration::from_secs(1)), 0);
            while cluster.rt.now() < until {
                join_all(producers.iter_mut().map(|producer| producer.produce(1))).await;
                rounds += 1;
            }
            assert!(rounds > 2_100 * seconds, "{rounds} requests make no connection heavy");
            cluster.sum(|shard| shard.connections_moved.get())
        };
        let moves = moves_after(2).await;
        assert!((1..=2).contains(&moves), "{moves} moves");
        assert_eq!(moves_after(4).await, moves);
    });
}
