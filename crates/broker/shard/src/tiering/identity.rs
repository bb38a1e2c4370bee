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
use model::level;
use tier::{TierError, identity};

use super::Tiering;

/// Task intervals after the store's last confirmation until this broker examines it, even if nothing needs the store.
const INTERVALS_BETWEEN_EXAMINATIONS: u32 = 120;

impl Tiering {
    /// Examines the store unless it was confirmed lately, and shows a wrong store in the metrics.
    pub(super) async fn identify_store(&self) -> Result<(), TierError> {
        let remote = &self.replicas.remote;
        let image = self.cx.image();
        let now = self.cx.rt.now();
        if image.level() < level::KNOWN_STORE || !image.may_use_store() {
            return Ok(());
        }
        let is_confirmed = image.store().is_some_and(|known| {
            let is_stranger = known.strangers.contains(&self.cx.me.0);
            !is_stranger && remote.was_confirmed_within(known.id, INTERVALS_BETWEEN_EXAMINATIONS)
        });
        let outcome = if is_confirmed { Ok(()) } else { Box::pin(self.examine_store(&image)).await };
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

    /// Asks the store for its id, and corrects the metadata. Fails if the store is not the cluster's and cannot become it.
    async fn examine_store(&self, image: &Image) -> Result<(), TierError> {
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
        if is_fit && remote.check_urls(image, &[]).is_ok() {
            return self.adopt_store(image, url).await;
        }
        self.report_stranger(image, !is_marked).await;
        match proven_id {
            Some(_) => Ok(()),
            None if is_fit => remote.check_urls(image, &[]),
            None => Err(remote.wrong_store(image)),
        }
    }

    /// Marks this broker's store with a new id, and proposes it as the cluster's, unless `image` is outdated.
    async fn adopt_store(&self, image: &Image, url: String) -> Result<(), TierError> {
        if self.cx.await_current().await && self.cx.image().store() == image.store() {
            let id = self.cx.rt.random_u64();
            identity::mark(self.replicas.remote.store()?, image, id).await?;
            tracing::info!("tiered storage: {url} becomes the cluster's store");
            self.propose_store(image, KnownStore { url, id, strangers: Vec::new() }).await;
        }
        Ok(())
    }

    /// Adds this broker to the metadata's strangers, or takes it out, if the metadata says otherwise.
    async fn report_stranger(&self, image: &Image, is_stranger: bool) {
        let me = self.cx.me.0;
        if let Some(known) = image.store().filter(|known| known.strangers.contains(&me) != is_stranger) {
            let others = known.strangers.iter().copied().filter(|broker| *broker != me);
            let strangers = others.chain(is_stranger.then_some(me)).collect();
            self.propose_store(image, KnownStore { strangers, ..known.clone() }).await;
        }
    }

    async fn propose_store(&self, image: &Image, store: KnownStore) {
        self.cx.ask_controller(SetStore { previous: image.store().cloned(), store }).await;
    }

    /// Whether this broker is the *keeper*, which signs and purges for the whole cluster. The keeper is the controller, or
    /// the first live broker with the cluster's store if the controller lacks it.
    pub(super) fn is_keeper(&self) -> bool {
        let image = self.cx.image();
        let Some(controller) = image.controller() else { return false };
        let mut brokers = [controller].into_iter().chain(image.live_brokers().map(|broker| broker.id));
        brokers.find(|broker| !image.lacks_store(*broker)) == Some(self.cx.me)
    }
}
