//! Removes the objects of purged topics. One shard of the controller's broker does so for the cluster.
//!
//! *Invariants*: the metadata remembers a folder until it is empty. A restore takes the folder off that list, so the
//! list must be current before each removal.

use metadata::image::PurgedTier;
use metadata::request::ForgetTier;
use tier::destroy::Remover;
use tier::{Folder, ListCache, TierError};

use super::Tiering;

impl Tiering {
    /// Removes the objects of each purged topic whose deletion delay is over. One failure does not hold up the others.
    pub(super) async fn purge_all(&self) -> Result<(), TierError> {
        let due = Vec::from_iter(self.cx.image().purged_tiers().filter(|it| it.at_ms <= self.delayed_ms()).cloned());
        let mut outcome = Ok(());
        for purged in due {
            outcome = outcome.and(Box::pin(self.purge(&purged)).await);
        }
        outcome
    }

    async fn purge(&self, purged: &PurgedTier) -> Result<(), TierError> {
        let (store, topic) = (self.cx.store.as_ref().ok_or(TierError::NoStore)?, purged.topic_id);
        self.replicas.remote.check_store()?;
        for partition in (0..purged.partitions).filter(|_| !self.cx.config.injected.forget_purged_tier) {
            let folder = Folder::new(store.clone(), ListCache::default(), purged.folder, partition);
            let (names, signs) = (folder.names().await?, self.signs().await?);
            let (is_current, image) = (self.cx.await_current().await, self.cx.image());
            if !is_current || image.purged_tiers().all(|listed| listed.topic_id != topic) {
                return Ok(());
            }
            let by = Remover { image: &image, topic, signs: &signs, deletes_inherited: purged.deletes_inherited };
            match folder.purge(names, &by).await {
                Err(TierError::Shared(key)) => {
                    tracing::warn!(
                        "the objects of a deleted topic stay, because a copy of this cluster has written {key}"
                    );
                    break;
                }
                purged => purged?,
            }
        }
        tracing::info!("the deleted topic {topic:?} has no more objects in the store that this cluster may remove");
        self.cx.ask_controller(ForgetTier { topic_id: topic }).await;
        Ok(())
    }
}
