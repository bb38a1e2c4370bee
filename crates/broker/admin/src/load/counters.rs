//! Reads what the shards and the kernel have counted since the broker's start.

use std::collections::BTreeMap;
use std::time::Duration;

use extensions::load::{
    Counters, CpuQuota, FollowerCounters, ProcessorTimes, Shard, StageLatencies, Times, machine_id,
};
use metrics::ShardMetrics;
use metrics::instrument::LatencyMs;
use runtime::Rt;

use crate::{Shared, lock};

/// The unit of the times in /proc/stat (USER_HZ), which is the same on all supported architectures.
const PROC_STAT_TICK_NS: u64 = 10_000_000;

pub(super) fn read_all(shared: &Shared, process_id: &str, pauses: Option<Times>) -> Counters {
    let shards = &shared.metrics.shards;
    let mut followers = BTreeMap::<i32, FollowerCounters>::new();
    for (broker, link) in shards.iter().flat_map(|shard| shard.links.iter()) {
        followers.entry(broker.0).or_default().lag.add(&times_with_buckets(&link.lag));
    }
    let mut under_replicated_partitions = 0;
    for partition in lock(&shared.renderer).lists().partitions().filter(|partition| partition.leader.leads()) {
        under_replicated_partitions += usize::from(partition.leader.is_under_replicated.get() > 0);
        for (broker, records) in partition.leader.lag_entries.values_by_follower_id() {
            followers.entry(broker).or_default().lacking_records += u64::try_from(records).unwrap_or(0);
        }
    }
    let link_troubles = lock(&shared.reporter).link_troubles().into_iter().map(|it| it.what).collect();
    Counters {
        process_id: process_id.to_owned(),
        machine_id: machine_id(),
        clock_ns: Rt::Ring.now().0,
        process_cpu_ns: metrics::process_cpu_time().map(as_ns),
        pauses,
        shards: shards.iter().map(|shard| read_shard(shard)).collect(),
        processors: std::fs::read_to_string("/proc/stat")
            .ok()
            .and_then(|it| parse_processor_times(&it, runtime::allowed_cpus())),
        cpu_quota: runtime::cpu_limit().map(|limit| CpuQuota {
            processors: limit.quota_processors,
            periods: limit.periods,
            throttled_periods: limit.throttled_periods,
            throttled_ns: as_ns(limit.throttled_time),
        }),
        stages: stage_times(|stage| {
            let mut sum = Times::default();
            shards.iter().for_each(|shard| sum.add(&times_with_buckets(stage(shard))));
            sum
        }),
        followers,
        link_troubles,
        durability_risks: crate::report::troubles::durability_risks(shared.config.process.node_id.0, &shared.metrics),
        under_replicated_partitions,
        throttled_requests: shards.iter().map(|shard| shard.throttled.get()).sum(),
        throttled_ns_by_client_id: lock(&shared.reporter).load_window.throttled_ns_by_client_id(),
    }
}

pub(super) fn read_shard(shard: &ShardMetrics) -> Shard {
    Shard { waiting_ns: shard.cpu.run_queue_wait_time().map(as_ns), ..read_shard_without_waiting_time(shard) }
}

/// Leaves out the thread's wait for a processor, which takes a read of a file in /proc.
pub(crate) fn read_shard_without_waiting_time(shard: &ShardMetrics) -> Shard {
    Shard {
        working_ns: as_ns(shard.cpu.working_time()) + shard.recompressing_ns.get(),
        cpu_ns: as_ns(shard.cpu.read()),
        waiting_ns: None,
        produced_bytes: shard.produce_bytes.get(),
        produced_records: shard.produce_records.get(),
        fetched_bytes: shard.fetch_bytes.get(),
        fetched_records: shard.fetch_records.get(),
        replicated_in_bytes: shard.replicated_in.get(),
        replicated_out_bytes: shard.replicated_out.get(),
        flushed_bytes: shard.flush_turn_bytes.sum(),
        flushing_ns: shard.flushing.total_ns.get(),
        stages: stage_times(|stage| times_without_buckets(stage(shard))),
    }
}

fn stage_times(read_histogram: impl Fn(fn(&ShardMetrics) -> &LatencyMs) -> Times) -> StageLatencies {
    StageLatencies {
        queue_wait: read_histogram(|shard| &shard.stage_queue),
        append: read_histogram(|shard| &shard.stage_append),
        acks_wait: read_histogram(|shard| &shard.stage_acks),
        produce: read_histogram(|shard| &shard.produce),
        flush: read_histogram(|shard| &shard.flush_turn),
    }
}

fn times_without_buckets(histogram: &LatencyMs) -> Times {
    let (count, sum_ns) = histogram.count_and_sum();
    Times { count, sum_ns, ..Times::default() }
}

pub(super) fn times_with_buckets(histogram: &LatencyMs) -> Times {
    Times {
        counts_by_upper_bound_us: histogram.counts_by_upper_bound_us().collect(),
        ..times_without_buckets(histogram)
    }
}

fn as_ns(time: Duration) -> u64 {
    time.as_nanos() as u64
}

/// Sums the times of the `allowed` processors from the text of /proc/stat (see proc_stat(5)). Returns `None` if one of
/// them is missing there, as in containers that renumber processors.
fn parse_processor_times(proc_stat: &str, allowed: Vec<usize>) -> Option<ProcessorTimes> {
    let lines = BTreeMap::from_iter(proc_stat.lines().filter_map(|line| line.split_once(' ')));
    let mut sum = ProcessorTimes { allowed_cpus: allowed, ..ProcessorTimes::default() };
    for number in &sum.allowed_cpus {
        let words = lines.get(&*format!("cpu{number}"))?.split_whitespace();
        let ticks = Vec::from_iter(words.map_while(|word| word.parse::<u64>().ok()));
        let [user, nice, system, idle, iowait, irq, softirq, steal] = *ticks.first_chunk()?;
        sum.busy_ns = sum.busy_ns.wrapping_add((user + nice + system + irq + softirq) * PROC_STAT_TICK_NS);
        sum.idle_ns = sum.idle_ns.wrapping_add((idle + iowait) * PROC_STAT_TICK_NS);
        sum.steal_ns = sum.steal_ns.wrapping_add(steal * PROC_STAT_TICK_NS);
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_allowed_processors_count_and_iowait_is_idle() {
        let proc_stat = "cpu  9 9 9 9 9 9 9 9 0 0\ncpu0 9 9 9 9 9 9 9 9 0 0\ncpu1 1 2 3 100 200 4 5 7 1 0\nintr 5\n";
        let sum = parse_processor_times(proc_stat, vec![1]).unwrap();
        assert_eq!([sum.busy_ns, sum.idle_ns, sum.steal_ns].map(|ns| ns / PROC_STAT_TICK_NS), [15, 300, 7]);
        assert!(parse_processor_times(proc_stat, vec![1, 2]).is_none());
    }
}
