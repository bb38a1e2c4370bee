//! confluent-kafka's share consumers work through a topic while they and the brokers are killed, and partitions move.
//!
//! `CHRONIK_CRASH_ROUNDS` sets the number of faults; `CHRONIK_CRASH_SEED` repeats their choice.

use rand::RngExt;

use crate::support::broker::Options;
use crate::support::cluster::Cluster;
use crate::support::load::create_topic;
use crate::support::share_workers::Workers;
use crate::support::{number_from_environment, random_from_environment};

const PARTITIONS: i32 = 4;
/// For each partition and round.
const RECORDS: i64 = 500;

#[test]
#[ignore = "needs cargo xtask tools"]
fn every_record_is_delivered_and_none_after_its_confirmation() {
    let rounds: u32 = number_from_environment("CHRONIK_CRASH_ROUNDS").unwrap_or(3);
    let mut random = random_from_environment("CHRONIK_CRASH_SEED");
    // A killed member keeps its partitions until its session ends.
    let options = Options::with(&[
        "offsets.topic.num.partitions=2",
        "group.share.min.session.timeout.ms=3000",
        "group.share.session.timeout.ms=3000",
        "group.share.min.heartbeat.interval.ms=500",
        "group.share.heartbeat.interval.ms=500",
    ]);
    let mut cluster = Cluster::build(&[2, 2, 3], |_| options.clone()).started();
    create_topic(&cluster.bootstrap(), "jobs", PARTITIONS, &[]);
    let mut workers = Workers::start(&cluster.bootstrap(), "jobs", 5);
    for round in 0..rounds {
        let produce = |index| _ = workers.chronik(&format!("produce jobs -p {index} < <(seq {RECORDS})"));
        workers.advance_with(|| (0..PARTITIONS).for_each(produce));
        let (node, index) = (random.random_range(1..=3), random.random_range(0..PARTITIONS));
        match round % 3 {
            0 => {
                cluster.kill(&[node]);
                cluster.launch(&[node]);
            }
            1 => workers.replace_oldest(),
            _ => _ = workers.chronik(&format!("partition move jobs-{index} --to {node},{} --yes", node % 3 + 1)),
        }
    }
    workers.finish(i64::from(rounds) * i64::from(PARTITIONS) * RECORDS);
}
