//! Finds topics and their tiers in the store, for a cluster whose metadata does not have them.
//!
//! *Why* the newest manifest will do, even if it was never committed: a leader uploads only committed records.
//! *Why* by time: each recovered or restored cluster continues the numbers by itself.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::{GcHorizon, Tier};
use model::{TopicId, boxed};
use remote_store::Store;

use crate::{Folder, Kind, ListCache, Name, Origin, TierError};

const PARTITIONS_AT_ONCE: usize = 16;
/// The size of the cache for the lists of the partitions that are read at once.
const CACHE_BYTES: usize = 1 << 20;

/// A topic in the store.
pub struct Found {
    /// From the manifest that was written last.
    pub origin: Origin,
    /// The partitions that have records, by rising index.
    pub tiers: Vec<(i32, Tier)>,
    /// The ids of all clusters that have written to the topic's folder.
    pub clusters: BTreeSet<String>,
}

pub async fn folders(store: &Store) -> Result<Vec<TopicId>, TierError> {
    Ok(store.list("").await?.iter().filter_map(|name| name.parse().ok()).map(TopicId).collect())
}

/// What the first partition with a manifest says of the topic.
pub async fn origin(store: &Store, topic: TopicId) -> Result<Option<Origin>, TierError> {
    for (_, folder) in partitions(store, topic).await? {
        if let Some((origin, _)) = folder.branches().await?.pop() {
            return Ok(Some(origin));
        }
    }
    Ok(None)
}

/// Finds a topic's tiers. Returns `None` if no partition has a manifest. Where several clusters have written, the
/// manifests of `cluster` are preferred.
#[boxed(?Send)]
pub async fn topic(store: &Store, topic: TopicId, cluster: Option<&str>) -> Result<Option<Found>, TierError> {
    let newest = async |(index, folder): (i32, Folder)| {
        let branches = folder.branches().await?;
        let writers = Vec::from_iter(branches.iter().map(|(origin, _)| origin.cluster_id.clone()));
        let chosen = branches.into_iter().max_by_key(|(origin, _)| Some(&*origin.cluster_id) == cluster);
        let Some((origin, name)) = chosen else { return Ok(None) };
        Ok::<_, TierError>(Some((index, origin, folder.tier_of(name).await?, writers)))
    };
    let mut each = stream::iter(partitions(store, topic).await?).map(&newest).buffered(PARTITIONS_AT_ONCE);
    let (mut latest, mut tiers, mut partitions, mut clusters) = (None::<Origin>, Vec::new(), 0, BTreeSet::new());
    while let Some(found) = each.try_next().await? {
        let Some((index, origin, tier, writers)) = found else { continue };
        clusters.extend(writers);
        partitions = origin.partitions.max(index.saturating_add(1)).max(partitions);
        latest = latest.into_iter().chain([origin]).max_by_key(|origin| origin.written_ms);
        tiers.push((index, tier));
    }
    Ok(latest.map(|origin| Found { origin: Origin { partitions, ..origin }, tiers, clusters }))
}

async fn partitions(store: &Store, topic: TopicId) -> Result<Vec<(i32, Folder)>, TierError> {
    let (names, lists) = (store.list(&topic.0.to_string()).await?, ListCache::new(CACHE_BYTES));
    let mut indexes = Vec::from_iter(names.iter().filter_map(|name| name.parse().ok()).filter(|index| *index >= 0));
    indexes.sort_unstable();
    indexes.dedup();
    Ok(indexes.into_iter().map(|index| (index, Folder::new(store.clone(), lists.clone(), topic, index))).collect())
}

impl Folder {
    /// The names of the folder's manifests, by rising number.
    pub async fn manifests(&self) -> Result<Vec<Name>, TierError> {
        Ok(self.names().await?.into_iter().filter(|name| name.kind == Kind::Manifest).collect())
    }

    /// The last manifest of each owner, in the order in which they were written.
    async fn branches(&self) -> Result<Vec<(Origin, Name)>, TierError> {
        let (mut names, mut branches) = (self.manifests().await?, Vec::new());
        names.sort_by_key(|name| (name.writer.number, name.end_offset));
        for name in BTreeMap::from_iter(names.into_iter().map(|name| (name.writer.owner, name))).into_values() {
            branches.push((self.read_list(&name.to_string()).await?.origin.clone().unwrap_or_default(), name));
        }
        branches.sort_by_key(|(origin, name)| (origin.written_ms, *name));
        Ok(branches)
    }

    async fn tier_of(&self, manifest: Name) -> Result<Tier, TierError> {
        let stored = self.summarize(manifest).await?;
        Ok(Tier {
            number: manifest.writer.number,
            start_offset: stored.start_offset,
            local_start_offset: manifest.end_offset,
            end_offset: manifest.end_offset,
            stored: Some(stored),
            gc_horizon: GcHorizon::default(),
        })
    }
}
