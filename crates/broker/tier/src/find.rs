//! Finds topics and their tiers in the store, for a cluster whose metadata does not have them.
//!
//! *Invariants*: a restore takes the records of one *writer*, and of the writers from which that one has inherited.
//! *Why* it lists every name: a replicated bucket may get the newest heads last, and a store does not sort by offset.
//! *Why* a writer's newest manifest will do, even if it was never committed: a leader uploads only committed records.

mod partition;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::Tier;
use model::{TopicId, boxed};
use remote_store::Store;

use crate::name::owner_of;
use crate::{Folder, ListCache, Origin, TierError, heads, intact};
use partition::Partition;

const PARTITIONS_AT_ONCE: usize = 16;
/// The size of the cache for the lists of the partitions that are read at once.
const CACHE_BYTES: usize = 1 << 20;

/// What several clusters have left in a topic's folder.
pub struct Survey {
    /// By owner, from the manifest that it has written last.
    pub writers: BTreeMap<u64, Origin>,
    /// For each writer, the writers that it has inherited from.
    ancestors: BTreeMap<u64, BTreeSet<u64>>,
    partitions: Vec<Partition>,
    with_heads: Vec<u64>,
    /// Why some manifest cannot be read. A writer without any other has an empty origin.
    pub flaw: Option<TierError>,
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
    /// Reads all partitions, but finds their manifests through their heads (empty objects that are named after
    /// manifests), and lists only a partition without any. That is enough to validate a request.
    Heads,
    /// Lists all objects in the folders of all partitions.
    Objects,
}

pub async fn folders(store: &Store) -> Result<Vec<TopicId>, TierError> {
    Ok(store.list("").await?.iter().filter_map(|name| name.parse().ok()).map(TopicId).collect())
}

impl Survey {
    #[boxed(?Send)]
    pub async fn take(store: &Store, topic: TopicId, scope: Scope) -> Result<Survey, TierError> {
        let (owners, lists) = (&heads::owners(store, topic).await?, ListCache::new(CACHE_BYTES));
        let mut names = store.list(&topic.0.to_string()).await?;
        // A head proves that a partition has records, also if its whole folder is missing.
        for owner in owners.iter().filter(|_| scope == Scope::Objects) {
            names.extend(store.list(&heads::folder_of(topic, *owner)).await?);
        }
        let indexes = BTreeSet::from_iter(names.iter().filter_map(|name| name.parse().ok()).filter(|it| *it >= 0));
        let read = async |index| {
            let mut partition =
                Partition::by_heads(Folder::new(store.clone(), lists.clone(), topic, index), owners).await?;
            if partition.manifests.is_empty() || scope == Scope::Objects {
                partition.scan().await?;
            }
            let mut origins = Vec::new();
            for owner in partition.manifests.keys() {
                origins.push((*owner, partition.origin(*owner).await));
            }
            Ok::<_, TierError>((partition, origins))
        };
        let mut each =
            stream::iter(indexes).map(&read).buffered(if scope == Scope::Writers { 1 } else { PARTITIONS_AT_ONCE });
        let (writers, ancestors, partitions) = Default::default();
        let mut survey = Survey { writers, ancestors, partitions, with_heads: owners.clone(), flaw: None };
        while let Some((partition, origins)) = each.try_next().await? {
            survey.add(partition, origins)?;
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

    fn add(
        &mut self,
        mut partition: Partition,
        origins: Vec<(u64, Result<Origin, TierError>)>,
    ) -> Result<(), TierError> {
        for (owner, origin) in origins {
            let origin = intact(origin.inspect_err(|error| self.flaw = Some(error.clone())))?.unwrap_or_default();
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
        Ok(())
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
    pub async fn restore(
        self,
        line: &[u64],
        allows_missing: bool,
        checks_uploads: bool,
    ) -> Result<Option<Found>, TierError> {
        let (with_heads, writer) = (&self.with_heads, &self.writers[&line[0]]);
        let mut partitions = 0;
        let read = async |mut partition: Partition| {
            // An ancestor may have begun to write to a partition after the fork.
            let is_inherited =
                !writer.tells_descent || writer.inherited_partitions.contains(&partition.folder.partition);
            let line = if is_inherited { line } else { &line[..1] };
            let mut lacking = line.iter().take_while(|owner| !partition.manifests.contains_key(owner));
            if lacking.any(|owner| partition.named.contains(owner) || !with_heads.contains(owner)) {
                partition.scan().await?;
            }
            let is_listed = line.iter().any(|owner| partition.manifests.contains_key(owner));
            for owner in line.iter().filter(|_| allows_missing || !is_listed) {
                partition.infer_manifest(*owner).await?;
            }
            let Some(&owner) = line.iter().find(|owner| partition.manifests.contains_key(owner)) else {
                return Ok(None);
            };
            let mut tier = partition.tier(owner, allows_missing).await?;
            let origin = intact(partition.origin(owner).await)?.unwrap_or_default();
            if let Some(tier) = &mut tier {
                tier.forks = origin.forks();
                if checks_uploads {
                    tier.flaws = partition.folder.check_newest(tier, allows_missing).await?.to_bounds();
                }
            }
            Ok::<_, TierError>(Some((partition.folder.partition, (owner == line[0]).then_some(origin), tier)))
        };
        let mut each = stream::iter(self.partitions).map(&read).buffered(PARTITIONS_AT_ONCE);
        let (mut latest, mut tiers) = (None::<Origin>, BTreeMap::new());
        while let Some(found) = each.try_next().await? {
            let Some((index, origin, tier)) = found else { continue };
            partitions = origin.as_ref().map_or(0, |it| it.partitions).max(index.saturating_add(1)).max(partitions);
            latest = latest.into_iter().chain(origin).max_by_key(|origin| origin.written_ms);
            tiers.extend(tier.map(|tier| (index, tier)));
        }
        Ok(latest.map(|origin| Found { origin: Origin { partitions, ..origin }, tiers }))
    }
}
