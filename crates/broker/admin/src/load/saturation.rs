//! Finds a shard that is saturated beside idle ones, and its likely cause. Pure.
//!
//! *Why* this differs from a saturated broker: the machine looks idle, and a larger one would not help.

use extensions::load::ShardRates;
use extensions::trouble::{Kind, Trouble};

use crate::page::units::{count, percent};
use crate::report::rates::ShardTraffic;

/// A shard is saturated from this share of a processor on.
pub(crate) const BUSY_SHARE: f64 = 0.9;
/// A shard is mostly idle if it works or waits for a processor for less than this share of the time.
const IDLE_SHARE: f64 = 0.3;
/// A partition with this share of a shard's bytes would nearly saturate any other shard too.
const DOMINANT_SHARE: f64 = 0.7;

const ONE_PARTITION: &str = "A partition uses only one shard. Give the topic more partitions, use keys with less skew, \
    or let its producers batch more.";
const SEVERAL_PARTITIONS: &str = "Several busy partitions share this shard. Give their topics more partitions, or let \
    another broker lead one of them.";
const OTHER_WORK: &str = "The shard's partitions have no more traffic than others, so its connections or follower replicas \
    are the likely cause. Find the client with `chronik top --sort requests`, and let it batch more or use more connections.";

/// Both lists have all shards of one broker.
pub(super) fn beside_idle(shards: &[ShardRates], traffic: &[ShardTraffic]) -> Option<Trouble> {
    let saturated = shards.iter().filter(|it| it.working >= BUSY_SHARE);
    let ShardRates { broker, shard, .. } = saturated.clone().max_by(|a, b| a.working.total_cmp(&b.working))?;
    let idle = shards.iter().filter(|it| it.working + it.waiting.unwrap_or(0.0) < IDLE_SHARE).count();
    if idle == 0 {
        return None;
    }
    let own = traffic.get(*shard)?;
    let mean_bytes = traffic.iter().map(|it| it.bytes).sum::<u64>() / traffic.len() as u64;
    let (detail, remedy) = match own.busiest.as_ref().filter(|_| own.bytes > mean_bytes + mean_bytes / 4) {
        None => (String::new(), OTHER_WORK),
        Some(busiest) => {
            let share = own.busiest_bytes as f64 / own.bytes as f64;
            let detail = format!(", where {}-{} has {} of the bytes", busiest.topic, busiest.partition, percent(share));
            (detail, if share >= DOMINANT_SHARE { ONE_PARTITION } else { SEVERAL_PARTITIONS })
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

    /// Each shard has its load, and the bytes of its partitions.
    fn found(shards: [(f64, &[u64]); 2]) -> Option<Trouble> {
        let rates = [0, 1].map(|shard| ShardRates { shard, working: shards[shard].0, ..ShardRates::default() });
        let traffic = shards.map(|(_, partitions)| {
            let mut traffic = ShardTraffic::default();
            for (index, bytes) in (0..).zip(partitions) {
                traffic.add(&Arc::new(PartitionMetrics::new("t".into(), index)), *bytes);
            }
            traffic
        });
        beside_idle(&rates, &traffic)
    }

    #[test]
    fn the_remedy_follows_the_traffic_of_the_saturated_shard() {
        let beside_one = |partitions| found([(0.1, &[10]), (0.95, partitions)]).unwrap();
        assert!(beside_one(&[10, 90]).what.contains("shard 1, where t-1 has 90"));
        let remedies = [&[10, 90][..], &[50, 50], &[11], &[]].map(|partitions| beside_one(partitions).remedy);
        assert_eq!(remedies, [ONE_PARTITION, SEVERAL_PARTITIONS, OTHER_WORK, OTHER_WORK]);
    }

    #[test]
    fn it_takes_a_saturated_shard_and_an_idle_one() {
        assert!(found([(0.6, &[]), (0.95, &[9])]).or(found([(0.0, &[]), (0.8, &[9])])).is_none());
    }
}
