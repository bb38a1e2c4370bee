//! Finds topics and their tiers in the store, for a cluster whose metadata does not have them.
//!
//! *Invariants*: a restore takes the records of one *writer*, and of the writers from which that one has inherited.
//! Uploads are listed only in a partition without heads, which a build of metadata level 9 has written last.
//! *Why* a writer's newest manifest will do, even if it was never committed: a leader uploads only committed records.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::Tier;
use model::{TopicId, boxed};
use remote_store::Store;

use crate::name::owner_of;
use crate::{Folder, Kind, ListCache, Name, Offsets, Origin, TierError, heads};

const PARTITIONS_AT_ONCE: usize = 16;
/// The size of the cache for the lists of the partitions that are read at once.
const CACHE_BYTES: usize = 1 << 20;
/// A replicated bucket that lags lacks its newest objects. The scrubber checks the older ones after the restore.
const UPLOADS_CHECKED: usize = 4;
/// How many of a writer's manifests are kept for a restore that does without the newest ones.
const MANIFESTS_KEPT: usize = 8;

/// What several clusters have left in a topic's folder.
pub struct Survey {
    /// By owner, from the manifest that it has written last.
    pub writers: BTreeMap<u64, Origin>,
    /// For each writer, the writers that it has inherited from.
    ancestors: BTreeMap<u64, BTreeSet<u64>>,
    partitions: Vec<Partition>,
    with_heads: Vec<u64>,
    allows_missing: bool,
}

struct Partition {
    folder: Folder,
    /// By owner, newest first.
    manifests: BTreeMap<u64, Vec<Name>>,
    /// Owners of whom a manifest says that they have written to this partition.
    named: BTreeSet<u64>,
    is_scanned: bool,
}

pub struct Found {
    pub origin: Origin,
    /// The partitions that have records.
    pub tiers: BTreeMap<i32, Tier>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Enough partitions to name the writers.
    Writers,
    Partitions,
    /// Also lists the uploads of the partitions with heads.
    Objects,
}

pub async fn folders(store: &Store) -> Result<Vec<TopicId>, TierError> {
    Ok(store.list("").await?.iter().filter_map(|name| name.parse().ok()).map(TopicId).collect())
}

impl Survey {
    /// With `allows_missing`, an older manifest stands in for one that cannot be read.
    #[boxed(?Send)]
    pub async fn take(store: &Store, topic: TopicId, scope: Scope, allows_missing: bool) -> Result<Survey, TierError> {
        let (owners, lists) = (&heads::owners(store, topic).await?, ListCache::new(CACHE_BYTES));
        let names = store.list(&topic.0.to_string()).await?;
        let indexes = BTreeSet::from_iter(names.iter().filter_map(|name| name.parse().ok()).filter(|it| *it >= 0));
        let read = async |index| {
            let folder = Folder::new(store.clone(), lists.clone(), topic, index);
            let mut partition =
                Partition { folder, manifests: BTreeMap::new(), named: BTreeSet::new(), is_scanned: false };
            for owner in owners {
                partition.folder.heads(*owner, None).await?.0.into_iter().for_each(|name| partition.add(name));
            }
            if partition.manifests.is_empty() || scope == Scope::Objects {
                partition.scan().await?;
            }
            let origins = partition.origins(allows_missing).await?;
            Ok::<_, TierError>((partition, origins))
        };
        let mut each =
            stream::iter(indexes).map(&read).buffered(if scope == Scope::Writers { 1 } else { PARTITIONS_AT_ONCE });
        let (writers, ancestors, partitions) = Default::default();
        let mut survey = Survey { writers, ancestors, partitions, with_heads: owners.clone(), allows_missing };
        while let Some((partition, origins)) = each.try_next().await? {
            survey.add(partition, origins);
            let is_named = |owner| survey.writers.contains_key(owner);
            if scope == Scope::Writers && survey.original(topic).is_some() && owners.iter().all(is_named) {
                break;
            }
        }
        // Every other writer descends from the original, also if its build has not said so.
        if let Some(original) = survey.original(topic) {
            for owner in survey.writers.keys().filter(|owner| **owner != original) {
                survey.ancestors.entry(*owner).or_default().insert(original);
            }
        }
        Ok(survey)
    }

    fn original(&self, topic: TopicId) -> Option<u64> {
        self.writers.iter().find(|(owner, it)| **owner == owner_of(&it.cluster_id, 0, topic)).map(|(owner, _)| *owner)
    }

    fn add(&mut self, mut partition: Partition, origins: Vec<(u64, Origin)>) {
        for (owner, origin) in origins {
            self.ancestors.entry(owner).or_default().extend(origin.ancestors.iter().map(|it| it.owner));
            for it in origin.ancestors.iter().filter(|ancestor| !ancestor.topic.is_empty()).cloned() {
                partition.named.insert(it.owner);
                let named = Origin {
                    cluster_id: it.cluster_id,
                    topic: it.topic,
                    written_ms: it.written_ms,
                    ..Origin::default()
                };
                self.writers.entry(it.owner).or_insert(Origin { partitions: origin.partitions, ..named });
            }
            if self.writers.get(&owner).is_none_or(|known| known.written_ms <= origin.written_ms) {
                self.writers.insert(owner, origin);
            }
        }
        self.partitions.push(partition);
    }

