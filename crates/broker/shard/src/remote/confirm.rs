//! Confirms that this broker's store is the cluster's, before anything is written, removed or declared lost.
//!
//! *Not here*: recording the store in the metadata (`tiering::identity`).

use std::time::Duration;

use metadata::controller::STORE;
use metadata::image::Image;
use model::level;
use tier::{TierError, identity};

use super::Remote;

/// For how many task intervals a confirmation holds.
const INTERVALS_CONFIRMED: u32 = 12;

impl Remote {
    /// Returns false while the metadata has no store with this broker's URL.
    pub(crate) async fn confirm_store(&self) -> Result<bool, TierError> {
        let (store, image, url, now) = (self.store()?, self.cx.image(), self.url()?, self.cx.rt.now());
        let known = image.store().filter(|known| known.url == url);
        self.check_urls(&image, known.map_or(&[], |known| &known.strangers))?;
        if known.is_none() && image.level() >= level::KNOWN_STORE {
            return Ok(false);
        }
        let (id, time) = (known.map_or(0, |known| known.id), self.interval().saturating_mul(INTERVALS_CONFIRMED));
        if self.confirmed.get().is_none_or(|(confirmed, at)| confirmed != id || now.since(at) >= time) {
            let is_right = match known {
                Some(_) => identity::is_marked(store, &image).await?,
                None => Box::pin(identity::is_fit(store, &image)).await?,
            };
            if !is_right {
                return Err(self.wrong_store(&image));
            }
            self.confirmed.set(Some((id, now)));
        }
        Ok(true)
    }

    /// Fails if another broker names a different store. That may be a copy to which the cluster is moving, and it would
    /// lack what is written meanwhile. The stores of the `strangers` are known to be no copies.
    pub(crate) fn check_urls(&self, image: &Image, strangers: &[i32]) -> Result<(), TierError> {
        let ours = self.url()?;
        let mut others = image.brokers().keys().filter(|it| **it != self.cx.me && !strangers.contains(&it.0));
        match others.find_map(|broker| Some((broker.0, image.store_url(*broker).filter(|url| **url != ours)?))) {
            Some((broker, theirs)) => Err(TierError::OtherStore { broker, theirs: theirs.clone(), ours }),
            None => Ok(()),
        }
    }

    pub(crate) fn wrong_store(&self, image: &Image) -> TierError {
        let Ok(url) = self.url() else { return TierError::NoStore };
        let known_url = image.store().map(|known| known.url.clone()).filter(|known| *known != url);
        TierError::WrongStore { url, known_url, consent_key: identity::consent_key(image) }
    }

    pub(crate) fn url(&self) -> Result<String, TierError> {
        self.cx.config.declared().remove(STORE).ok_or(TierError::NoStore)
    }

    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.cx.config.broker.remote_log_manager_task_interval_ms)
    }
}
