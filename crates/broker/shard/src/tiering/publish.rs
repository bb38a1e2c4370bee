//! Stores a partition's next manifest, and commits it to the metadata.
//!
//! *Invariants*: a manifest is committed only on top of the one that it was made from, or on a tier that deletions have
//! emptied since. The GC horizon must not have moved: a sweep may remove what is older than the horizon.

use metadata::image::Tier;
use tier::{Attempt, Layout, List, Origin, destroy};

use super::job::{Failure, Job};
use crate::replicas::TierStep;

impl Job<'_> {
    pub(super) async fn expire(&self) -> Result<(), Failure> {
        let folder = self.folder()?;
        let (limits, _) = self.limits.ok_or(Failure::Outdated)?;
        let mut manifest = folder.manifest_of(&self.tier).await?;
        folder.expire(&mut manifest, limits, self.log.bytes_from(self.tier.end_offset)).await?;
        self.publish(TierStep::Expire, self.begin_write_attempt().await?, manifest).await
    }

    pub(super) async fn publish(&self, step: TierStep, attempt: Attempt, mut manifest: List) -> Result<(), Failure> {
        let cx = &self.tiering.cx;
        let folder = self.folder()?;
        let base = &*self.tier;
        let is_mended = step == TierStep::Mend;
        let origin = Origin::of_next_manifest(&cx.image(), self.id, base, &manifest);
        manifest.origin =
            origin.map(|it| Origin { written_ms: cx.wall_ms(), has_adopted: self.deletes_inherited, ..it });
        let forks = manifest.origin.as_ref().map(Origin::forks).unwrap_or_default();
        let start_offset = manifest.start_offset;
        let end_offset = manifest.entries.last().map_or(base.end_offset, |last| last.end_offset);
        let layout = Layout { page_entries: self.remote.page_entries(), is_current: true, packs_all: is_mended };
        let stored = self.persist(step, || folder.write_manifest(attempt, manifest.clone(), layout)).await?;
        self.commit(|tier, replica| {
            // Commit even if retention has emptied the tier meanwhile. Otherwise the uploads of a log that is at its
            // retention limit would never catch up.
            let is_emptied = (base.end_offset..end_offset).contains(&tier.start_offset) && tier.stored.is_none();
            let is_same = (tier.end_offset, &tier.stored) == (base.end_offset, &base.stored);
            // Tiering may have been off for a moment, in which the log has deleted records by itself.
            let is_kept = replica.role.offsets().log_start().0 <= self.log_start_offset.max(tier.local_start_offset);
            let mut next =
                Tier { end_offset, stored: stored.clone(), forks: forks.clone(), ..tier.clone() }.trimmed(start_offset);
            // The old horizon cannot tell that the replaced objects were in use, and would let them go too early.
            if is_mended {
                next.gc_horizon = destroy::gc_horizon(&next, self.tiering.now_ms());
            }
            ((is_same || is_emptied) && tier.gc_horizon == base.gc_horizon && is_kept).then_some(next)
        })
        .await
        .map(|()| self.log_deleted(start_offset))
    }
}
