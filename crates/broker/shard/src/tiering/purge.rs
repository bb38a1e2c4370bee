//! Removes the objects of purged topics. One shard of one broker does so for the cluster.
//!
//! *Invariants*: the metadata remembers a folder until it is empty. A restore takes the folder off that list, so the
//! list must be current before each removal.

use metadata::image::PurgedTier;
use metadata::request::ForgetTier;
use tier::{Folder, ListCache, TierError};

use super::Tiering;
use super::access::AccessRefusal;
use super::leftovers::{self, PurgeLeftovers};

enum RemovalOutcome {
    Complete,
    KeptInherited,
    /// The removal has not finished, because the topic may have been restored meanwhile, or the store is not known to
    /// be the cluster's.
    Interrupted,
}

impl Tiering {
    /// Removes the objects of each purged topic whose deletion delay is over. One failure does not hold up the others.
    pub(super) async fn purge_all(&self, leftovers: &mut PurgeLeftovers) -> Result<(), TierError> {
        let mut outcome = self.forget_stale_leftovers(leftovers).await;
        let is_due = |it: &&PurgedTier| it.at_ms <= self.delayed_ms() && !leftovers.has(it.topic_id);
        let due = Vec::from_iter(self.cx.image().purged_tiers().filter(is_due).cloned());
        for purged in due.into_iter().filter(|_| self.is_keeper()) {
            outcome = outcome.and(Box::pin(self.purge(&purged, leftovers)).await);
        }
        self.report_leftovers(leftovers);
        outcome
    }

    async fn purge(&self, purged: &PurgedTier, leftovers: &mut PurgeLeftovers) -> Result<(), TierError> {
        let topic_id = purged.topic_id;
        match self.remove_objects(purged).await {
            Ok(RemovalOutcome::Complete) => {}
            Ok(RemovalOutcome::KeptInherited) => {
                tracing::warn!(
                    "objects of a deleted topic stay in the store, because an earlier cluster has written them. {}",
                    leftovers::advice_for_operator(purged.folder)
                );
                leftovers.add(topic_id, purged.folder, self.cx.rt.now());
                return Ok(());
            }
            Err(TierError::Shared(key)) => {
                tracing::warn!("the objects of a deleted topic stay, because a copy of this cluster has written {key}");
            }
            unfinished => return unfinished.map(drop),
        }
        tracing::info!("the deleted topic {topic_id:?} has no more objects in the store that this cluster may remove");
        self.cx.ask_controller(ForgetTier { topic_id }).await;
        Ok(())
    }

    async fn remove_objects(&self, purged: &PurgedTier) -> Result<RemovalOutcome, TierError> {
        let cx = &self.cx;
        let store = self.replicas.remote.store()?;
        let is_purged = async || cx.await_current_metadata().await && cx.image().purged_tier(purged.topic_id).is_some();
        let remover = match self.access.permit_removal(purged.topic_id, purged.folder, purged.deletes_inherited).await {
            Ok(remover) => remover,
            Err(AccessRefusal::Tier(error)) => return Err(error),
            Err(AccessRefusal::TooEarly | AccessRefusal::Absent(_)) => return Ok(RemovalOutcome::Interrupted),
        };
        for partition in (0..purged.partitions).filter(|_| !cx.config.injected.forget_purged_tier.is_on()) {
            let folder = Folder::new(store.clone(), ListCache::default(), purged.folder, partition);
            if !folder.purge(&remover, &is_purged).await? {
                return Ok(RemovalOutcome::Interrupted);
            }
        }
        // If an earlier cluster's objects remain, keep the record of which clusters have written the folder. The next
        // purge needs it to recognise those objects again.
        if remover.has_spared_ancestor_objects() {
            return Ok(RemovalOutcome::KeptInherited);
        }
        remover.forget_owners(store, purged.folder).await?;
        Ok(RemovalOutcome::Complete)
    }
}
