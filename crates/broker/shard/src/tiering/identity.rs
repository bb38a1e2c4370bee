//! Keeps the metadata's record of the store true: which store it is, and whether this broker reaches it. One shard of
//! each broker does so.
//!
//! *Invariants*: each move gives the store a new id, so the copy that is left behind is not taken for it later.
//!
//! A broker whose store answers that it lacks the id's object reports itself as a *stranger*, and the controller moves its
//! tiered partitions to other leaders. A store that does not answer changes nothing. Another URL becomes the cluster's once
//! all brokers name it, if it has the newest uploads.

use metadata::image::{Image, KnownStore};
use metadata::request::SetStore;
use tier::{TierError, identity};

use super::Tiering;

/// Task intervals after the store's last confirmation until this broker examines it, even if nothing needs the store.
const INTERVALS_BETWEEN_STORE_CHECKS: u32 = 120;

impl Tiering {
    /// Checks that this broker's remote store is the cluster's, unless that was confirmed recently. A wrong store is
    /// logged and shown in the metrics.
    pub(super) async fn check_store_identity(&self) -> Result<(), TierError> {
        let remote = &self.replicas.remote;
        let image = self.cx.image();
        let now = self.cx.rt.now();
        if !image.may_use_store() {
            return Ok(());
        }
        let is_confirmed = image.store().is_some_and(|known| {
            let has_other_store = known.strangers.contains(&self.cx.me.0);
            !has_other_store && remote.was_confirmed_within(known.id, INTERVALS_BETWEEN_STORE_CHECKS)
        });
        let outcome = if is_confirmed { Ok(()) } else { Box::pin(self.reconcile_store_id(&image)).await };
        match outcome.err().filter(|_| image.has_tiered_topics()) {
            Some(error @ TierError::Store(_)) => return Err(error),
            Some(error) => {
                remote.warn(&error);
                self.cx.metrics.wrong_store.set(error.to_string().into(), now);
            }
            None => self.cx.metrics.wrong_store.clear_if(|_| true),
        }
        Ok(())
    }

    /// Checks whether this broker's store has the id that the metadata records. Then makes the store the cluster's if
    /// it qualifies, or else records in the metadata whether this broker has a different store. Fails if the store is
    /// not the cluster's and cannot become it.
    async fn reconcile_store_id(&self, image: &Image) -> Result<(), TierError> {
        let remote = &self.replicas.remote;
        let store = remote.store()?;
        let url = remote.url()?;
        let asked_at = self.cx.rt.now();
        let is_marked = identity::is_marked(store, image).await?;
        let known_here = image.store().filter(|known| known.url == url);
        let proven_id = known_here.filter(|_| is_marked).map(|known| known.id);
        remote.on_store_answered(proven_id, asked_at);
        // With one URL for several directories, each broker would otherwise choose its own.
        let may_choose = known_here.is_none() || !is_marked && self.is_keeper();
        let is_fit = may_choose && identity::is_fit(store, image).await?;
        if is_fit && remote.check_brokers_share_url(image, &[]).is_ok() {
            return self.adopt_as_cluster_store(image, url).await;
        }
        self.report_store_mismatch(image, !is_marked).await;
        match proven_id {
            Some(_) => Ok(()),
            None if is_fit => remote.check_brokers_share_url(image, &[]),
            None => Err(remote.wrong_store_error(image)),
        }
    }

    /// Marks this broker's store with a new id, and proposes it as the cluster's, unless `image` is outdated.
    async fn adopt_as_cluster_store(&self, image: &Image, url: String) -> Result<(), TierError> {
        if self.cx.await_current_metadata().await && self.cx.image().store() == image.store() {
            let id = self.cx.rt.random_u64();
            identity::mark(self.replicas.remote.store()?, image, id).await?;
            tracing::info!("tiered storage: {url} becomes the cluster's store");
            self.propose_store(image, KnownStore { url, id, strangers: Vec::new() }).await;
        }
        Ok(())
    }

    /// Records in the metadata whether this broker's store is another one than the cluster's, unless the metadata says
    /// so already. The metadata calls such brokers `strangers`.
    async fn report_store_mismatch(&self, image: &Image, has_other_store: bool) {
        let me = self.cx.me.0;
        if let Some(known) = image.store().filter(|known| known.strangers.contains(&me) != has_other_store) {
            let others = known.strangers.iter().copied().filter(|broker| *broker != me);
            let strangers = others.chain(has_other_store.then_some(me)).collect();
            self.propose_store(image, KnownStore { strangers, ..known.clone() }).await;
        }
    }

    async fn propose_store(&self, image: &Image, store: KnownStore) {
        self.cx.ask_controller(SetStore { previous: image.store().cloned(), store }).await;
    }

    /// Whether this broker is the *keeper*: the one broker that writes the cluster's signs of life to the store, and
    /// removes the objects of deleted topics. The keeper is the controller or, if the controller has the wrong store,
    /// the first live broker with the right one.
    pub(super) fn is_keeper(&self) -> bool {
        let image = self.cx.image();
        let Some(controller) = image.controller() else { return false };
        let mut brokers = [controller].into_iter().chain(image.live_brokers().map(|broker| broker.id));
        brokers.find(|broker| !image.lacks_store(*broker)) == Some(self.cx.me)
    }
}
