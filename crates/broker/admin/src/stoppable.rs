//! Finds what would fail if this broker stopped: the majority of the voters, and partitions that would refuse writes.
//!
//! *Which core*: the admin thread. Pure.
//! *Not here*: the rule (`extensions::stoppable`).

use config::broker::BrokerConfig;
use config::topic;
use extensions::stoppable::{lost_majority, refused_writes};
use metadata::image::Image;
use model::BrokerId;

/// One line if the other voters are no majority without the broker `me`, then one for each partition that would refuse
/// writes, ordered by topic and partition.
pub(super) fn obstacles(image: &Image, me: BrokerId, config: &BrokerConfig) -> Vec<String> {
    let stays = |broker: BrokerId| broker != me && image.lives(broker);
    let votes = image.voters().values().filter(|voter| stays(voter.node_id)).count();
    let running = image.brokers().values().filter(|broker| broker.id == me || !broker.fenced).count();
    let mut lines = Vec::from_iter(lost_majority(running, image.voters().len(), votes));
    for topic in image.listed_topics() {
        let min = topic::effective(&topic.configs, config).min_insync_replicas;
        for (index, partition) in topic.partitions.iter() {
            let established = partition.established();
            if established.contains(&me) || partition.isr.contains(&me) {
                let left = partition.isr.iter().filter(|broker| stays(**broker)).count();
                lines.extend(refused_writes(format_args!("{}-{index}", topic.name), established.len(), left, min));
            }
        }
    }
    lines
}
