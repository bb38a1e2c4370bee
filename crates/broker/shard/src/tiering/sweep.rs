//! Removes a partition's unused objects, once in each deletion delay, and then moves its GC horizon.
//!
//! *Why* leftovers are a step of their own: only a listing of the whole folder finds them, which takes hundreds of
//! requests for a long history. That goes on slowly, from one sweep into the next.
//!
//! A sweep finds the old manifests through their heads, and the deleted uploads in the oldest of them, so its cost
//! follows the change. A long folder is listed at one page in five minutes.

use metadata::image::Tier;
use tier::destroy::{self, Sweep};
use tier::{Name, TierError};

use super::job::{Failure, Job};
use crate::replicas::TierStep;

/// The pause after a page of the listing that had nothing to remove, in task intervals.
const INTERVALS_BETWEEN_PAGES: u32 = 60;

impl Job<'_> {
    pub(super) async fn sweep(&self) -> Result<(), Failure> {
        let is_long = self.with_sweep(&self.tier, async |sweep| {
            // Write the manifest's head (an empty object that is named after it) again, because the head may be
            // missing: earlier builds wrote none, and the store may have lost it.
            if let Some(name) = Name::of(&self.tier).filter(|it| it.attempt.owner == self.owner()) {
                // Go on even if the write fails: a full store refuses all writes until this sweep has removed
                // something.
                _ = sweep.folder.write_head(name).await;
            }
            let (names, more) = sweep.folder.names(None).await?;
            if more.is_none() {
                sweep.among(names).await?;
            }
            sweep.outdated().await.map(|()| more.is_some())
        });
        let is_long = is_long.await?;
        let begins = self.state(|it| {
            it.swept = Some(self.tier.clone());
            let begins = is_long && it.listing.is_none();
            it.listing = is_long.then(|| it.listing.take().flatten());
            begins
        });
        if begins? {
            self.pause(TierStep::FindLeftovers, self.tiering.intervals(INTERVALS_BETWEEN_PAGES));
        }
        Ok(())
    }

    pub(super) async fn find_leftovers(&self) -> Result<(), Failure> {
        let from = self.state(|it| it.listing.clone().flatten())?;
        let page = self.with_sweep(self.swept.as_ref().ok_or(Failure::Outdated)?, async |sweep| {
            let (names, more) = sweep.folder.names(from).await?;
            Ok((sweep.among(names).await?, more))
        });
        let (removed, more) = page.await?;
        if removed == 0 {
            self.pause(TierStep::FindLeftovers, self.tiering.intervals(INTERVALS_BETWEEN_PAGES));
        }
        self.state(|it| it.listing = more.map(Some))
    }

    pub(super) async fn move_horizon(&self) -> Result<(), Failure> {
        let now_ms = self.tiering.now_ms();
        self.commit(|tier, _| Some(Tier { gc_horizon: destroy::gc_horizon(tier, now_ms), ..tier.clone() })).await
    }

    async fn with_sweep<T>(
        &self,
        ripe: &Tier,
        work: impl AsyncFnOnce(&Sweep<'_>) -> Result<T, TierError>,
    ) -> Result<T, Failure> {
        let cx = &self.tiering.cx;
        let remover = &self.permit_removal().await?;
        let seen = |tier: &Tier| Tier {
            stored: tier.stored.clone().filter(|_| !cx.config.injected.sweep_referenced.is_on()),
            ..tier.clone()
        };
        let current = || {
            let tier = seen(cx.image().tier(self.id)?);
            let config = cx.view.topic_config(self.id.topic_id)?;
            let flaws = [self.state(|it| it.flaws.summary()).ok()?, tier.flaws.clone()].concat();
            (config.deletes_inherited == self.deletes_inherited).then_some(Tier { flaws, ..tier })
        };
        let folder = &self.remote.fresh_folder(self.id)?;
        let outcome = work(&Sweep { folder, remover, ripe: &seen(ripe), current: &current }).await;
        if remover.has_spared_ancestor_objects() {
            self.metrics.tier.keeps_inherited.set(1);
        }
        Ok(outcome?)
    }
}
