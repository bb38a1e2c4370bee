//! Tells the cluster's store from any other, such as a mistyped path or an outdated copy.
//!
//! *Invariants*: only an answer of the store counts. An error is passed on, and proves nothing.

use metadata::image::Image;
use remote_store::Store;

use crate::{Folder, ListCache, TierError};

/// How many partitions are looked up in a store that is new to the cluster.
const SAMPLES: usize = 16;

fn mark_key(image: &Image, id: u64) -> String {
    format!("brokers/{}/store-{id:x}", image.cluster_id())
}

/// The object with which an operator says that a store is the cluster's, whatever it lacks. It works once.
pub fn consent_key(image: &Image) -> String {
    format!("brokers/{}/accept-{:x}", image.cluster_id(), image.store().map_or(0, |known| known.id))
}

pub async fn mark(store: &Store, image: &Image, id: u64) -> Result<(), TierError> {
    Ok(store.put(&mark_key(image, id), Vec::new()).await?)
}

/// Whether this is the store that the metadata knows, or a copy of it.
pub async fn is_marked(store: &Store, image: &Image) -> Result<bool, TierError> {
    let Some(known) = image.store() else { return Ok(false) };
    exists(store, &mark_key(image, known.id)).await
}

/// Whether the store may become the cluster's. It must have the newest uploads, or any of them if the cluster knows no
/// other store.
pub async fn is_fit(store: &Store, image: &Image) -> Result<bool, TierError> {
    let mut newest = std::collections::BTreeSet::new();
    for (id, tier) in image.tiers() {
        newest.extend(tier.stored.as_ref().map(|stored| (stored.newest_ms, id, tier.end_offset)));
        if newest.len() > SAMPLES {
            newest.pop_first();
        }
    }
    let mut lacks_any = false;
    for (_, id, end_offset) in newest {
        let topic = image.topic(id.topic_id).map_or(id.topic_id, |topic| topic.tier_folder());
        let folder = Folder::new(store.clone(), ListCache::default(), topic, id.partition);
        let is_lacking = folder.names_ending_at(end_offset).await?.is_empty();
        if !is_lacking && image.store().is_none() {
            return Ok(true);
        }
        lacks_any |= is_lacking;
    }
    Ok(!lacks_any || exists(store, &consent_key(image)).await?)
}

async fn exists(store: &Store, key: &str) -> Result<bool, TierError> {
    match store.get(key, 1 << 10).await {
        Err(error) if error.is_not_found() => Ok(false),
        read => Ok(read.map(|_| true)?),
    }
}
