//! What keyed records cost brokers with 16 shards. The cost must follow the shards that have new records, and not the
//! shards that a consumer waits for.
//!
//! The counts are those of one produce request, together with the fetches that read its records. They include the
//! clients' frames. The lesser of two rounds counts, because periodic work such as a checkpoint may fall into one.

use std::time::Duration;

use futures_util::future::{OptionFuture, join};

use crate::clients::{Consumer, Fetching, Producer};
use crate::cluster::{COUNTED, Cluster, Counts, SHARDS};

const PARTITIONS: i32 = 3 * SHARDS as i32;
const REQUESTS: usize = SHARDS;
/// Each request finds all shards asleep, so it shares no wake-up and no write with another.
const PAUSE: Duration = Duration::from_millis(10);

/// A name, the batches of each produce request, the consumer if there is one, and the highest counts allowed.
type Load = (&'static str, usize, Option<Fetching>, Counts);

#[test]
fn a_broker_works_only_on_the_shards_with_records() {
    let session = |batches_min| Some(Fetching { has_session: true, batches_min });
    let plain = |batches_min| Some(Fetching { has_session: false, batches_min });
    let loads = [
        ("1 batch", 1, None, [1.0, 5.0, 2.0, 1.0, 0.0]),
        ("32 batches", 32, None, [15.0, 38.0, 2.0, 16.0, 0.0]),
        ("1 batch, session", 1, session(1), [2.0, 8.0, 4.0, 1.0, 0.0]),
        ("1 batch, no session", 1, plain(1), [2.0, 8.0, 4.0, 1.0, 0.0]),
        ("1 batch, session, min bytes", 1, session(8), [2.0, 8.0, 2.5, 1.0, 0.0]),
        ("1 batch, no session, min bytes", 1, plain(8), [2.0, 8.0, 2.5, 1.0, 0.0]),
        ("16 batches, session", 16, session(1), [30.0, 45.0, 12.0, 16.0, 0.0]),
        ("16 batches, no session", 16, plain(1), [30.0, 45.0, 12.0, 16.0, 0.0]),
    ];
    check(1, [0.0, 110.0, 0.0, 0.0, 3.0], &loads);
}

#[test]
fn replication_takes_two_frames_for_each_shard_and_follower() {
    // A single batch leaves its streams quiet, so its high watermark takes a third frame.
    let loads =
        [("1 batch", 1, None, [1.0, 17.0, 9.0, 3.0, 0.0]), ("16 batches", 16, None, [15.0, 138.0, 68.0, 48.0, 0.0])];
    check(3, [0.0, 330.0, 70.0, 0.0, 9.0], &loads);
}

/// Every broker has a replica of each partition. `idle` bounds a second without requests. The second load must keep
/// its bounds on slow drives too.
fn check(brokers: u8, idle: Counts, loads: &[Load]) {
    Cluster::run(brokers, async |cluster| {
        let mut too_high = Vec::new();
        let mut judge = |load: &str, counts: Counts, bounds: Counts| {
            let mut line = format!("{brokers} x {SHARDS} shards, {load:<31}");
            for ((name, count), bound) in COUNTED.iter().zip(counts).zip(bounds) {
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
        let mut run = async |(load, batches, fetching, bounds): Load| {
            let opening = fetching.map(|fetching| Consumer::open(cluster, &producer, fetching));
            let mut consumer = OptionFuture::from(opening).await;
            let first = round(cluster, &mut producer, consumer.as_mut(), batches).await;
            let second = round(cluster, &mut producer, consumer.as_mut(), batches).await;
            judge(load, std::array::from_fn(|index| first[index].min(second[index])), bounds);
        };
        for load in loads {
            run(*load).await;
        }
        cluster.slow_down_drives();
        let (_, batches, fetching, bounds) = loads[1];
        run(("the second load on slow drives", batches, fetching, bounds)).await;
        assert!(too_high.is_empty(), "{too_high:#?}");
    });
}

async fn round(cluster: &Cluster, producer: &mut Producer, consumer: Option<&mut Consumer>, batches: usize) -> Counts {
    let consuming = OptionFuture::from(consumer.map(|consumer| consumer.consume(REQUESTS * batches)));
    let producing = async {
        for _ in 0..REQUESTS {
            cluster.rt.sleep(PAUSE).await;
            producer.produce(batches).await;
        }
    };
    cluster.count(REQUESTS, join(producing, consuming)).await
}
