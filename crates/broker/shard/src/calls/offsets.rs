//! Asks leaders for the offsets of their logs, from which the lag of a share group follows.
//!
//! *Invariants*: one call for each broker, and there one message for each shard.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::join_all;
use mesh::message::ListEnds;
use model::{Monotonic, PartitionId};

use super::{Calls, leader_of};

/// From the log start to the high watermark. A partition is left out if its leader has not answered.
pub type LogOffsets = BTreeMap<PartitionId, Range<i64>>;

impl Calls {
    pub(crate) async fn log_offsets(&self, partitions: Vec<PartitionId>, until: Monotonic) -> LogOffsets {
        let by_broker = grouped(partitions, |id| leader_of(&self.cx.view.borrow_image(), id).map(|(broker, _)| broker));
        let calls = by_broker.into_values().map(|led| self.ask_leader(led[0], until, |_| led));
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    pub(super) async fn serve_offsets(&self, partitions: Vec<PartitionId>) -> LogOffsets {
        let calls = grouped(partitions, |id| self.cx.shard_of(id)).into_values().map(|owned| async move {
            let ends = self.cx.ask_owner(owned[0], ListEnds(owned.clone())).await.unwrap_or_default();
            owned.into_iter().zip(ends).filter_map(|(id, ends)| ends.map(|ends| (id, ends.start..ends.end)))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}

fn grouped<K: Ord>(partitions: Vec<PartitionId>, key: impl Fn(PartitionId) -> K) -> BTreeMap<K, Vec<PartitionId>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    partitions.into_iter().for_each(|id| groups.entry(key(id)).or_default().push(id));
    groups
}
