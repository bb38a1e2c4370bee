//! Builds and stores a partition's next manifest, the object that lists its uploads.
//!
//! *Invariants*: a page is never written again. It may name deleted uploads, so every reader goes by the manifest's
//! start. The manifest's entry for the page counts only the others.

use metadata::image::{Stored, Tier};

use crate::folder::MISSING;
use crate::retain::Limits;
use crate::{Entry, Folder, Kind, List, Name, TierError, Writer};

pub(crate) fn is_page(entry: &Entry) -> bool {
    Name::parse(&entry.name).is_some_and(|name| name.kind == Kind::Page)
}

impl Folder {
    /// The tier's manifest, without what was deleted since it was written.
    pub async fn manifest_of(&self, tier: &Tier) -> Result<List, TierError> {
        let mut manifest = match &tier.stored {
            Some(stored) => List::clone(&*self.read_list(&stored.manifest).await?),
            None => List::default(),
        };
        self.trim(&mut manifest, tier.start_offset).await?;
        Ok(manifest)
    }

    /// Summarizes all of a manifest's uploads as one entry, named after the last. The index of the next upload stores
    /// that entry, so the committed uploads form a chain without failed attempts or uploads of other clusters.
    pub async fn preceding(&self, manifest: &List) -> Result<Option<Box<Entry>>, TierError> {
        let Some(last) = manifest.entries.last() else { return Ok(None) };
        let last = self.uploads_in(last, manifest.start_offset).await?.pop();
        Ok(last.map(|last| Box::new(Entry::over(last.name, &manifest.entries))))
    }

    /// Rebuilds the tier's manifest from the chain of its uploads. Fails if an upload is missing that retention keeps:
    /// a store that is only half copied must not lose the rest. The other arguments are as for [`Folder::expire`].
    pub async fn rebuild_manifest(&self, tier: &Tier, limits: Limits, mut later_bytes: u64) -> Result<List, TierError> {
        let missing = |end_offset| TierError::Damaged {
            key: format!("{}/{end_offset}-*.upload", self.path),
            flaw: MISSING,
            end_offset,
        };
        let last = (Kind::Upload, tier.end_offset, tier.stored.as_ref().map(|stored| stored.last_upload));
        let last = self.names().await?.into_iter().find(|it| (it.kind, it.end_offset, Some(it.writer.random)) == last);
        let (mut name, mut entries) = (last.ok_or_else(|| missing(tier.end_offset))?.to_string(), Vec::new());
        let start_offset = loop {
            let index = self.read_list(&name).await?;
            let entry = Entry::over(name, &index.entries);
            let offset = entry.start_offset;
            later_bytes += entry.bytes;
            entries.push(entry);
            match &index.preceding {
                None if offset > tier.start_offset => return Err(missing(offset)),
                Some(earlier) if earlier.end_offset > tier.start_offset => {
                    if limits.drops(earlier.newest_ms, later_bytes) {
                        break earlier.end_offset;
                    }
                    name = earlier.name.clone();
                }
                Some(_) | None => break tier.start_offset,
            }
        };
        entries.reverse();
        Ok(List { entries, start_offset, ..List::default() })
    }

    async fn trim(&self, manifest: &mut List, offset: i64) -> Result<(), TierError> {
        manifest.start_offset = offset;
        manifest.entries.retain(|entry| entry.end_offset > offset);
        if let Some(first) = manifest.entries.first_mut() {
            *first = Entry::over(first.name.clone(), &self.uploads_in(first, offset).await?);
        }
        Ok(())
    }

    /// The uploads with records at or above `offset` that an entry of a manifest stands for.
    pub async fn uploads_in(&self, entry: &Entry, offset: i64) -> Result<Vec<Entry>, TierError> {
        Ok(if is_page(entry) { self.read_list(&entry.name).await?.from(offset).to_vec() } else { vec![entry.clone()] })
    }

    /// Drops the uploads that retention deletes. `later_bytes` is the size of the records after the manifest's end.
    pub async fn expire(&self, manifest: &mut List, limits: Limits, later_bytes: u64) -> Result<(), TierError> {
        let mut bytes = later_bytes + manifest.entries.iter().map(|entry| entry.bytes).sum::<u64>();
        let mut offset = manifest.start_offset;
        'entries: for entry in &manifest.entries {
            for upload in self.uploads_in(entry, offset).await? {
                bytes = bytes.saturating_sub(upload.bytes);
                if !limits.drops(upload.newest_ms, bytes) {
                    break 'entries;
                }
                offset = upload.end_offset;
            }
        }
        self.trim(manifest, offset).await
    }

    /// Stores the manifest, unless it is empty. To keep it small, its uploads become a page once there are `page_entries`.
    pub async fn write_manifest(
        &self,
        writer: Writer,
        mut manifest: List,
        page_entries: usize,
    ) -> Result<Option<Stored>, TierError> {
        let Some(end_offset) = manifest.entries.last().map(|last| last.end_offset) else { return Ok(None) };
        let pages = manifest.entries.partition_point(is_page);
        if manifest.entries.len() - pages >= page_entries {
            for entries in manifest.entries.split_off(pages).chunks(2 * page_entries) {
                let name = writer.name(Kind::Page, entries[entries.len() - 1].end_offset);
                let page = List { entries: entries.to_vec(), ..List::default() };
                manifest.entries.push(self.write_list(name, &page).await?);
            }
        }
        let name = writer.name(Kind::Manifest, end_offset);
        self.write_list(name, &manifest).await?;
        // Read the manifest back: replicas will delete their local records because it lists them.
        self.summarize(name).await.map(Some)
    }

    /// Reads a manifest, and returns the summary that the metadata keeps of it.
    pub async fn summarize(&self, name: Name) -> Result<Stored, TierError> {
        let manifest = self.read_list(&name.to_string()).await?;
        let all = Entry::over(name.to_string(), &manifest.entries);
        let uploads = self.uploads_in(&manifest.entries[0], manifest.start_offset).await?;
        let last = self.preceding(&manifest).await?.and_then(|last| Name::parse(&last.name));
        Ok(Stored {
            manifest: all.name,
            start_offset: manifest.start_offset,
            last_epoch: all.last_epoch,
            bytes: all.bytes,
            newest_ms: all.newest_ms,
            first_bytes: uploads[0].bytes,
            first_ms: uploads[0].newest_ms,
            last_upload: last.map_or(0, |last| last.writer.random),
        })
    }
}
