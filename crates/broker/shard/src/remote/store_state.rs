//! What this shard knows about whether its store is the cluster's. No step that writes or removes a topic's objects
//! begins, and no loss is declared, unless the store was confirmed a short time ago.
//!
//! ```text
//!                the store has the object with the id in the metadata
//! Unconfirmed  -------------------------------------------------------->  Confirmed { store_id, at }
//!              <--------------------------------------------------------
//!                the store answers that it lacks that object
//! ```
//! *Invariants*: a store that does not answer changes nothing, but the confirmation grows old.
//! *Not here*: the other conditions for a write or removal (`tiering::access`), and recording the store in the metadata
//! (`tiering::identity`).

use std::time::Duration;

use metadata::controller::STORE;
use metadata::image::Image;
use model::Monotonic;
use tier::{TierError, identity};

use super::Remote;

/// For how many task intervals [`Remote::confirm_cluster_store`] relies on a confirmation, instead of asking the store
/// again.
const CONFIRMATION_VALID_INTERVALS: u32 = 12;

#[derive(Clone, Copy, Default)]
pub(super) enum StoreConfirmation {
    #[default]
    Unconfirmed,
    /// The store had the id `store_id` at the time `at`.
    Confirmed { store_id: u64, at: Monotonic },
}

impl Remote {
    /// Returns true if this broker's store is the cluster's, and false while the metadata has no store with this broker's
    /// URL. Fails if it is another store, or does not answer.
    pub(crate) async fn confirm_cluster_store(&self) -> Result<bool, TierError> {
        let store = self.store()?;
        let url = self.url()?;
        let image = self.cx.image();
        let known = image.store().filter(|known| known.url == url);
        self.check_brokers_share_url(&image, known.map_or(&[], |known| &known.strangers))?;
        let Some(store_id) = known.map(|known| known.id) else { return Ok(false) };
        if self.was_confirmed_within(store_id, CONFIRMATION_VALID_INTERVALS) {
            return Ok(true);
        }
        let asked_at = self.cx.rt.now();
        let is_right = identity::is_marked(store, &image).await?;
        self.on_store_answered(is_right.then_some(store_id), asked_at);
        if is_right { Ok(true) } else { Err(self.wrong_store_error(&image)) }
    }

    /// Whether a check within the last `task_intervals` has found that this broker's store has the expected id.
    pub(crate) fn was_confirmed_within(&self, expected_id: u64, task_intervals: u32) -> bool {
        let age_max = self.task_interval().saturating_mul(task_intervals);
        matches!(
            self.store_state.get(),
            StoreConfirmation::Confirmed { store_id, at } if store_id == expected_id && self.cx.rt.now().since(at) < age_max
        )
    }

    /// Records the id that the store has proved to have; `None` if it has turned out not to be the cluster's.
    pub(crate) fn on_store_answered(&self, proven_id: Option<u64>, asked_at: Monotonic) {
        self.store_state.set(match proven_id {
            Some(store_id) => StoreConfirmation::Confirmed { store_id, at: asked_at },
            None => StoreConfirmation::Unconfirmed,
        });
    }

    /// Fails if another broker is configured with a different store URL. The cluster may be moving to that store, a
    /// copy of this one, which would lack whatever is written here meanwhile. The brokers in `strangers` are ignored,
    /// because their stores are known not to be copies.
    pub(crate) fn check_brokers_share_url(&self, image: &Image, strangers: &[i32]) -> Result<(), TierError> {
        let ours = self.url()?;
        let mut others = image.brokers().keys().filter(|it| **it != self.cx.me && !strangers.contains(&it.0));
        match others.find_map(|broker| Some((broker.0, image.store_url(*broker).filter(|url| **url != ours)?))) {
            Some((broker, theirs)) => Err(TierError::OtherStore { broker, theirs: theirs.clone(), ours }),
            None => Ok(()),
        }
    }

    /// The error that tells the operator that this broker's store is not the cluster's.
    pub(crate) fn wrong_store_error(&self, image: &Image) -> TierError {
        let Ok(url) = self.url() else { return TierError::NoStore };
        let known_url = image.store().map(|known| known.url.clone()).filter(|known| *known != url);
        TierError::WrongStore { url, known_url, consent_key: identity::consent_key(image) }
    }

    pub(crate) fn url(&self) -> Result<String, TierError> {
        self.cx.config.declared().remove(STORE).ok_or(TierError::NoStore)
    }

    /// The *task interval*, `remote.log.manager.task.interval.ms`. Most pauses of tiered storage are multiples of it.
    pub(crate) fn task_interval(&self) -> Duration {
        Duration::from_millis(self.cx.config.broker.remote_log_manager_task_interval_ms)
    }
}
