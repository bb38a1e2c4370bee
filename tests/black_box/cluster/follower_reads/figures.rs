//! Measures how much later a consumer gets a record from a follower than from the leader.
//!
//! The test prints its figures; `cargo xtask measure replicas/follower-reads` stores them.

use std::time::{Duration, Instant};

use harness::requests;
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use serde_json::json;

use super::{Answer, LEADER, NEAR, TOPIC, WAIT_MS, await_serving, rack, request, start};
use crate::support::wire::{FETCH_VERSION, PRODUCE_VERSION, Wire, batch};

const PAIRS: usize = 1_000;
/// Time for a fetch to arrive and, under `safe`, to be confirmed. The consumer is waiting when the record is sent.
const SETTLING: Duration = Duration::from_millis(5);

/// Returns the time from sending 1 kB with acks=-1 until the consumer with this rack has it, at this offset.
type Deliver = fn(&mut Wire, &mut Wire, &str, i64) -> Duration;

#[test]
#[ignore = "measures: cargo xtask measure replicas/follower-reads"]
fn figures_of_reads_from_followers() {
    let figures = |policy, deliver| {
        let [leader, follower] = p50_ms_from_leader_and_follower(policy, deliver);
        json!({ "ratio": follower / leader, "p50_ms_leader_and_follower": [leader, follower] })
    };
    let of_both = |deliver: Deliver| json!({ "unsafe": figures("unsafe", deliver), "safe": figures("safe", deliver) });
    let result = json!({ "waiting": of_both(to_waiting), "after_the_ack": of_both(after_the_ack) });
    println!("{}", json!({ "figures": result }));
}

/// The two consumers take turns, so that noise affects both alike. The leader's consumer has no rack.
fn p50_ms_from_leader_and_follower(policy: &str, deliver: Deliver) -> [f64; 2] {
    let cluster = start(policy);
    cluster.produce(LEADER, TOPIC, 0, -1, b"first");
    await_serving(&cluster, NEAR, 1);
    let (mut producer, mut offset) = (cluster[LEADER].connect(), 1);
    let mut consumers = [(cluster[LEADER].connect(), String::new()), (cluster[NEAR].connect(), rack(NEAR))];
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..PAIRS {
        for ((consumer, rack), times) in consumers.iter_mut().zip(&mut times) {
            times.push(deliver(&mut producer, consumer, rack, offset));
            offset += 1;
        }
    }
    times.map(|mut times| times.select_nth_unstable(PAIRS / 2).1.as_secs_f64() * 1e3)
}

/// The fetch begins after the acknowledgement, so under `safe` its confirmation adds to the time.
fn after_the_ack(producer: &mut Wire, consumer: &mut Wire, rack: &str, offset: i64) -> Duration {
    let sent = Instant::now();
    assert_eq!(producer.produce(TOPIC, 0, -1, batch(&[&[b'.'; 1_000]])).error_code, 0);
    let fetched = consumer.ask(&request(rack, offset, WAIT_MS), FETCH_VERSION);
    assert_eq!(Answer::of(&fetched.responses[0].partitions[0]), Answer::Records { high_watermark: offset + 1 });
    sent.elapsed()
}

fn to_waiting(producer: &mut Wire, consumer: &mut Wire, rack: &str, offset: i64) -> Duration {
    let record = requests::produce(TOPIC, 0, -1, batch(&[&[b'.'; 1_000]]));
    let fetch_id = consumer.send(&request(rack, offset, WAIT_MS), FETCH_VERSION);
    std::thread::sleep(SETTLING);
    let sent = Instant::now();
    let produce_id = producer.send(&record, PRODUCE_VERSION);
    let fetched = consumer.receive::<FetchRequest>(FETCH_VERSION, fetch_id);
    let time = sent.elapsed();
    assert_eq!(Answer::of(&fetched.responses[0].partitions[0]), Answer::Records { high_watermark: offset + 1 });
    let produced = producer.receive::<ProduceRequest>(PRODUCE_VERSION, produce_id);
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    time
}
