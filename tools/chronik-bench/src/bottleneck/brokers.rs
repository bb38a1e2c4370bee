//! Asks a broker for its counters, and computes its load from two answers.

use std::time::Duration;

use extensions::LOAD_TAG;
use extensions::load::{Answer, Counters, Question, Shard, Times, machine_id};
use kafka_client::wire::Wire;
use kafka_client::{Settings, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::facts::{BrokerLoad, LatencySummary, ProcessUsage, ThreadUsage, UnmeasuredReason, growth_ratio};

/// The client id for reading counters. It differs from the load's client id, so that a quota on the load does not delay
/// the readings.
const CLIENT_ID: &str = "chronik-bench-observer";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most flush cycles that a shard has in flight at once. The time that a shard waits for a processor lengthens each
/// of these cycles, so that time is multiplied by this number.
const FLUSH_CYCLES_IN_FLIGHT_MAX: f64 = 4.0;

pub(super) fn greet(address: &str, login: &Settings) -> Result<Wire, UnmeasuredReason> {
    Wire::greet_within(address, RESPONSE_TIMEOUT, CLIENT_ID, login).map_err(|_| UnmeasuredReason::NoAnswer)
}

/// Connects to a broker that may have counters.
pub(super) fn connect(address: &str, login: &Settings) -> Result<Wire, UnmeasuredReason> {
    let wire = greet(address, login)?;
    wire.versions().contains_key(&(ApiKey::DescribeCluster as i16)).then_some(wire).ok_or(UnmeasuredReason::Unsupported)
}

/// Asks the broker for its counters, through a tagged field that Chronik adds to DescribeCluster.
pub(super) fn read_counters(wire: &mut Wire) -> Result<Counters, UnmeasuredReason> {
    let question = serde_json::to_vec(&Question { wants_counters: true, busiest: None }).expect("it is plain data");
    let request = requests::describe_cluster_extension(LOAD_TAG, question);
    let response = wire.call(&request, 0).map_err(|_| UnmeasuredReason::NoAnswer)?;
    match ResponseError::try_from_code(response.error_code) {
        None => {}
        Some(ResponseError::ClusterAuthorizationFailed) => return Err(UnmeasuredReason::Denied),
        Some(_) => return Err(UnmeasuredReason::NoAnswer),
    }
    let json = response.unknown_tagged_fields.get(&LOAD_TAG).ok_or(UnmeasuredReason::Unsupported)?;
    serde_json::from_slice::<Answer>(json).ok().and_then(|answer| answer.counters).ok_or(UnmeasuredReason::Unsupported)
}

/// Computes the load of broker `id` between two readings of its counters.
pub(super) fn load_between(broker_id: i32, first: &Counters, last: &Counters) -> Result<BrokerLoad, UnmeasuredReason> {
    if first.process_id != last.process_id {
        return Err(UnmeasuredReason::Restarted);
    }
    compute_load(broker_id, first, last).ok_or(UnmeasuredReason::CountersMissing)
}

/// Returns `None` if a reading lacks a counter that the broker's load is computed from.
fn compute_load(broker_id: i32, first: &Counters, last: &Counters) -> Option<BrokerLoad> {
    let elapsed_ns = last.clock_ns.checked_sub(first.clock_ns)?;
    let shards = || first.shards.iter().zip(&last.shards);
    let mb_per_s = |bytes: fn(&Shard) -> u64| {
        shards().map(|(before, after)| growth_ratio(bytes(before), bytes(after), elapsed_ns) * 1e3).sum()
    };
    let threads = shards().map(|(before, after)| {
        Some(ThreadUsage {
            working: growth_ratio(before.working_ns, after.working_ns, elapsed_ns),
            waiting: growth_ratio(before.waiting_ns?, after.waiting_ns?, elapsed_ns),
        })
    });
    let before = first.processors.as_ref()?;
    let after = last.processors.as_ref()?;
    let capacity_ns = elapsed_ns.saturating_mul(after.allowed_cpus.len() as u64);
    let process = ProcessUsage {
        threads: threads.collect::<Option<_>>()?,
        processors_used: growth_ratio(first.process_cpu_ns?, last.process_cpu_ns?, elapsed_ns),
        allowed_processors: after.allowed_cpus.clone(),
        allowed_busy: 1.0 - growth_ratio(before.idle_ns, after.idle_ns, capacity_ns),
    };
    let stolen_share = growth_ratio(before.steal_ns, after.steal_ns, capacity_ns);
    let cpu_limited_share = first.cpu_quota.as_ref().zip(last.cpu_quota.as_ref()).map_or(0.0, |(before, after)| {
        growth_ratio(before.throttled_periods, after.throttled_periods, after.periods.saturating_sub(before.periods))
    });

    let flushing =
        shards().zip(&process.threads).filter(|((before, after), _)| after.flushed_bytes > before.flushed_bytes);
    let processor_wait_share: f64 =
        flushing.map(|(_, shard)| stolen_share + FLUSH_CYCLES_IN_FLIGHT_MAX * shard.waiting).sum();
    let cycles = last.stages.flush.since(&first.stages.flush);
    let pauses = first.pauses.as_ref().zip(last.pauses.as_ref()).map(|(before, after)| after.since(before));
    let processor_wait_ms = processor_wait_share * elapsed_ns as f64 / 1e6;
    let held_requests_by_shard = shards()
        .map(|(before, after)| growth_ratio(before.stages.produce.sum_ns, after.stages.produce.sum_ns, elapsed_ns));
    let followers = last.followers.iter().filter_map(|(id, after)| {
        let lag = after.lag.since(first.followers.get(id).map_or(&Times::default(), |before| &before.lag));
        (lag.count > 0).then(|| (*id, summarize_latency(&lag)))
    });
    Some(BrokerLoad {
        id: broker_id,
        process,
        is_local: last.machine_id.is_some() && last.machine_id == machine_id(),
        cpu_limited_share,
        stolen_share,
        longest_pause_ms: pauses.map(|pauses| as_ms(pauses.quantile(1.0))),
        produced_mb_per_s: mb_per_s(|shard| shard.produced_bytes),
        fetched_mb_per_s: mb_per_s(|shard| shard.fetched_bytes),
        flushed_mb_per_s: mb_per_s(|shard| shard.flushed_bytes),
        produce: summarize_latency(&last.stages.produce.since(&first.stages.produce)),
        held_requests: held_requests_by_shard.fold(0.0, f64::max),
        flush: summarize_latency(&cycles),
        flushing_share: shards()
            .map(|(before, after)| growth_ratio(before.flushing_ns, after.flushing_ns, elapsed_ns))
            .sum(),
        drive_p99_ms: time_weighted_p99_ms(&cycles, processor_wait_ms),
        followers: followers.collect(),
        link_troubles: last.link_troubles.clone(),
        durability_risks: last.durability_risks.clone(),
        under_replicated_partitions: first.under_replicated_partitions.max(last.under_replicated_partitions),
    })
}

fn as_ms(time: Option<Duration>) -> f64 {
    time.unwrap_or_default().as_secs_f64() * 1e3
}

fn summarize_latency(times: &Times) -> LatencySummary {
    // The typical time is the mean, capped at the p95. One long stall would dominate a plain mean, and a median would
    // miss a drive that is throttled in bursts.
    LatencySummary {
        typical_ms: as_ms(times.mean().min(times.quantile(0.95))),
        p99_ms: time_weighted_p99_ms(times, 0.0),
    }
}

/// Leaves out the longest durations that together make up 1 % of the sum and `excused_ms` more, and returns the longest
/// that remains. A quantile by count would hide a stall, which is one duration among thousands but delays every record
/// that arrives meanwhile.
fn time_weighted_p99_ms(times: &Times, excused_ms: f64) -> f64 {
    let mut ignored_tail_ms = times.sum_ns as f64 / 1e6 / 100.0 + excused_ms;
    for (bound_us, count) in times.counts_by_upper_bound_us.iter().rev() {
        let bound_ms = *bound_us as f64 / 1e3;
        ignored_tail_ms -= bound_ms * *count as f64;
        if ignored_tail_ms < 0.0 {
            return bound_ms;
        }
    }
    0.0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two readings that are ten seconds apart. Between them, one of 9,001 flush cycles took half a second.
    fn readings(waiting_ns: Option<u64>) -> [Counters; 2] {
        let first = Counters {
            process_cpu_ns: Some(0),
            processors: Some(Default::default()),
            shards: vec![Shard { waiting_ns: Some(0), ..Shard::default() }],
            ..Counters::default()
        };
        let shards =
            vec![Shard { waiting_ns, flushed_bytes: 50_000_000, flushing_ns: 9_500_000_000, ..Shard::default() }];
        let mut last = Counters { clock_ns: 10_000_000_000, shards, ..first.clone() };
        last.stages.flush = Times {
            count: 9_001,
            sum_ns: 9_500_000_000,
            counts_by_upper_bound_us: [(1_000, 9_000), (500_000, 1)].into(),
        };
        [first, last]
    }

    #[test]
    fn a_stalled_flush_counts_unless_the_shard_lacked_a_processor() {
        for (waiting_ns, p99_ms) in [(0, 500.0), (500_000_000, 1.0)] {
            let [first, last] = readings(Some(waiting_ns));
            let broker = load_between(1, &first, &last).unwrap();
            assert_eq!([broker.flush.p99_ms, broker.drive_p99_ms], [500.0, p99_ms]);
            assert_eq!([broker.flushed_mb_per_s, broker.flushing_share], [5.0, 0.95]);
        }
    }

    #[test]
    fn a_missing_counter_or_a_restart_gives_no_figures() {
        let [first, mut last] = readings(None);
        assert_eq!(load_between(1, &first, &last).unwrap_err(), UnmeasuredReason::CountersMissing);
        last.process_id = "another".to_owned();
        assert_eq!(load_between(1, &first, &last).unwrap_err(), UnmeasuredReason::Restarted);
    }
}
