//! Fetches the end offsets of the partitions that this shard's groups consume, if this broker has no in-sync replica of
//! them. The metrics need those offsets for the groups' lag.
//!
//! *Invariants*: while a leader does not answer, its last answer stays, so that an alert on the lag does not reset.
//! *Not here*: the lag itself, which each scrape computes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mesh::message::AskLeader;
use model::{BrokerId, PartitionId};

use super::GroupCoordinators;

const INTERVAL: Duration = Duration::from_secs(3);

impl GroupCoordinators {
    /// Runs for as long as the shard lives.
    pub(crate) async fn track_remote_offsets(self: Rc<Self>) {
        let mut known: BTreeMap<PartitionId, Range<i64>> = BTreeMap::new();
        while !self.cx.is_stopping() {
            self.cx.rt.sleep(INTERVAL).await;
            let wanted = self.remote_partitions().await;
            if wanted.is_empty() && known.is_empty() {
                continue;
            }
            known.retain(|id, _| wanted.contains(id));
            known.extend(self.ask_leaders(&wanted).await);
            let image = self.cx.image();
            let named = |(id, offsets): (&PartitionId, &Range<i64>)| {
                Some((Arc::clone(&image.listed_topic(id.topic_id)?.name), id.partition, offsets.clone()))
            };
            self.cx.metrics.remote_offsets.put(known.iter().filter_map(named).collect());
        }
    }

    /// The partitions with committed offsets and without an in-sync replica on this broker.
    async fn remote_partitions(&self) -> BTreeSet<PartitionId> {
        let (image, shown, mut remote) = (self.cx.image(), self.shared.shown.borrow().clone(), BTreeSet::new());
        for group in shown.iter().flat_map(|groups| groups.iter()) {
            for of_topic in group.offsets.chunk_by(|one, other| one.0 == other.0) {
                let Some(topic) = image.topic_by_name(&of_topic[0].0) else { continue };
                let is_remote = |index: &i32| topic.partition(*index).is_some_and(|it| !it.isr.contains(&self.cx.me));
                let indexes = of_topic.iter().map(|(_, index, _)| *index).filter(is_remote);
                remote.extend(indexes.map(|partition| PartitionId { topic_id: topic.id, partition }));
            }
            self.cx.rt.yield_if_needed().await;
        }
        remote
    }

    async fn ask_leaders(&self, partitions: &BTreeSet<PartitionId>) -> Vec<(PartitionId, Range<i64>)> {
        let (image, mut by_leader) = (self.cx.image(), BTreeMap::<BrokerId, Vec<PartitionId>>::new());
        for id in partitions {
            if let Some(leader) = image.partition(*id).and_then(|it| it.leader).filter(|it| *it != self.cx.me) {
                by_leader.entry(leader).or_default().push(*id);
            }
        }
        let ask = async |(leader, ids): (BrokerId, Vec<PartitionId>)| {
            let answer = self.cx.ask_metadata_core(AskLeader { leader, partitions: ids.clone() }).await;
            ids.into_iter().zip(answer.unwrap_or_default()).filter_map(|(id, offsets)| Some((id, offsets?)))
        };
        join_all(by_leader.into_iter().map(&ask)).await.into_iter().flatten().collect()
    }
}
