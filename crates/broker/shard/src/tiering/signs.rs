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

pub(super) struct SignOfLifeSchedule {
    pub(super) last_regular_sign_at: Monotonic,
    /// The raft term in which this broker last checked whether a sign of life must be replaced early, because the
    /// metadata will soon forget the term that the sign is named after.
    pub(super) checked_term_id: Option<u64>,
}

impl Tiering {
    /// Writes a sign of life to the store, by which a clone of this cluster can detect the cluster. Does so if the
    /// regular sign is due, or if the metadata will soon forget the raft term that an earlier sign is named after.
    pub(super) async fn renew_sign_of_life(&self, schedule: &mut SignOfLifeSchedule) -> Result<(), TierError> {
        let between = Duration::from_millis(self.delay_ms().unsigned_abs() / 2).min(BETWEEN_SIGNS_MAX);
        let now = self.cx.rt.now();
        let is_due = now.since(schedule.last_regular_sign_at) >= between;
        let term_id = self.cx.image().history().latest_term_id();
        if (is_due || term_id != schedule.checked_term_id)
            && self.is_keeper()
            && self.cx.image().tiers().any(|(_, tier)| tier.stored.is_some())
        {
            schedule.checked_term_id = term_id;
            // Also sign before it is due if an old sign's raft term is about to be forgotten. That happens to a broker
            // that keeps crashing: each restart begins a term, but no run lasts until the regular sign.
            if is_due
                || self
                    .access
                    .read_signs_of_life()
                    .await
                    .is_ok_and(|signs| signs.is_any_nearly_forgotten(&self.cx.image()))
            {
                Box::pin(self.sign()).await?;
            }
            // Only a regular sign restarts the interval. If early checks did, they could delay the next sign beyond the
            // time for which a clone of this cluster waits before it removes objects.
            if is_due {
                schedule.last_regular_sign_at = now;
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
        let signs = self.access.read_signs_of_life().await?;
        // Commit an empty change to the metadata, and name the sign of life after it. No clone of this cluster has made
        // that change, so a clone can tell that the sign is not its own.
        cx.ask_controller(CommitTiers { broker: cx.me, epoch, commits: Vec::new() }).await;
        if !cx.await_current_metadata().await {
            return Ok(());
        }
        signs.check(&cx.image()).unwrap_or_else(|twin| tracing::warn!("tiered storage: {twin}"));
        signs.renew(store, &cx.image()).await
    }
}
