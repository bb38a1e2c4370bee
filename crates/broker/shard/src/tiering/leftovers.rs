//! Watches the folders of purged topics that still hold inherited objects, and names them in `chronik health`.
//!
//! *Why* the objects stay: the cluster that has written them may still run, and only an operator knows that.

use std::collections::{BTreeMap, BTreeSet};

use model::{Monotonic, TopicId, kafka_id};
use tier::{TierError, find};

use super::Tiering;

/// Task intervals between two listings of the store's topic folders. A listing shows whether an operator has deleted
/// the folders that purged topics have left behind.
const INTERVALS_BETWEEN_FOLDER_LISTINGS: u32 = 12;
/// Task intervals after which the purge of a deleted topic is repeated, if it had to leave an earlier cluster's objects
/// in the topic's folder. Those objects may be gone by then although the folder still exists, and only a purge finds
/// that out.
const INTERVALS_UNTIL_PURGE_RETRY: u32 = 17_280;

#[derive(Default)]
pub(super) struct PurgeLeftovers {
    /// For each purged topic whose folder still has an earlier cluster's objects: the folder's id, and when the purge
    /// found them.
    folder_by_topic: BTreeMap<TopicId, (TopicId, Monotonic)>,
    listed_at: Option<Monotonic>,
}

impl PurgeLeftovers {
    pub(super) fn has(&self, topic_id: TopicId) -> bool {
        self.folder_by_topic.contains_key(&topic_id)
    }

    pub(super) fn add(&mut self, topic_id: TopicId, folder: TopicId, now: Monotonic) {
        self.folder_by_topic.insert(topic_id, (folder, now));
    }
}

pub(super) fn advice_for_operator(folder: TopicId) -> String {
    format!(
        "Keep them while that cluster exists, or any other that has restored the topic. Then delete the folder {} from \
         the store. Or restore the topic that `chronik topic restore` lists with the id {}, set \
         `remote.log.delete.inherited=true`, and delete it again.",
        folder.0,
        kafka_id::to_text(folder.0)
    )
}

impl Tiering {
    /// Stops tracking the purged topics whose leftover objects may be gone, because their folder has vanished or they
    /// were found long ago. Such a topic is then purged again, which shows whether objects remain.
    pub(super) async fn forget_stale_leftovers(&self, leftovers: &mut PurgeLeftovers) -> Result<(), TierError> {
        let now = self.cx.rt.now();
        leftovers.folder_by_topic.retain(|topic_id, (_, found_at)| {
            self.is_keeper()
                && self.cx.image().purged_tier(*topic_id).is_some()
                && now.since(*found_at) < self.intervals(INTERVALS_UNTIL_PURGE_RETRY)
        });
        let is_due =
            leftovers.listed_at.is_none_or(|at| now.since(at) >= self.intervals(INTERVALS_BETWEEN_FOLDER_LISTINGS));
        if is_due && !leftovers.folder_by_topic.is_empty() {
            let folders = BTreeSet::from_iter(find::folders(self.replicas.remote.store()?).await?);
            leftovers.folder_by_topic.retain(|_, (folder, _)| folders.contains(folder));
            leftovers.listed_at = Some(now);
        }
        Ok(())
    }

    pub(super) fn report_leftovers(&self, leftovers: &PurgeLeftovers) {
        let shown = &self.cx.metrics.inherited_leftovers;
        match leftovers.folder_by_topic.values().next() {
            Some((folder, found_at)) => shown.set(advice_for_operator(*folder).into(), *found_at),
            None => shown.clear_if(|_| true),
        }
    }
}
