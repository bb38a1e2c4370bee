//! Leaves the cluster's [`Signs`] in the store. One shard of the controller's broker does so.
//!
//! *Invariants*: signs come more often than deletion delays end, so one precedes the first removal by a copy.

use std::rc::Rc;
use std::time::Duration;

use metadata::request::CommitTiers;
use tier::{Signs, TierError};

use super::Tiering;

/// Far below the default delay, because the operator of a copy may shorten its delay.
const BETWEEN_SIGNS_MAX: Duration = Duration::from_secs(60);

impl Tiering {
    pub(super) async fn sign_regularly(self: Rc<Self>) {
        let (cx, mut signed_at) = (&self.cx, self.cx.rt.now());
        while !cx.is_stopping() {
            cx.rt.sleep(self.interval().min(BETWEEN_SIGNS_MAX)).await;
            let between = Duration::from_millis(self.delay_ms().unsigned_abs() / 2).min(BETWEEN_SIGNS_MAX);
            if cx.rt.now().since(signed_at) >= between
                && cx.image().controller() == Some(cx.me)
                && cx.image().tiers().any(|(_, tier)| tier.stored.is_some())
            {
                signed_at = cx.rt.now();
                if let Err(error) = Box::pin(self.sign()).await {
                    self.replicas.remote.warn(format_args!("cannot write to the store: {error}"));
                }
            }
        }
    }

    async fn sign(&self) -> Result<(), TierError> {
        let cx = &self.cx;
        let Some((store, epoch)) = cx.store.as_ref().zip(cx.broker_epoch()) else { return Ok(()) };
        cx.ask_controller(CommitTiers { broker: cx.me, epoch, commits: Vec::new() }).await;
        let signs = self.signs().await?;
        if !cx.await_current().await {
            return Ok(());
        }
        signs.renew(store, &cx.image()).await
    }

    pub(super) async fn signs(&self) -> Result<Signs, TierError> {
        let signs = Signs::read(self.cx.store.as_ref().ok_or(TierError::NoStore)?, &self.cx.image()).await?;
        // The cluster's own sign may be newer than this shard's image.
        if signs.check(&self.cx.image()).is_err() {
            self.cx.await_current().await;
        }
        Ok(signs)
    }
}
