//! Raises a partition's start and its local start, which takes records off the disks.
//!
//! *Invariants*: a record leaves the disks only just after the store has been seen to have it. The one exception is a
//! disk at its limit under `delete-oldest` while the store does not answer: other topics would lose records for certain.
//! A known flaw has no exception.

use std::ops::Range;

use metadata::image::Tier;
use tier::{TierError, retain};

use super::job::{Failure, Job, is_held};
use super::upload::{STEP_BYTES, STEP_UPLOADS_MAX};
use crate::replicas::TierStep;

/// For so many task intervals after a failed check, the store counts as down. A frozen one takes long to fail again.
const INTERVALS_UNREADABLE: u32 = 24;

impl Job<'_> {
    /// The uploaded offsets that local retention drops, or that a disk has no room for.
    pub(super) fn evictable(&self) -> Range<i64> {
        let limits = self.limits.filter(|_| !self.is_held);
        let end =
            limits.map(|(_, local)| retain::local_start_offset(&self.tier, &self.log, local).max(self.evict_below));
        self.local_start_offset()..end.unwrap_or(0).min(self.tier.end_offset)
    }

    pub(super) async fn evict(&self) -> Result<(), Failure> {
        let folder = self.remote.fresh_folder(self.id)?;
        let stored = self.tier.stored.as_ref().ok_or(Failure::Outdated)?;
        let mut unchecked = self.evictable();
        let mut uploads = 0;
        let mut bytes = 0;
        while !unchecked.is_empty() && uploads < STEP_UPLOADS_MAX && bytes < STEP_BYTES {
            let check = async {
                let upload = folder.upload_at(&stored.manifest, unchecked.start).await?;
                self.tiering.check_upload(&folder, &upload, unchecked.clone()).await.map(|()| upload)
            };
            let upload = match check.await {
                Ok(upload) => upload,
                Err(error) if uploads == 0 => return Err(error.into()),
                // Commit what is checked. The next step reports the failure.
                Err(_) => break,
            };
            unchecked.start = upload.end_offset.min(unchecked.end);
            uploads += 1;
            bytes += upload.bytes;
        }
        self.commit(|tier, replica| (!is_held(tier, replica)).then(|| self.evicted(tier.clone(), unchecked.start)))
            .await
    }

    /// Tells a store that is down from one that fails only for this upload, which is then replaced.
    pub(super) async fn on_checked(&self, outcome: &Result<(), Failure>) {
        let has_failed = matches!(outcome, Err(Failure::Tier(TierError::Store(_))));
        let is_down = has_failed && matches!(self.owners().await, Err(Failure::Tier(_)));
        self.tiering.unreadable_at.set(is_down.then(|| self.tiering.cx.rt.now()));
        if has_failed && !is_down && self.has_failed(TierStep::Evict) {
            _ = self.state(|it| it.flaws.suspect(self.local_start_offset()));
        }
    }

    /// Commits what needs no store: retention that drops all uploads, the flaws, and an eviction that cannot wait.
    pub(super) async fn update_without_store(&self) {
        let Some((total, _)) = self.limits.filter(|_| !self.has_gap() || self.tier.stored.is_some()) else { return };
        let tiering = self.tiering;
        let now = self.tiering.cx.rt.now();
        let evictable = self.evictable();
        let start_offset = retain::start_offset(&self.tier, &self.log, total);
        let mut local_start = if tiering.cx.config.injected.evict_unchecked.is_on() { evictable.end } else { 0 };
        if !evictable.is_empty() && self.evict_below > evictable.start {
            tiering.short_of_space_at.set(Some(now));
            let is_down =
                tiering.unreadable_at.get().is_some_and(|at| now.since(at) < tiering.intervals(INTERVALS_UNREADABLE));
            if is_down && tiering.cx.running(&tiering.cx.image()).broker().log_dir_usage_policy == "delete-oldest" {
                local_start = self.evict_below.min(evictable.end);
            }
        }
        let Ok(flaws) = self.state(|it| it.flaws.summary()) else {
            return;
        };
        let change = |tier: &Tier| {
            // Tiering may have been switched off meanwhile, and nothing would clear the flaws then.
            let flaws = if tier.stored.is_some() { flaws.clone() } else { Vec::new() };
            let next = Tier { flaws, ..tier.trimmed(start_offset) };
            Some(self.evicted(next, local_start.max(self.log_start_offset))).filter(|next| next != tier)
        };
        if change(&self.tier).is_some() && Box::pin(self.commit(|tier, _| change(tier))).await.is_ok() {
            self.log_deleted(start_offset);
        }
    }

    fn evicted(&self, tier: Tier, offset: i64) -> Tier {
        match offset.min(tier.end_offset) {
            offset if offset > tier.local_start_offset => {
                let evicted_ms = Some(retain::evicted_ms(&tier, &self.log, offset));
                Tier { local_start_offset: offset, evicted_ms, ..tier }
            }
            _ => tier,
        }
    }
}
