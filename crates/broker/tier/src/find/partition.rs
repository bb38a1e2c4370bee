//! Finds the manifests of one partition, and makes a tier of one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use metadata::image::{Stored, Tier};

use crate::{Entry, Folder, Kind, Name, Offsets, Origin, TierError, intact};

/// A replicated bucket that lags lacks its newest objects. The scrubber checks the older ones after the restore.
const UPLOADS_CHECKED: usize = 4;
/// How many of a writer's manifests and uploads are kept for a restore that does without the newest ones.
const NAMES_KEPT: usize = 8;

pub(super) struct Partition {
    pub(super) folder: Folder,
    /// By owner, newest first.
    pub(super) manifests: BTreeMap<u64, Vec<Name>>,
    uploads: BTreeMap<u64, Vec<Name>>,
    /// The ancestors that this partition's manifests name as its earlier writers.
    pub(super) named: BTreeSet<u64>,
    is_scanned: bool,
}

impl Partition {
    pub(super) async fn by_heads(folder: Folder, owners: &[u64]) -> Result<Partition, TierError> {
        let mut partition = Partition {
            folder,
            manifests: BTreeMap::new(),
            uploads: BTreeMap::new(),
            named: BTreeSet::new(),
            is_scanned: false,
        };
        for owner in owners {
            partition.folder.heads(*owner, None).await?.0.into_iter().for_each(|name| partition.add(name));
        }
        Ok(partition)
    }

    fn add(&mut self, name: Name) {
        let by_owner = match name.kind {
            Kind::Manifest => &mut self.manifests,
            Kind::Upload => &mut self.uploads,
            Kind::Volume | Kind::Page => return,
        };
        let names = by_owner.entry(name.attempt.owner).or_default();
        names.push(name);
        // A mended upload has a high number, however old its records are.
        names.sort_by_key(|it| Reverse(((it.kind == Kind::Manifest).then_some(it.attempt.number), it.end_offset, *it)));
        names.dedup();
        names.truncate(NAMES_KEPT);
    }

    /// Adds the manifest that followed an owner's last whole upload, as its last resort. So a partition whose
    /// manifests are all missing does not pass for empty.
    pub(super) async fn infer_manifest(&mut self, owner: u64) -> Result<(), TierError> {
        for upload in self.uploads.remove(&owner).unwrap_or_default() {
            if intact(self.folder.read_list(&upload.to_string()).await)?.is_some() {
                self.manifests.entry(owner).or_default().push(Name { kind: Kind::Manifest, ..upload });
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn scan(&mut self) -> Result<(), TierError> {
        if std::mem::replace(&mut self.is_scanned, true) {
            return Ok(());
        }
        self.folder.clone().scan("", |name| self.add(name)).await
    }

    /// What the newest intact manifest of an owner says.
    pub(super) async fn origin(&self, owner: u64) -> Result<Origin, TierError> {
        let mut outcome = Ok(Origin::default());
        for name in &self.manifests[&owner] {
            match self.folder.read_list(&name.to_string()).await {
                Err(flaw) if flaw.flawed_offset().is_some() => outcome = outcome.and(Err(flaw)),
                read => return Ok(read?.origin.clone().unwrap_or_default()),
            }
        }
        outcome
    }

    /// The tier of an owner's newest manifest. With `allows_missing`, that of the newest one that can be made again.
    pub(super) async fn tier(&self, owner: u64, allows_missing: bool) -> Result<Option<Tier>, TierError> {
        for &name in &self.manifests[&owner] {
            let (number, end_offset) = (name.attempt.number, name.end_offset);
            let (stored, flaws) = match self.folder.summarize(name).await {
                Err(flaw) if allows_missing && flaw.flawed_offset().is_some() => {
                    (self.folder.summarize_lost(name).await?, vec![end_offset - 1, end_offset])
                }
                stored => (Some(stored?), Vec::new()),
            };
            if let Some(start_offset) = stored.as_ref().map(|stored| stored.start_offset) {
                let local_start_offset = end_offset;
                return Ok(Some(Tier {
                    number,
                    start_offset,
                    local_start_offset,
                    end_offset,
                    stored,
                    flaws,
                    ..Tier::default()
                }));
            }
        }
        Ok(None)
    }
}

impl Folder {
    /// Summarizes a lost manifest from the index of its last upload. The leader then makes the manifest again.
    async fn summarize_lost(&self, manifest: Name) -> Result<Option<Stored>, TierError> {
        let names = self.names_ending_at(manifest.end_offset).await?.into_iter();
        let Some(last) = names.filter(|it| (it.kind, it.attempt.owner) == (Kind::Upload, manifest.attempt.owner)).max()
        else {
            return Ok(None);
        };
        Ok(intact(self.read_list(&last.to_string()).await)?.map(|index| {
            let entries = Vec::from_iter(index.preceding.as_deref().into_iter().chain(&index.entries).cloned());
            let Entry { name, start_offset, last_epoch, bytes, newest_ms, .. } =
                Entry::over(manifest.to_string(), &entries);
            let (first_bytes, first_ms, last_upload) = (bytes, newest_ms, last.attempt.random);
            Stored { manifest: name, start_offset, last_epoch, bytes, newest_ms, first_bytes, first_ms, last_upload }
        }))
    }

    /// Checks that the newest uploads are whole. With `allows_missing`, returns the offsets of the others.
    pub(super) async fn check_newest(&self, tier: &Tier, allows_missing: bool) -> Result<Offsets, TierError> {
        let (mut flaws, mut end_offset) = (Offsets::from_bounds(&tier.flaws), tier.end_offset);
        for _ in 0..UPLOADS_CHECKED {
            let Some(stored) = tier.stored.as_ref().filter(|_| end_offset > tier.start_offset) else { break };
            let mut offsets = end_offset - 1..end_offset;
            let checked = async {
                let upload = self.upload_at(&stored.manifest, offsets.start).await?;
                offsets = upload.offsets();
                self.check_parts(&upload.name).await
            };
            match checked.await {
                Err(error) if allows_missing && error.flawed_offset().is_some() => flaws.insert(offsets.clone()),
                checked => checked?,
            }
            end_offset = offsets.start;
        }
        flaws.widen_to(metadata::limits::FLAWS_MAX);
        Ok(flaws)
    }
}