    /// Whether an operator has told a later writer that this one is gone.
    pub fn is_superseded(&self, owner: u64) -> bool {
        self.writers.iter().any(|(later, origin)| origin.has_adopted && self.descends(*later, owner))
    }

    fn descends(&self, owner: u64, ancestor: u64) -> bool {
        self.ancestors.get(&owner).is_some_and(|ancestors| ancestors.contains(&ancestor))
    }

    /// A writer and its ancestors, the nearest first.
    pub fn line(&self, owner: u64) -> Vec<u64> {
        let mut line = Vec::from_iter(self.writers.keys().copied().filter(|it| self.descends(owner, *it)));
        line.sort_by_key(|it| (self.ancestors.get(it).map_or(0, BTreeSet::len), self.writers[it].written_ms));
        line.into_iter().chain([owner]).rev().collect()
    }

    /// Takes each partition from the first of the owners `line` that has written to it. `None`: the first has no
    /// manifest left.
    #[boxed(?Send)]
    pub async fn restore(self, line: &[u64], checks_uploads: bool) -> Result<Option<Found>, TierError> {
        let (allows_missing, with_heads) = (self.allows_missing, &self.with_heads);
        let read = async |mut partition: Partition| {
            let mut lacking = line.iter().take_while(|owner| !partition.manifests.contains_key(owner));
            if lacking.any(|owner| partition.named.contains(owner) || !with_heads.contains(owner)) {
                partition.scan().await?;
            }
            let Some(owner) = line.iter().find(|owner| partition.manifests.contains_key(owner)) else {
                return Ok(None);
            };
            let folder = &partition.folder;
            let read = async |name| Ok((folder.origin_of(name).await?, folder.tier_of(name).await?));
            let Some((origin, mut tier)) = partition.newest(*owner, allows_missing, read).await? else {
                return Ok(None);
            };
            if checks_uploads {
                tier.flaws = folder.check_newest(&tier, allows_missing).await?.to_bounds();
            }
            Ok::<_, TierError>(Some((folder.partition, (*owner == line[0]).then_some(origin), tier)))
        };
        let mut each = stream::iter(self.partitions).map(&read).buffered(PARTITIONS_AT_ONCE);
        let (mut latest, mut tiers, mut partitions) = (None::<Origin>, BTreeMap::new(), 0);
        while let Some(found) = each.try_next().await? {
            let Some((index, origin, tier)) = found else { continue };
            partitions = origin.as_ref().map_or(0, |it| it.partitions).max(index.saturating_add(1)).max(partitions);
            latest = latest.into_iter().chain(origin).max_by_key(|origin| origin.written_ms);
            tiers.insert(index, tier);
        }
        Ok(latest.map(|origin| Found { origin: Origin { partitions, ..origin }, tiers }))
    }
}

impl Partition {
    fn add(&mut self, name: Name) {
        if name.kind == Kind::Manifest {
            let names = self.manifests.entry(name.attempt.owner).or_default();
            names.push(name);
            names.sort_by_key(|name| std::cmp::Reverse((name.attempt.number, name.end_offset, *name)));
            names.dedup();
            names.truncate(MANIFESTS_KEPT);
        }
    }

    async fn scan(&mut self) -> Result<(), TierError> {
        if std::mem::replace(&mut self.is_scanned, true) {
            return Ok(());
        }
        self.folder.clone().scan("", |name| self.add(name)).await
    }

    async fn origins(&self, allows_missing: bool) -> Result<Vec<(u64, Origin)>, TierError> {
        let mut origins = Vec::new();
        for owner in self.manifests.keys() {
            let origin = self.newest(*owner, allows_missing, async |name| self.folder.origin_of(name).await).await?;
            origins.extend(origin.map(|origin| (*owner, origin)));
        }
        Ok(origins)
    }

    /// Reads an owner's newest manifest, or with `allows_missing` the newest intact one.
    async fn newest<T>(
        &self,
        owner: u64,
        allows_missing: bool,
        read: impl AsyncFn(Name) -> Result<T, TierError>,
    ) -> Result<Option<T>, TierError> {
        let mut outcome = Ok(None);
        for name in self.manifests.get(&owner).into_iter().flatten() {
            match read(*name).await {
                Err(error) if allows_missing && error.flawed_offset().is_some() => outcome = outcome.and(Err(error)),
                read => return read.map(Some),
            }
        }
        outcome
    }
}

impl Folder {
    async fn origin_of(&self, manifest: Name) -> Result<Origin, TierError> {
        Ok(self.read_list(&manifest.to_string()).await?.origin.clone().unwrap_or_default())
    }

    async fn tier_of(&self, manifest: Name) -> Result<Tier, TierError> {
        let stored = self.summarize(manifest).await?;
        Ok(Tier {
            number: manifest.attempt.number,
            start_offset: stored.start_offset,
            local_start_offset: manifest.end_offset,
            end_offset: manifest.end_offset,
            stored: Some(stored),
            ..Tier::default()
        })
    }

    /// Checks that the newest uploads are whole. With `allows_missing`, returns the offsets of the others.
    async fn check_newest(&self, tier: &Tier, allows_missing: bool) -> Result<Offsets, TierError> {
        let (mut flaws, mut end_offset) = (Offsets::default(), tier.end_offset);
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
