//! Finds what would fail if this broker stopped: the majority of the voters, and partitions that would refuse writes.
//!
//! *Which core*: the admin thread. Pure.
//! *Invariants*: a partition is an obstacle if it accepts acks=-1 now and would not without this broker. A partition
//! with no more replicas than `min.insync.replicas` is never an obstacle: it refuses writes whenever one of its brokers
//! stops, so the operator would wait in vain. For the same reason, the majority of fewer than three voters is none.

use config::broker::BrokerConfig;
use config::topic;
use metadata::image::Image;
use model::BrokerId;

/// One line if the other voters are no majority without the broker `me`, then one for each partition that would refuse
/// writes, ordered by topic and partition.
pub(super) fn obstacles(image: &Image, me: BrokerId, config: &BrokerConfig) -> Vec<String> {
    let mut lines = Vec::from_iter(lost_majority(image, me));
    for topic in image.listed_topics() {
        let min = topic::effective(&topic.configs, config).min_insync_replicas;
        for (index, partition) in topic.partitions.iter() {
            let is_here = partition.established().contains(&me) || partition.isr.contains(&me);
            if !is_here || partition.established().len() <= min {
                continue;
            }
            let left = partition.isr.iter().filter(|broker| **broker != me && image.lives(**broker)).count();
            if left < min {
                lines.push(format!(
                    "{}-{index}: {left} replicas would be left in sync, min.insync.replicas is {min}",
                    topic.name
                ));
            }
        }
    }
    lines
}

fn lost_majority(image: &Image, me: BrokerId) -> Option<String> {
    let voters = image.voters();
    let (count, majority) = (voters.len(), voters.len() / 2 + 1);
    let left = voters.values().filter(|voter| voter.node_id != me && image.lives(voter.node_id)).count();
    (majority < count && left < majority)
        .then(|| format!("metadata: {left} of {count} voters would be left, a controller needs {majority}"))
}
