//! Finds a shard that is saturated beside idle ones, and its likely cause. Pure.
//!
//! *Why* this differs from a saturated broker: the machine looks idle, and a larger one would not help.

use extensions::load::ShardRates;
use extensions::trouble::{Kind, Trouble};

use crate::page::units::{count, percent};
use crate::report::rates::ShardTraffic;

/// A shard counts as saturated if it works for at least this fraction of the time.
pub(crate) const SATURATED_TIME_FRACTION: f64 = 0.9;
/// A shard is mostly idle if it works or waits for a processor for less than this share of the time.
const IDLE_TIME_FRACTION: f64 = 0.3;
/// A single partition is blamed for a shard's saturation if it has at least this fraction of the shard's bytes. It
/// would nearly saturate any other shard too.
const DOMINANT_PARTITION_FRACTION: f64 = 0.7;
/// A shard's saturation is blamed on its partitions only if they had more bytes than this between two samples. Fewer
/// cannot saturate a shard, even in the smallest batches.
const SATURATING_BYTES_MIN: u64 = 100_000;

const ONE_PARTITION_REMEDY: &str = "A partition uses only one shard. Give the topic more partitions, use keys with \
    less skew, or let its producers batch more.";
const SEVERAL_PARTITIONS_REMEDY: &str = "Several busy partitions share this shard. Give their topics more \
    partitions, or let another broker lead one of them.";
const OTHER_WORK_REMEDY: &str = "The shard's partitions have too little traffic to explain this, so its \
    connections or follower replicas are the likely cause. Find the client with `chronik top --sort requests`, and let \
    it batch more or use more connections.";

/// Returns a finding with the likely cause if a shard is saturated while others are mostly idle. Both arguments list
/// all shards of one broker.
pub(super) fn find_saturated_beside_idle(shards: &[ShardRates], traffic: &[ShardTraffic]) -> Option<Trouble> {
    let saturated = shards.iter().filter(|it| it.working_fraction >= SATURATED_TIME_FRACTION);
    let ShardRates { broker, shard, .. } =
        saturated.clone().max_by(|a, b| a.working_fraction.total_cmp(&b.working_fraction))?;
    let idle =
        shards.iter().filter(|it| it.working_fraction + it.cpu_wait_fraction.unwrap_or(0.0) < IDLE_TIME_FRACTION);
    let idle_bytes: u64 = idle.clone().filter_map(|it| traffic.get(it.shard)).map(|it| it.bytes).sum();
    let idle = idle.count();
    let mean_idle_bytes = idle_bytes.checked_div(idle as u64)?;
    let own = traffic.get(*shard)?;
    let is_due_to_traffic = own.bytes > SATURATING_BYTES_MIN.max(2 * mean_idle_bytes);
    let (detail, remedy) = match own.busiest_partition.as_ref().filter(|_| is_due_to_traffic) {
        None => (String::new(), OTHER_WORK_REMEDY),
        Some(busiest) => {
            let share = own.busiest_partition_bytes as f64 / own.bytes as f64;
            let detail = format!(", where {}-{} has {} of the bytes", busiest.topic, busiest.partition, percent(share));
            let is_dominant = share >= DOMINANT_PARTITION_FRACTION;
            (detail, if is_dominant { ONE_PARTITION_REMEDY } else { SEVERAL_PARTITIONS_REMEDY })
        }
    };
    let saturated = count(saturated.count(), "saturated shard");
    let idle = count(idle, "mostly idle one");
    let what = format!("Broker {broker} has {saturated} beside {idle}. The busiest is shard {shard}{detail}");
    Some(Kind::ShardSaturated.trouble(what, remedy))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metrics::PartitionMetrics;

    use super::*;

    /// Runs the check on `shards`, each given as its load and the traffic of its partitions in units of 64 KiB.
    fn found<const N: usize>(shards: [(f64, &[u64]); N]) -> Option<Trouble> {
        let rates: [_; N] = std::array::from_fn(|shard| ShardRates {
            shard,
            working_fraction: shards[shard].0,
            ..ShardRates::default()
        });
        let traffic = shards.map(|(_, partitions)| {
            let mut traffic = ShardTraffic::default();
            for (index, units) in (0..).zip(partitions) {
                traffic.add(&Arc::new(PartitionMetrics::new("t".into(), index)), *units << 16);
            }
            traffic
        });
        find_saturated_beside_idle(&rates, &traffic)
    }

    #[test]
    fn the_remedy_follows_the_traffic_of_the_saturated_shard() {
        let beside_one = |partitions| found([(0.1, &[10]), (0.95, partitions)]).unwrap();
        assert!(beside_one(&[10, 90]).what.contains("shard 1, where t-1 has 90"));
        let remedies = [&[10, 90][..], &[50, 50], &[11], &[]].map(|partitions| beside_one(partitions).remedy);
        assert_eq!(remedies, [ONE_PARTITION_REMEDY, SEVERAL_PARTITIONS_REMEDY, OTHER_WORK_REMEDY, OTHER_WORK_REMEDY]);
    }

    #[test]
    fn other_saturated_shards_do_not_excuse_a_partition() {
        let mut shards = [(0.95, &[90_u64][..]); 16];
        shards[0] = (0.0, &[]);
        assert_eq!(found(shards).unwrap().remedy, ONE_PARTITION_REMEDY);
    }

    #[test]
    fn a_trickle_of_records_is_not_blamed() {
        assert_eq!(found([(0.0, &[]), (0.95, &[1])]).unwrap().remedy, OTHER_WORK_REMEDY);
    }

    #[test]
    fn it_takes_a_saturated_shard_and_an_idle_one() {
        assert!(found([(0.6, &[]), (0.95, &[9])]).or(found([(0.0, &[]), (0.8, &[9])])).is_none());
    }
}
