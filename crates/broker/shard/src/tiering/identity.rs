//! Keeps the metadata's record of the store true: which store it is, and whether this broker reaches it. One shard of
//! each broker does so.
//!
//! *Invariants*: each move gives the store a new id, so the copy that is left behind is not taken for it later.
//!
//! A broker whose store answers that it lacks the id's object reports that, and the controller moves its tiered
//! partitions to other leaders. A store that does not answer changes nothing. Another URL becomes the cluster's once
//! all brokers name it, if it has the newest uploads.

use metadata::image::{Image, KnownStore};
use metadata::request::SetStore;
use model::{Monotonic, level};
use tier::{TierError, identity};

use super::Tiering;

/// Task intervals between two looks at a store that was found to be right.
const INTERVALS_BETWEEN_LOOKS: u32 = 120;

impl Tiering {
    /// `seen` is the id that the store had at the last look, and the time of that.
    pub(super) async fn identify_store(&self, seen: &mut Option<(u64, Monotonic)>) -> Result<(), TierError> {
        let (image, now) = (self.cx.image(), self.cx.rt.now());
        let id = image.store().filter(|known| !known.strangers.contains(&self.cx.me.0)).map(|known| known.id);
        let is_recent = |(had, at)| Some(had) == id && now.since(at) < self.intervals(INTERVALS_BETWEEN_LOOKS);
        if image.level() < level::KNOWN_STORE || !image.may_use_store() || seen.is_some_and(is_recent) {
            return Ok(());
        }
        let outcome = Box::pin(self.look_at_store(&image)).await;
        *seen = id.filter(|_| matches!(outcome, Ok(true))).map(|id| (id, now));
        match outcome.err().filter(|_| image.has_tiered_topics()) {
            Some(error @ TierError::Store(_)) => return Err(error),
            Some(error) => {
                self.replicas.remote.warn(&error);
                self.cx.metrics.wrong_store.set(error.to_string().into(), now);
            }
            None => self.cx.metrics.wrong_store.clear_if(|_| true),
        }
        Ok(())
    }

    /// Returns false if the store is yet to become the cluster's.
    async fn look_at_store(&self, image: &Image) -> Result<bool, TierError> {
        let (remote, me) = (&self.replicas.remote, self.cx.me.0);
        let (store, url) = (remote.store()?, remote.url()?);
        let propose = |store| self.cx.ask_controller(SetStore { previous: image.store().cloned(), store });
        let is_marked = identity::is_marked(store, image).await?;
        let has_url = image.store().is_some_and(|known| known.url == url);
        // With one URL for several directories, each broker would otherwise choose its own.
        let may_choose = !has_url || !is_marked && self.is_keeper();
        let is_fit = may_choose && identity::is_fit(store, image).await?;
        if is_fit && remote.check_urls(image, &[]).is_ok() {
            if self.cx.await_current().await && self.cx.image().store() == image.store() {
                let id = self.cx.rt.random_u64();
                identity::mark(store, image, id).await?;
                tracing::info!("tiered storage: {url} becomes the cluster's store");
                propose(KnownStore { url, id, strangers: Vec::new() }).await;
            }
            return Ok(false);
        }
        if let Some(known) = image.store().filter(|known| known.strangers.contains(&me) == is_marked) {
            let others = known.strangers.iter().copied().filter(|broker| *broker != me);
            propose(KnownStore { strangers: others.chain((!is_marked).then_some(me)).collect(), ..known.clone() })
                .await;
        }
        match is_marked && has_url {
            true => Ok(true),
            false if is_fit => remote.check_urls(image, &[]).map(|()| false),
            false => Err(remote.wrong_store(image)),
        }
    }

    /// Whether this broker does the duties for the whole cluster. That is the controller, unless it lacks the store.
    pub(super) fn is_keeper(&self) -> bool {
        let image = self.cx.image();
        let Some(controller) = image.controller() else { return false };
        let mut brokers = [controller].into_iter().chain(image.live_brokers().map(|broker| broker.id));
        brokers.find(|broker| !image.lacks_store(*broker)) == Some(self.cx.me)
    }
}
