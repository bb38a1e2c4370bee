//! The troubles of tiered partitions: a store that fails or is the wrong one, and uploads that fall behind.

use std::sync::Arc;

use extensions::trouble::{Kind, Trouble};
use metrics::{LastError, Metrics, PartitionMetrics, TierMetrics};

use crate::page::units::{bytes, count};

/// Uploads are behind if one partition has this backlog, which is four segments of the default size.
const BACKLOG_BYTES: i64 = 4 << 30;
/// They are also behind if the backlog of all partitions takes this share of the disks.
const BACKLOG_SHARE: f64 = 0.1;

pub(super) fn troubles<'a>(
    me: i32,
    partitions: impl Iterator<Item = &'a Arc<PartitionMetrics>>,
    disk_bytes: i64,
) -> Vec<Trouble> {
    // A topic that is no longer tiered can still fail to remove its objects.
    let all = Vec::from_iter(partitions);
    let backlog = all.iter().map(|it| it.tier.backlog.get()).sum::<i64>() as f64;
    let failure = |error: fn(&TierMetrics) -> &LastError| {
        let failed =
            Vec::from_iter(all.iter().filter_map(|it| Some((&it.topic, it.partition, error(&it.tier).get()?))));
        let (topic, partition, text) = failed.iter().min()?;
        Some((count(failed.len(), "partition"), format!("For {topic}-{partition}, {text}.")))
    };
    let unreadable = failure(|it| &it.read_error).map(|(partitions, remedy)| {
        let what = format!("Broker {me} cannot read old records of {partitions} from the store, so consumers wait");
        Kind::StoreUnreadable.trouble(what, &remedy)
    });
    let failing = failure(|it| &it.write_error).map(|(partitions, remedy)| {
        let what = format!("Broker {me} cannot update {partitions} in the store, and has {} to upload", bytes(backlog));
        Kind::StoreFailing.trouble(what, &remedy)
    });
    let is_large = disk_bytes > 0 && backlog >= BACKLOG_SHARE * disk_bytes as f64;
    let worst = all.iter().max_by_key(|it| it.tier.backlog.get());
    let behind = worst.filter(|it| is_large || it.tier.backlog.get() >= BACKLOG_BYTES).map(|it| {
        let what =
            format!("Broker {me} has {} to upload; {}-{} is furthest behind", bytes(backlog), it.topic, it.partition);
        Kind::StoreBehind.found(what)
    });
    let inherited = all.iter().filter(|it| it.tier.keeps_inherited.get() > 0).map(|it| &it.topic).min().map(|topic| {
        let what = format!("Unused objects of {topic} stay in the store, because an earlier cluster has written them");
        Kind::StoreInherited.found(what)
    });
    unreadable.into_iter().chain(failing.or(behind)).chain(inherited).collect()
}

/// The trouble with the store that belongs to no partition.
pub(super) fn of_broker(me: i32, metrics: &Metrics) -> Option<Trouble> {
    let shard = metrics.shards.first()?;
    if let Some(error) = shard.wrong_store.get() {
        let what = format!("Broker {me} does not use the cluster's store");
        return Some(Kind::StoreDiffers.trouble(what, &format!("It uploads nothing, because {error}.")));
    }
    let remedy = format!("It {}.", shard.store_error.get()?);
    Some(Kind::StoreFailing.trouble(format!("Broker {me} cannot maintain the store"), &remedy))
}

pub(super) fn leftover_objects_trouble(metrics: &Metrics) -> Option<Trouble> {
    let remedy = metrics.shards.first()?.inherited_leftovers.get()?;
    let what = "The objects of a deleted topic stay in the store, because an earlier cluster has written them";
    Some(Kind::StoreInherited.trouble(what.to_owned(), &remedy))
}

#[cfg(test)]
mod tests {
    use model::Monotonic;

    use super::*;

    #[test]
    fn a_large_backlog_is_a_trouble_unless_an_error_explains_it() {
        let partitions = [0, 1].map(|index| Arc::new(PartitionMetrics::new("t".into(), index)));
        let kinds =
            |disk_bytes| Vec::from_iter(troubles(1, partitions.iter(), disk_bytes).into_iter().map(|it| it.kind));
        assert!(kinds(0).is_empty());
        partitions.iter().for_each(|it| it.tier.backlog.set(1 << 30));
        assert!(kinds(1 << 40).is_empty());
        assert_eq!(kinds(15 << 30), ["store-behind"]);
        partitions[1].tier.backlog.set(BACKLOG_BYTES);
        assert_eq!(kinds(1 << 40), ["store-behind"]);
        partitions[0].tier.write_error.set("mount it".into(), Monotonic(1));
        partitions[1].tier.read_error.set("mount it".into(), Monotonic(1));
        assert_eq!(kinds(1 << 40), ["store-unreadable", "store-failing"]);
    }
}
