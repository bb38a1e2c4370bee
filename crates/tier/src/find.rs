//! Finds topics and their tiers in the store, for a cluster whose metadata does not have them.
//!
//! *Why* the newest manifest will do, even if it was never committed: a leader uploads only committed records.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::{Mark, Tier};
use model::TopicId;
use store::Store;

use crate::{Folder, Kind, ListCache, Name, Origin, TierError};

const PARTITIONS_AT_ONCE: usize = 16;
/// For the lists of the partitions that are read at once.
const CACHE_BYTES: usize = 1 << 20;

/// A topic in the store.
pub struct Found {
    /// From the manifest that was written last.
    pub origin: Origin,
    /// The partitions that have records, by rising index.
    pub tiers: Vec<(i32, Tier)>,
}

/// The folders of all topics.
pub async fn folders(store: &Store) -> Result<Vec<TopicId>, TierError> {
    Ok(store.list("").await?.iter().filter_map(|name| name.parse().ok()).map(TopicId).collect())
}

/// What the first partition with a manifest says of the topic.
pub async fn origin(store: &Store, topic: TopicId) -> Result<Option<Origin>, TierError> {
    for (_, folder) in partitions(store, topic).await? {
        if let Some((origin, _)) = folder.newest().await? {
            return Ok(Some(origin));
        }
    }
    Ok(None)
}

/// Returns `None` if no partition has a manifest.
pub async fn topic(store: &Store, topic: TopicId) -> Result<Option<Found>, TierError> {
    let newest = async |(index, folder): (i32, Folder)| Ok::<_, TierError>((index, folder.newest().await?));
    let mut each = stream::iter(partitions(store, topic).await?).map(&newest).buffered(PARTITIONS_AT_ONCE);
    let (mut latest, mut tiers, mut partitions) = (None::<Origin>, Vec::new(), 0);
    while let Some((index, found)) = each.try_next().await? {
        let Some((origin, tier)) = found else { continue };
        partitions = origin.partitions.max(index.saturating_add(1)).max(partitions);
        latest = latest.into_iter().chain([origin]).max_by_key(|origin| origin.written_ms);
        tiers.push((index, tier));
    }
    Ok(latest.map(|origin| Found { origin: Origin { partitions, ..origin }, tiers }))
}

async fn partitions(store: &Store, topic: TopicId) -> Result<Vec<(i32, Folder)>, TierError> {
    let (names, lists) = (store.list(&topic.0.to_string()).await?, ListCache::new(CACHE_BYTES));
    let mut indexes = Vec::from_iter(names.iter().filter_map(|name| name.parse().ok()).filter(|index| *index >= 0));
    indexes.sort_unstable();
    indexes.dedup();
    Ok(indexes.into_iter().map(|index| (index, Folder::new(store.clone(), lists.clone(), topic, index))).collect())
}

impl Folder {
    /// By rising number.
    pub async fn manifests(&self) -> Result<Vec<Name>, TierError> {
        Ok(self.names().await?.into_iter().filter(|name| name.kind == Kind::Manifest).collect())
    }

    async fn newest(&self) -> Result<Option<(Origin, Tier)>, TierError> {
        let newest = self.manifests().await?.into_iter().max_by_key(|name| (name.writer.number, name.end_offset));
        let Some(name @ Name { writer, end_offset, .. }) = newest else { return Ok(None) };
        let stored = self.summarize(name).await?;
        let origin = self.read_list(&stored.manifest).await?.origin.clone().unwrap_or_default();
        let tier = Tier {
            number: writer.number,
            start_offset: stored.start_offset,
            local_start_offset: end_offset,
            end_offset,
            stored: Some(stored),
            mark: Mark::default(),
        };
        Ok(Some((origin, tier)))
    }
}
