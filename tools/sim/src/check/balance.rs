//! Draining brokers get no replicas and end up empty, and the others end up even. The balancer takes no topic
//! without a placement to a site without voters.

use anyhow::{Result, ensure};
use metadata::controller::has_coordinators;
use metadata::image::{Image, Partition};
use model::BrokerId;

/// Checks one change of the metadata. `before` is `None` for a new partition.
pub(crate) fn check_added(image: &Image, before: Option<&Partition>, after: &Partition) -> Result<()> {
    let mut added = after.replicas.iter().filter(|broker| before.is_none_or(|it| !it.replicas.contains(broker)));
    let draining = added.find(|broker| image.is_draining(**broker));
    ensure!(draining.is_none(), "{draining:?} is being drained, and gets a replica");
    Ok(())
}

/// Checks a move that the balancer begins in a topic without a placement.
pub(crate) fn check_sites(image: &Image, before: &Partition, after: &Partition) -> Result<()> {
    let is_new_site = |broker: &&BrokerId| !before.replicas.iter().any(|other| image.share_site(**broker, *other));
    let in_goal =
        |broker| image.voter_goal().is_some_and(|it| it.sites.iter().any(|site| image.site(broker) == Some(site)));
    let has_vote =
        |broker: BrokerId| in_goal(broker) || image.seats().iter().any(|seat| image.share_site(*seat, broker));
    let has_sites = image.brokers().values().any(|broker| broker.site() != broker.rack.as_deref());
    let elsewhere = after.replicas.iter().filter(is_new_site).find(|broker| has_sites && !has_vote(**broker));
    let is_drained = before.replicas.iter().any(|broker| image.is_draining(*broker));
    ensure!(elsewhere.is_none() || is_drained, "the balancer takes a replica to the site of {elsewhere:?}");
    Ok(())
}

/// Checks an idle cluster. `is_assigned_by_hand`: the balancer may have to leave it uneven, and a partition may have
/// got more replicas than a drain leaves brokers.
pub(crate) fn check_settled(image: &Image, is_assigned_by_hand: bool) -> Result<()> {
    ensure!(image.moving().next().is_none(), "a move does not end");
    let staying = image.brokers().keys().filter(|broker| !image.is_draining(**broker)).count();
    for is_internal in [false, true] {
        let topics = || image.listed_topics().filter(|topic| has_coordinators(&topic.name) == is_internal);
        let partitions = || topics().flat_map(|topic| topic.partitions.values());
        let mut counts = Vec::new();
        for broker in image.brokers().keys() {
            let mut held = partitions().filter(|partition| partition.replicas.contains(broker));
            match image.is_draining(*broker) {
                true => ensure!(
                    held.all(|it| is_assigned_by_hand && it.replicas.len() > staying),
                    "{broker:?} is not drained"
                ),
                false => counts.push(held.count()),
            }
        }
        let is_even = counts.iter().all(|count| counts.iter().all(|other| count.abs_diff(*other) <= 1));
        ensure!(is_even || is_assigned_by_hand, "the brokers stay uneven, with {counts:?} replicas");
    }
    Ok(())
}
