//! Asks leaders for the offsets of their logs, from which the start and the lag of a share group follow.
//!
//! *Invariants*: one call for each broker, and there one message for each shard.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use mesh::message::ListEnds;
use model::share::{FindStarts, Starts};
use model::{Monotonic, PartitionId};

use super::{Calls, leader_of};

/// How long a share group's heartbeat or reset waits for the partitions' leaders to tell where the group starts.
pub(crate) const SHARE_STARTS_WAIT: Duration = Duration::from_secs(2);

/// From the log start to the high watermark. A partition is left out if its leader has not answered.
pub type LogOffsets = BTreeMap<PartitionId, Range<i64>>;

impl Calls {
    pub(crate) async fn log_offsets(&self, partitions: Vec<PartitionId>, until: Monotonic) -> LogOffsets {
        let by_broker =
            group_by_key(partitions, |id| leader_of(&self.cx.view.borrow_image(), id).map(|(broker, _)| broker));
        let calls = by_broker.into_values().map(|led| self.ask_leader(led[0], until, |_| led));
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    pub(super) async fn serve_offsets(&self, partitions: Vec<PartitionId>) -> LogOffsets {
        let calls = group_by_key(partitions, |id| self.cx.shard_of(id)).into_values().map(|owned| async move {
            let ends = self.cx.ask_owner(owned[0], ListEnds(owned.clone())).await.unwrap_or_default();
            owned.into_iter().zip(ends).filter_map(|(id, ends)| ends.map(|ends| (id, ends.start..ends.end)))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Asks the partitions' leaders where a share group starts. A partition is left out if its leader has not answered
    /// in time.
    pub(crate) async fn find_share_starts(&self, FindStarts(parts): FindStarts) -> Starts {
        let until = self.cx.rt.now().after(SHARE_STARTS_WAIT);
        let by_broker =
            group_by_key(parts, |(id, _)| leader_of(&self.cx.view.borrow_image(), id).map(|(broker, _)| broker));
        let calls = by_broker.into_values().map(|led| self.ask_leader(led[0].0, until, |_| FindStarts(led)));
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }

    /// Answers [`Calls::find_share_starts`] on the leaders' broker, by asking the shards that have the partitions.
    pub(super) async fn serve_share_starts(&self, FindStarts(parts): FindStarts) -> Starts {
        let by_shard = group_by_key(parts, |(id, _)| self.cx.shard_of(id));
        let calls = by_shard.into_values().map(|owned| self.cx.ask_owner(owned[0].0, FindStarts(owned)));
        join_all(calls).await.into_iter().flatten().flatten().collect()
    }
}

fn group_by_key<T: Copy, K: Ord>(parts: Vec<T>, key: impl Fn(T) -> K) -> BTreeMap<K, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    parts.into_iter().for_each(|part| groups.entry(key(part)).or_default().push(part));
    groups
}
