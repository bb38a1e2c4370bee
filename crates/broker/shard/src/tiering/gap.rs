//! Continues a partition's tier if it ends below the log. That mostly happens after the
//! metadata was recovered or restored.
//!
//! *Invariants*: records that only the store has are never given up here.

use metadata::image::Tier;
use tier::{Kind, Name, TierError};

use super::job::{Failure, Job};
use crate::replicas::continues;

impl Job<'_> {
    /// Handles a log that begins beyond the tier's end. Either the log has deleted records while it was not tiered, or
    /// the metadata is older than the log.
    pub(super) async fn close_gap(&self) -> Result<(), Failure> {
        let tier = &*self.tier;
        let offset = self.log_start_offset;
        let is_original = self.tiering.cx.image().history().lineage() == 0;
        let has_history = tier.start_offset < tier.local_start_offset;
        let next = match is_original && !has_history {
            true => tier.trimmed(offset),
            false => match self.find_newer().await? {
                Some(newer) => newer,
                None if tier.stored.is_none() => tier.trimmed(offset),
                // The older records stay, and uploads go on after the gap.
                None if self.ready().next().is_some() => return self.upload().await,
                None => return Err(TierError::Lost(tier.end_offset..offset).into()),
            },
        };
        self.commit(|current, _| {
            (current.number == tier.number).then(|| Tier { gc_horizon: current.gc_horizon, ..next.clone() })
        })
        .await
    }

    /// Returns the tier of the oldest manifest that reaches the log. A newer manifest may belong to another cluster
    /// that has run beside this one.
    async fn find_newer(&self) -> Result<Option<Tier>, Failure> {
        let folder = self.folder()?;
        let offset = self.log_start_offset;
        // Skip earlier manifests if the tier is empty: tiering may have been switched off, which deletes their uploads.
        let known = if self.tier.stored.is_some() { 0 } else { self.tier.number };
        let is_candidate =
            |it: &Name| it.kind == Kind::Manifest && it.attempt.number > known && it.end_offset >= offset;
        let mut names = Vec::new();
        folder.scan("", |name| names.extend(Some(name).filter(is_candidate))).await?;
        // Prefer manifests of the tier's owner: the rehearsal of a restore writes to the same folder, as another owner.
        let owner = Name::of(&self.tier).map(|name| name.attempt.owner);
        names.sort_by_key(|name| (Some(name.attempt.owner) != owner, *name));
        for name in names {
            let stored = folder.summarize(name).await?;
            let number = name.attempt.number;
            let start_offset = stored.start_offset;
            let end_offset = name.end_offset;
            let tier = Tier {
                number,
                local_start_offset: offset,
                end_offset,
                stored: Some(stored),
                evicted_ms: None,
                ..Tier::clone(&self.tier)
            };
            let replica = self.tiering.replicas.led(self.id, Some(self.leader_epoch)).map_err(|_| Failure::Outdated)?;
            if continues(&replica.log, &tier) && start_offset <= offset {
                let is_committed = end_offset <= replica.role.offsets().high_watermark().0;
                return is_committed.then(|| Some(tier.trimmed(start_offset))).ok_or(Failure::Outdated);
            }
        }
        Ok(None)
    }
}
