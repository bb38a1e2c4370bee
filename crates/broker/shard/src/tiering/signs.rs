//! Writes [`tier::Signs`] to the store, by which a cluster and its clone detect each other. One shard of one broker
//! does so.
//!
//! *Invariants*: signs come at least twice in each deletion delay, so a clone finds one before its first removal.

use std::time::Duration;

use metadata::request::CommitTiers;
use model::Monotonic;
use tier::{TierError, identity};

use super::Tiering;

/// The longest time between two signs. It is far below the default deletion delay, because the operator of a clone may
/// shorten the delay there.
const BETWEEN_SIGNS_MAX: Duration = Duration::from_secs(60);

pub(super) struct SignSchedule {
    pub(super) signed_at: Monotonic,
    /// The raft term in which this broker last checked that the metadata still remembers the cluster's signs.
    pub(super) checked_term_id: Option<u64>,
}

impl Tiering {
    /// Leaves a sign if one is due, or if the metadata will soon forget the term of an earlier one.
    pub(super) async fn keep_signed(&self, schedule: &mut SignSchedule) -> Result<(), TierError> {
        let between = Duration::from_millis(self.delay_ms().unsigned_abs() / 2).min(BETWEEN_SIGNS_MAX);
        let now = self.cx.rt.now();
        let is_due = now.since(schedule.signed_at) >= between;
        let term_id = self.cx.image().history().latest_term_id();
        if (is_due || term_id != schedule.checked_term_id)
            && self.is_keeper()
            && self.cx.image().tiers().any(|(_, tier)| tier.stored.is_some())
        {
            schedule.checked_term_id = term_id;
            // A broker in a loop of crashes begins many terms, and never runs until a sign is due.
            if is_due || self.access.read_signs().await.is_ok_and(|signs| signs.is_any_fading(&self.cx.image())) {
                Box::pin(self.sign()).await?;
            }
            // An early attempt must not postpone the regular sign, for which a copy waits only so long.
            if is_due {
                schedule.signed_at = now;
            }
        }
        Ok(())
    }

    async fn sign(&self) -> Result<(), TierError> {
        let cx = &self.cx;
        let store = cx.store.as_ref().ok_or(TierError::NoStore)?;
        let Some(epoch) = cx.broker_epoch() else { return Ok(()) };
        // A copy must notice this cluster also while its brokers name different stores.
        if cx.image().store().is_some() && !identity::is_marked(store, &cx.image()).await? {
            return Ok(());
        }
        let signs = self.access.read_signs().await?;
        // An empty commit is a change of the metadata that no clone has made. The sign is named after it.
        cx.ask_controller(CommitTiers { broker: cx.me, epoch, commits: Vec::new() }).await;
        if !cx.await_current().await {
            return Ok(());
        }
        signs.check(&cx.image()).unwrap_or_else(|twin| tracing::warn!("tiered storage: {twin}"));
        signs.renew(store, &cx.image()).await
    }
}
