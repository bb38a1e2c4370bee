//! Builds and stores a partition's next manifest, the object that lists its uploads.
//!
//! *Invariants*: a page or a volume may name deleted uploads, so every reader goes by the manifest's start. The
//! manifest's own entries count only the others.

use metadata::image::{Stored, Tier};
use model::boxed;

use crate::retain::Limits;
use crate::{Attempt, Entry, Folder, Kind, List, Name, TierError};

/// How a manifest is written.
#[derive(Clone, Copy)]
pub struct Layout {
    /// So many uploads become a page, and so many pages a volume.
    pub page_entries: usize,
    /// Whether it has volumes and a head. Only tests go without, to write what level 9 has left in stores.
    pub is_current: bool,
    /// Also packs the newest entries. Then each list that was unfolded has a successor, which hides it from a
    /// [`crate::Relister`].
    pub packs_all: bool,
}

impl Folder {
    /// The tier's manifest, without what was deleted since it was written.
    pub async fn manifest_of(&self, tier: &Tier) -> Result<List, TierError> {
        let mut manifest = match &tier.stored {
            Some(stored) => List::clone(&*self.read_list(&stored.manifest).await?),
            None => List::default(),
        };
        manifest.entries = self.trimmed(&manifest, tier.start_offset).await?;
        Ok(List { start_offset: tier.start_offset, ..manifest })
    }

    /// Summarizes all of a manifest's uploads as one entry, named after the last. The index of the next upload stores
    /// that entry, so the committed uploads form a chain without failed attempts or uploads of other clusters.
    pub async fn preceding(&self, entries: &[Entry]) -> Result<Option<Box<Entry>>, TierError> {
        let Some(last) = entries.last() else { return Ok(None) };
        let last = self.upload_within(last, last.end_offset - 1).await?;
        Ok(Some(Box::new(Entry::over(last.name, entries))))
    }

    pub(crate) async fn upload_within(&self, entry: &Entry, offset: i64) -> Result<Entry, TierError> {
        if entry.kind() == Kind::Upload { Ok(entry.clone()) } else { self.upload_at(&entry.name, offset).await }
    }

    /// The entries of a list, without the uploads below `offset`.
    #[boxed(?Send)]
    async fn trimmed(&self, list: &List, offset: i64) -> Result<Vec<Entry>, TierError> {
        let mut entries = list.from(offset).to_vec();
        if let Some(first) = entries.first_mut().filter(|it| it.start_offset < offset && it.kind() != Kind::Upload) {
            let lower = self.read_list(&first.name).await?;
            *first = Entry::over(first.name.clone(), &self.trimmed(&lower, offset).await?);
        }
        Ok(entries)
    }

    /// Drops the uploads that retention deletes. `later_bytes` is the size of the records after the manifest's end.
    pub async fn expire(&self, manifest: &mut List, limits: Limits, later_bytes: u64) -> Result<(), TierError> {
        let mut bytes = later_bytes + manifest.entries.iter().map(|entry| entry.bytes).sum::<u64>();
        let mut open = Vec::from_iter(manifest.entries.iter().rev().cloned());
        while let Some(entry) = open.pop() {
            if limits.drops(entry.newest_ms, bytes.saturating_sub(entry.bytes)) {
                (manifest.start_offset, bytes) = (entry.end_offset, bytes.saturating_sub(entry.bytes));
            } else if entry.kind() == Kind::Upload {
                break;
            } else {
                let lower = self.read_list(&entry.name).await?;
                open.extend(self.trimmed(&lower, manifest.start_offset).await?.into_iter().rev());
            }
        }
        manifest.entries = self.trimmed(manifest, manifest.start_offset).await?;
        Ok(())
    }

    /// Stores the manifest, unless it is empty. Its entries may be of any kinds, in any order.
    pub async fn write_manifest(
        &self,
        attempt: Attempt,
        mut manifest: List,
        layout: Layout,
    ) -> Result<Option<Stored>, TierError> {
        let Some(end_offset) = manifest.entries.last().map(|last| last.end_offset) else { return Ok(None) };
        manifest.entries = self.pack(attempt, &manifest.entries, (Kind::Upload, Kind::Page), layout).await?;
        if layout.is_current {
            manifest.entries = self.pack(attempt, &manifest.entries, (Kind::Page, Kind::Volume), layout).await?;
        }
        let name = attempt.name(Kind::Manifest, end_offset);
        self.write_list(name, &manifest).await?;
        // Read the manifest back: replicas will delete their local records because it lists them.
        let stored = self.summarize(name).await?;
        if layout.is_current {
            self.write_head(name).await?;
        }
        Ok(Some(stored))
    }

    /// Keeps a manifest small: moves each run of `lower` entries into lists of the kind `higher`. Only a short run at
    /// the end stays.
    async fn pack(
        &self,
        attempt: Attempt,
        entries: &[Entry],
        (lower, higher): (Kind, Kind),
        Layout { page_entries, packs_all, .. }: Layout,
    ) -> Result<Vec<Entry>, TierError> {
        let (mut packed, mut runs) = (Vec::new(), entries.chunk_by(|one, next| one.kind() == next.kind()).peekable());
        while let Some(run) = runs.next() {
            let is_last = runs.peek().is_none_or(|next| next[0].kind() > lower);
            if run[0].kind() != lower || is_last && run.len() < page_entries && !packs_all {
                packed.extend_from_slice(run);
                continue;
            }
            for some in run.chunks(run.len().div_ceil((run.len() / page_entries).max(1))) {
                let name = attempt.name(higher, some[some.len() - 1].end_offset);
                packed.push(self.write_list(name, &List { entries: some.to_vec(), ..List::default() }).await?);
            }
        }
        Ok(packed)
    }

    /// Reads a manifest, and returns the summary that the metadata keeps of it.
    pub async fn summarize(&self, name: Name) -> Result<Stored, TierError> {
        let manifest = self.read_list(&name.to_string()).await?;
        let all = Entry::over(name.to_string(), &manifest.entries);
        let first = self.upload_within(&manifest.entries[0], manifest.start_offset).await?;
        let last = self.preceding(&manifest.entries).await?.and_then(|last| Name::parse(&last.name));
        Ok(Stored {
            manifest: all.name,
            start_offset: manifest.start_offset,
            last_epoch: all.last_epoch,
            bytes: all.bytes,
            newest_ms: all.newest_ms,
            first_bytes: first.bytes,
            first_ms: first.newest_ms,
            last_upload: last.map_or(0, |last| last.attempt.random),
        })
    }
}
