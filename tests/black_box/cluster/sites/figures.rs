//! Measures what asynchronous replicas cost a producer, and how far they lag.
//! `cargo xtask measure replicas/sites` stores the figures.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::json;

use super::pair::{EAST, Pair, ROUND_TRIP};
use crate::support::load::create_topic;
use crate::support::wire::{Wire, batch};

const PAIRS: usize = 5;

#[test]
#[ignore = "measures: cargo xtask measure replicas/sites"]
fn asynchronous_replicas_far_away_and_nearby() {
    let pair = Pair::start();
    create_topic(&pair.cluster[1].bootstrap(), "t", 1, &[("replica.placement", "east:3,west:2:async")]);
    pair.await_home("t", EAST);
    let leader = &pair.cluster[pair.cluster.await_leader("t", 0)];
    let (mut wire, small, large) = (leader.connect(), batch(&[&[7; 1_000]]), batch(&[[7; 1_000].as_slice(); 50]));

    let mut p50_ms_at = |round_trip| {
        pair.link.set_round_trip(round_trip);
        produce_each(&mut wire, &small, Duration::from_millis(5), 200);
        percentile(produce_each(&mut wire, &small, Duration::from_millis(5), 600), 50)
    };
    let p50_ms: Vec<[f64; 2]> = (0..PAIRS).map(|_| [Duration::ZERO, ROUND_TRIP].map(&mut p50_ms_at)).collect();

    // 50 kB every 10 ms are 5 MB/s. The first seconds let TCP open its window.
    produce_each(&mut wire, &large, Duration::from_millis(10), 300);
    let (begun, mut lags_ms) = (Instant::now(), Vec::new());
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce_each(&mut wire, &large, Duration::from_millis(10), 2_000));
        while !producer.is_finished() {
            lags_ms.push(leader.scrape()["chronik_failover_loss_ms"]);
            thread::sleep(Duration::from_millis(37));
        }
    });
    let mb_per_s = 100.0 / begun.elapsed().as_secs_f64();
    let in_round_trips = |percent| percentile(lags_ms.clone(), percent) / (ROUND_TRIP.as_secs_f64() * 1e3);
    let result = json!({
        "p50_ratio": percentile(p50_ms.iter().map(|[near, far]| far / near).collect(), 50),
        "p50_ms_near_and_far": p50_ms,
        "lag_round_trips": { "p50": in_round_trips(50), "p99": in_round_trips(99), "samples": lags_ms.len() },
        "mb_per_s": mb_per_s,
    });
    println!("{}", json!({ "figures": result }));
}

/// Produces the batch `count` times with acks=-1, one every `interval`. Returns the latencies in ms.
fn produce_each(wire: &mut Wire, batch: &Bytes, interval: Duration, count: u32) -> Vec<f64> {
    let begun = Instant::now();
    let latency_ms = |number| {
        thread::sleep((interval * number).saturating_sub(begun.elapsed()));
        let sent = Instant::now();
        assert_eq!(wire.produce("t", 0, -1, batch.clone()).error_code, 0);
        sent.elapsed().as_secs_f64() * 1e3
    };
    (0..count).map(latency_ms).collect()
}

fn percentile(mut values: Vec<f64>, percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}
