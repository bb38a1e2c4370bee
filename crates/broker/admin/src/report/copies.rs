//! The trouble of a take-over whose copier has died, or has given a partition up.

use std::sync::Arc;

use extensions::trouble::{Kind, Trouble};
use metrics::PartitionMetrics;

use crate::page::units::{count, duration};

/// A copier sends a heartbeat every few seconds, but a broker that fails can hold one up for a request's timeout.
const SILENCE_SECONDS_MAX: i64 = 60;

pub(super) fn is_stalled(partition: &PartitionMetrics) -> bool {
    partition.import.silence_seconds.get() > SILENCE_SECONDS_MAX
}

pub(super) fn trouble<'a>(me: i32, partitions: impl Iterator<Item = &'a Arc<PartitionMetrics>>) -> Option<Trouble> {
    let stalled = Vec::from_iter(partitions.filter(|it| is_stalled(it)));
    let (seconds, topic, index) =
        stalled.iter().map(|it| (it.import.silence_seconds.get(), &it.topic, it.partition)).max()?;
    let (partitions, time) = (count(stalled.len(), "partition"), duration(seconds.cast_unsigned()));
    let what = format!("Broker {me} leads {partitions} whose copy from Kafka has stalled: {topic}-{index} for {time}");
    Some(Kind::CopyStalled.found(what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_stalls_after_a_minute_of_silence_in_one_leadership() {
        let partitions = [Arc::new(PartitionMetrics::new("t".into(), 0))];
        let stalls = |leads, seconds: i64| {
            partitions[0].import.update(leads, seconds * 1000);
            trouble(1, partitions.iter()).is_some()
        };
        assert_eq!([1000, 1060, 1061].map(|at| stalls(true, at)), [false, false, true]);
        partitions[0].import.on_copier_heard(1_100_000);
        assert_eq!([1160, 1161].map(|at| stalls(true, at)), [false, true]);
        assert_eq!([stalls(false, 1200), stalls(true, 2000), stalls(true, 2061)], [false, false, true]);
    }
}
