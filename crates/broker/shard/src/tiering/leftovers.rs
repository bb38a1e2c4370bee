//! Watches the folders of purged topics that still hold inherited objects, and names them in `chronik health`.
//!
//! *Why* the objects stay: the cluster that has written them may still run, and only an operator knows that.

use std::collections::{BTreeMap, BTreeSet};

use model::{Monotonic, TopicId, kafka_id};
use tier::{TierError, find};

use super::Tiering;

/// Task intervals between two looks for the folders. One listing serves them all.
const INTERVALS_PER_LISTING: u32 = 12;
/// Task intervals until a folder is purged again, because it may be listed although its inherited objects are gone.
const INTERVALS_PER_PURGE: u32 = 17_280;

#[derive(Default)]
pub(super) struct Leftovers {
    /// For each purged topic, its folder, and when the objects were found there.
    found: BTreeMap<TopicId, (TopicId, Monotonic)>,
    listed_at: Option<Monotonic>,
}

impl Leftovers {
    pub(super) fn has(&self, topic_id: TopicId) -> bool {
        self.found.contains_key(&topic_id)
    }

    pub(super) fn add(&mut self, topic_id: TopicId, folder: TopicId, now: Monotonic) {
        self.found.insert(topic_id, (folder, now));
    }
}

pub(super) fn remedy(folder: TopicId) -> String {
    format!(
        "Keep them while that cluster exists, or any other that has restored the topic. Then delete the folder {} from \
         the store. Or restore the topic that `chronik topic restore` lists with the id {}, set \
         `remote.log.delete.inherited=true`, and delete it again.",
        folder.0,
        kafka_id::to_text(folder.0)
    )
}

impl Tiering {
    /// Forgets the leftovers that may be gone. The next purge finds out.
    pub(super) async fn review_leftovers(&self, leftovers: &mut Leftovers) -> Result<(), TierError> {
        let now = self.cx.rt.now();
        leftovers.found.retain(|topic_id, (_, found_at)| {
            self.is_keeper()
                && self.cx.image().purged_tier(*topic_id).is_some()
                && now.since(*found_at) < self.intervals(INTERVALS_PER_PURGE)
        });
        let is_due = leftovers.listed_at.is_none_or(|at| now.since(at) >= self.intervals(INTERVALS_PER_LISTING));
        if is_due && !leftovers.found.is_empty() {
            let folders = BTreeSet::from_iter(find::folders(self.replicas.remote.store()?).await?);
            leftovers.found.retain(|_, (folder, _)| folders.contains(folder));
            leftovers.listed_at = Some(now);
        }
        Ok(())
    }

    pub(super) fn report_leftovers(&self, leftovers: &Leftovers) {
        let shown = &self.cx.metrics.inherited_leftovers;
        match leftovers.found.values().next() {
            Some((folder, found_at)) => shown.set(remedy(*folder).into(), *found_at),
            None => shown.clear_if(|_| true),
        }
    }
}
