//! Bounds what keyed records cost brokers with 16 shards. The cost must grow with the number of shards that have new
//! records, and not with the number of shards that a consumer waits for.
//!
//! The counts are those of one produce request, together with the fetches that read its records. They include the
//! clients' frames. Each load runs twice and the lower count is taken, because periodic work such as a checkpoint may
//! fall into one round.

use std::time::Duration;

use futures_util::future::{OptionFuture, join};

use crate::clients::{Consumer, FetchSettings, Producer};
use crate::cluster::{COUNT_NAMES, Cluster, Counts, SHARDS};

const PARTITIONS: i32 = 3 * SHARDS as i32;
const REQUESTS_PER_ROUND: usize = SHARDS;
/// The pause before each produce request. It lets all shards fall asleep, so that no two requests share a wake-up or a
/// write.
const PAUSE_BETWEEN_REQUESTS: Duration = Duration::from_millis(8);

/// A load to measure: its name, the number of batches in each produce request, the settings of its consumer if it has
/// one, and the highest counts allowed.
type Load = (&'static str, usize, Option<FetchSettings>, Counts);

#[test]
fn a_broker_works_only_on_the_shards_with_records() {
    let session = |batches_min| Some(FetchSettings { has_session: true, batches_min });
    let plain = |batches_min| Some(FetchSettings { has_session: false, batches_min });
    let loads = [
        ("1 batch", 1, None, [1.0, 5.0, 2.0, 1.0, 0.0]),
        ("32 batches", 32, None, [15.0, 38.0, 2.0, 16.0, 0.0]),
        ("1 batch, session", 1, session(1), [2.0, 5.5, 4.0, 1.0, 0.0]),
        ("1 batch, no session", 1, plain(1), [2.0, 5.5, 4.0, 1.0, 0.0]),
        ("1 batch, session, min bytes", 1, session(8), [2.0, 8.0, 2.5, 1.0, 0.0]),
        ("1 batch, no session, min bytes", 1, plain(8), [2.0, 8.0, 2.5, 1.0, 0.0]),
        ("16 batches, session", 16, session(1), [30.0, 45.0, 12.0, 16.0, 0.0]),
        ("16 batches, no session", 16, plain(1), [30.0, 45.0, 12.0, 16.0, 0.0]),
    ];
    check_costs(1, [0.0, 110.0, 0.0, 0.0, 3.0], &loads);
}

#[test]
fn replication_takes_two_frames_for_each_shard_and_follower() {
    // Each shard gets a single batch every 140 ms, and the next one carries the high watermark to the followers.
    let loads =
        [("1 batch", 1, None, [1.0, 11.0, 7.0, 3.0, 0.0]), ("16 batches", 16, None, [15.0, 138.0, 68.0, 48.0, 0.0])];
    check_costs(3, [0.0, 330.0, 70.0, 0.0, 9.0], &loads);
}

#[test]
fn a_consumer_between_its_polls_costs_only_a_few_reads() {
    const FLUSHES_PER_POLL: usize = 100;
    Cluster::run(1, async |cluster| {
        let mut producer = Producer::open(cluster, 1, 1).await;
        for has_session in [true, false] {
            let mut consumer = Consumer::open(cluster, &producer, FetchSettings { has_session, batches_min: 1 }).await;
            // The credit for deliveries grows from poll to poll.
            for _ in 0..4 {
                let before = cluster.sum(|shard| shard.fetch_partitions.get());
                for _ in 0..FLUSHES_PER_POLL {
                    producer.produce(1).await;
                }
                consumer.consume(FLUSHES_PER_POLL).await;
                let reads = cluster.sum(|shard| shard.fetch_partitions.get()) - before;
                assert!((1..=10).contains(&reads), "{reads} reads for one poll");
            }
        }
    });
}

/// Runs `loads` on a cluster in which every broker has a replica of each partition, and asserts their bounds. `idle`
/// bounds the counts of one second without requests. `loads[1]` must keep its bounds on slow drives too.
fn check_costs(brokers: u8, idle: Counts, loads: &[Load]) {
    Cluster::run(brokers, async |cluster| {
        let mut too_high = Vec::new();
        let mut judge = |load: &str, counts: Counts, bounds: Counts| {
            let mut line = format!("{brokers} x {SHARDS} shards, {load:<31}");
            for ((name, count), bound) in COUNT_NAMES.iter().zip(counts).zip(bounds) {
                line += &format!("{count:6.1} {name}");
                too_high.extend((count > bound).then(|| format!("{load}: {count:.1} {name}, above {bound}")));
            }
            println!("{line}");
        };
        let mut producer = Producer::open(cluster, PARTITIONS, brokers.into()).await;
        // The first records create the logs' files and the journals, and cause checkpoints.
        for _ in 0..2 {
            producer.produce(PARTITIONS as usize / usize::from(brokers)).await;
        }
        cluster.rt.sleep(3 * limits::HOUSEKEEPING_INTERVAL).await;

        judge("an idle second", cluster.count(2, cluster.rt.sleep(Duration::from_secs(2))).await, idle);
        let mut run = async |(load, batches, fetch_settings, bounds): Load| {
            let opening = fetch_settings.map(|fetch_settings| Consumer::open(cluster, &producer, fetch_settings));
            let mut consumer = OptionFuture::from(opening).await;
            let first = measure_round(cluster, &mut producer, consumer.as_mut(), batches).await;
            let second = measure_round(cluster, &mut producer, consumer.as_mut(), batches).await;
            judge(load, std::array::from_fn(|index| first[index].min(second[index])), bounds);
        };
        for load in loads {
            run(*load).await;
        }
        cluster.slow_down_drives();
        let (_, batches, fetch_settings, bounds) = loads[1];
        run(("the second load on slow drives", batches, fetch_settings, bounds)).await;
        assert!(too_high.is_empty(), "{too_high:#?}");
    });
}

async fn measure_round(
    cluster: &Cluster,
    producer: &mut Producer,
    consumer: Option<&mut Consumer>,
    batches: usize,
) -> Counts {
    let consuming = OptionFuture::from(consumer.map(|consumer| consumer.consume(REQUESTS_PER_ROUND * batches)));
    let producing = async {
        for _ in 0..REQUESTS_PER_ROUND {
            cluster.rt.sleep(PAUSE_BETWEEN_REQUESTS).await;
            producer.produce(batches).await;
        }
    };
    cluster.count(REQUESTS_PER_ROUND, join(producing, consuming)).await
}
