//! The checker `placed`: in the end, each partition has the sites and the roles of its topic's placement.

use anyhow::{Result, ensure};
use metadata::image::{Image, SiteReplicas};

pub(crate) fn check_settled(image: &Image) -> Result<()> {
    for topic in image.listed_topics() {
        let placement = image.placement(&topic.configs);
        for (index, partition) in topic.partitions.iter() {
            let name = format!("{}-{index}", topic.name);
            ensure!(!partition.is_moving(), "the move of {name} does not end");
            let Some(placement) = &placement else {
                ensure!(partition.asynchronous.is_empty(), "{name} has no placement, and asynchronous replicas");
                continue;
            };
            let first_site = image.site(partition.replicas[0]);
            ensure!(first_site == Some(&placement.sites()[0].site), "{name} prefers {first_site:?}, not {placement}");
            for SiteReplicas { site, count, is_asynchronous } in placement.sites() {
                let there = partition.replicas.iter().filter(|broker| image.site(**broker) == Some(site));
                let roles: Vec<bool> = there.map(|broker| partition.asynchronous.contains(broker)).collect();
                ensure!(roles == vec![*is_asynchronous; *count], "{name} does not meet {placement} in {site}");
            }
        }
    }
    Ok(())
}
