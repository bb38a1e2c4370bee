//! Examines an upload that is suspected to be missing or damaged, and replaces it.
//!
//! *Invariants*: a replacement has every record that the log or the store still has. It leaves out others only if the
//! operator has accepted their loss; until then the objects can be put back.
//! *Why* only the leader's log: all replicas keep the same offsets, and `repair` mends that log from the others.
//!
//! If the index is lost, the leader finds the blocks by their batches. An accepted loss becomes a batch without
//! records. The leader reads a replacement back before it commits it, and looks for lost objects again at least once
//! an hour.

use std::ops::Range;

use config::topic::loss::show_offsets;
use model::LeaderEpoch;
use storage::log::NewBlock;
use tier::{Attempt, Entry, Kind, List, Offsets, Place, Relister, TierError, Unfolded};

use super::job::{Failure, Job};
use super::verify::read_patiently;
use crate::replicas::TierStep;

/// What the store has of an upload.
struct Remains {
    places: Vec<Place>,
    /// The offsets that no intact block has.
    flawed: Offsets,
    is_whole: bool,
}

impl Job<'_> {
    pub(super) async fn mend(&self) -> Result<(), Failure> {
        let (offset, (limits, _)) = self.suspect.zip(self.limits).ok_or(Failure::Outdated)?;
        let folder = &self.remote.fresh_folder(self.id)?;
        let owners = &self.owners().await?;
        let image = &self.tiering.cx.image();
        let later_bytes = self.log.bytes_from(self.tier.end_offset);
        let relister = Relister { folder, tier: &self.tier, image, owners, limits, later_bytes };
        let Unfolded { manifest, relisted } = relister.unfold(offset).await?;
        match manifest.entries.iter().position(|entry| entry.offsets().contains(&offset)) {
            Some(index) if relisted.is_empty() => self.mend_upload(&relister, manifest, index).await,
            _ => self.mend_lists(manifest, &relisted).await,
        }
    }

    /// Commits lists that were made again. Each hole becomes a placeholder, which a later step replaces.
    async fn mend_lists(&self, mut manifest: List, relisted: &Offsets) -> Result<(), Failure> {
        let mut holes = Offsets::from_bounds(&[manifest.start_offset, self.tier.end_offset]);
        manifest.entries.iter().for_each(|entry| holes.remove(entry.offsets()));
        let attempt = self.begin_write_attempt().await?;
        for hole in holes.iter() {
            let at = manifest.entries.partition_point(|entry| entry.end_offset <= hole.start);
            let placeholders = self.placeholders(attempt, hole, manifest.entries.split_at(at));
            manifest.entries.splice(at..at, placeholders);
        }
        self.publish(TierStep::Mend, attempt, manifest).await?;
        self.report_mended("the list of uploads is written again");
        self.state(|it| it.flaws.on_relisted(relisted, &holes))
    }

    /// One entry for each local segment in a hole, and one for the offsets before them.
    fn placeholders(&self, attempt: Attempt, hole: Range<i64>, (earlier, later): (&[Entry], &[Entry])) -> Vec<Entry> {
        let earlier_epoch = earlier.last().map_or(0, |entry| entry.last_epoch);
        let stored = self.tier.stored.clone().unwrap_or_default();
        let local_start = self.local_start_offset();
        let ends = [local_start].into_iter().chain(self.log.closed.iter().map(|segment| segment.offsets.end));
        let mut bounds = Vec::from_iter(ends.filter(|end| hole.contains(end)).chain([hole.start, hole.end]));
        bounds.sort_unstable();
        bounds.dedup();
        let entry = |(start_offset, end_offset): (i64, i64)| {
            // Lost offsets age with the records after them. If they expired first, a consumer that waits there would
            // be out of range, and might skip to the end.
            let next = later.first().filter(|next| next.start_offset < local_start).map(|next| next.newest_ms);
            let segment = self.log.closed.iter().find(|segment| segment.offsets.end > start_offset);
            let newest_ms = next.or(segment.map(|segment| segment.newest_ms)).unwrap_or(stored.newest_ms);
            let last_epoch = match end_offset == self.tier.end_offset {
                true => stored.last_epoch,
                false => self.epoch_at(end_offset - 1).map_or(earlier_epoch, |epoch| epoch.0),
            };
            let name = attempt.name(Kind::Upload, end_offset).to_string();
            Entry {
                name,
                start_offset,
                end_offset,
                max_timestamp: newest_ms,
                newest_ms,
                last_epoch,
                ..Entry::default()
            }
        };
        bounds.windows(2).map(|pair| entry((pair[0], pair[1]))).collect()
    }

    async fn mend_upload(&self, relister: &Relister<'_>, mut manifest: List, index: usize) -> Result<(), Failure> {
        let upload = manifest.entries[index].clone();
        let offsets = upload.start_offset.max(self.tier.start_offset)..upload.end_offset;
        let Remains { places, flawed, is_whole } = match self.examine(relister, &upload, offsets.clone()).await {
            // That proves no flaw, but to upload local records again can do no harm.
            Err(TierError::Store(_))
                if self.has_failed(TierStep::Mend) && offsets.start >= self.local_start_offset() =>
            {
                Remains {
                    places: Vec::new(),
                    flawed: Offsets::from_bounds(&[offsets.start, offsets.end]),
                    is_whole: false,
                }
            }
            Err(error) if offsets.start < self.local_start_offset() => {
                self.state(|it| it.flaws.defer(offsets))?;
                return Err(error.into());
            }
            examined => examined?,
        };
        let lost = self.lost_among(&flawed)?;
        if lost.is_empty() && !is_whole {
            // A new leader may not know yet how the transactions among these records have ended.
            if offsets.end > self.last_stable_offset {
                return Err(Failure::Outdated);
            }
            let attempt = self.begin_write_attempt().await?;
            let earlier = &manifest.entries[..index];
            let block_at = async |offset| self.best_block(&upload, (&places, &flawed), offset).await;
            let written =
                self.write_upload((TierStep::Mend, attempt), earlier, (offsets.clone(), upload.newest_ms), &block_at);
            manifest.entries[index] = written.await?;
            self.publish(TierStep::Mend, attempt, manifest).await?;
            self.report_mended(&format!("the upload of the offsets {} is replaced", show_offsets(&offsets)));
        }
        if lost.is_empty() {
            self.metrics.tier.read_error.clear_if(|_| true);
        }
        self.state(|it| it.flaws.on_examined(offsets, &flawed, &lost))
    }

    async fn examine(
        &self,
        relister: &Relister<'_>,
        upload: &Entry,
        offsets: Range<i64>,
    ) -> Result<Remains, TierError> {
        let folder = relister.folder;
        let source = relister.source_for(upload).await?;
        let mut places = Vec::new();
        if let Some(name) = &source {
            places = folder.blocks(name, offsets.clone()).await?;
        } else if offsets.start < self.local_start_offset() {
            for part in folder.parts(&upload.name).await? {
                let _memory = self.remote.upload_memory.acquire(self.remote.part_bytes()).await;
                places.extend(folder.blocks_in_part(upload, part).await?);
            }
            // No checksum covers the offsets of a batch.
            let mut end_offset = upload.start_offset;
            places.retain(|Place { entry, .. }| {
                let fits = [end_offset, entry.start_offset, entry.end_offset - 1, offsets.end - 1].is_sorted();
                end_offset = if fits { entry.end_offset } else { end_offset };
                fits
            });
        }
        let mut flawed = Offsets::from_bounds(&[offsets.start, offsets.end]);
        places.iter().for_each(|place| flawed.remove(place.entry.offsets()));
        flawed.extend(self.tiering.flawed_blocks(folder, &places).await?.into_iter().map(|(offsets, _)| offsets));
        flawed.keep_within(offsets);
        Ok(Remains { is_whole: flawed.is_empty() && source.as_ref() == Some(&upload.name), places, flawed })
    }

    /// The replacement's block at `offset`: from the log, from the store, or without records.
    async fn best_block(&self, upload: &Entry, old: (&[Place], &Offsets), offset: i64) -> Result<NewBlock, Failure> {
        let (places, flawed) = old;
        let local_start = self.local_start_offset();
        if offset >= local_start {
            return self.read_block(offset..upload.end_offset).await;
        }
        let place = places.get(places.partition_point(|place| place.entry.end_offset <= offset));
        let entry = place.map_or(upload, |place| &place.entry);
        let last_epoch = LeaderEpoch(entry.last_epoch);
        if let Some(lost) = flawed.range_at(offset) {
            let end = lost.end.min(entry.end_offset).min(local_start);
            return Ok(NewBlock::gap(offset..end, self.epoch_at(end).map_or(last_epoch, |next| next.min(last_epoch))));
        }
        let pieces = read_patiently(&self.folder()?, place.ok_or(Failure::Outdated)?).await?.into_pieces();
        let batch_bytes = entry.bytes as usize;
        let max_timestamp = entry.max_timestamp;
        Ok(NewBlock { pieces, offsets: entry.offsets(), batch_bytes, max_timestamp, last_epoch })
    }

    fn epoch_at(&self, offset: i64) -> Option<LeaderEpoch> {
        self.tiering.logs.epoch_at(self.id, offset)
    }

    /// Those of `flawed` that cannot be mended. Tells the operator of new ones.
    fn lost_among(&self, flawed: &Offsets) -> Result<Offsets, Failure> {
        let lost = self.state(|it| it.flaws.beyond_repair(flawed, self.local_start_offset()))?;
        if self.state(|it| lost.iter().any(|range| !it.flaws.lost().contains(range.start)))? {
            let name = self.tiering.cx.name_of(self.id);
            let folder = self.remote.topic_folder(self.id).0;
            let offsets = Vec::from_iter(lost.iter().take(100).map(|range| show_offsets(&range))).join(",");
            tracing::error!(
                "{name}: the offsets {offsets} are lost: their objects in {folder}/{} are missing or damaged, and no \
                 replica has them. Consumers stop there. Put the objects back, or go on without the records: \
                 chronik partition accept-loss {name} {offsets}",
                self.id.partition
            );
        }
        Ok(lost)
    }

    fn report_mended(&self, what: &str) {
        self.metrics.tier.mended.add(1);
        tracing::warn!("{}: the store has lost or damaged an object, so {what}", self.tiering.cx.name_of(self.id));
    }
}
