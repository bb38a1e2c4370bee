//! Detects a clone of this cluster that uses the same store. Each cluster leaves *signs* of life there for the other.
//!
//! *Why*: a cluster that starts from snapshots of the devices takes itself for the original, and would remove objects
//! that the original needs. The original may not write to a quiet topic's folder for months. So each cluster regularly
//! leaves an empty object that is named after its newest change of the metadata, which the other has never made.
//!
//! The names of objects contain controllers' terms too, and a broker that finds a term from another history removes
//! nothing in that folder. With a deletion delay below two minutes, there are two signs in each delay. The metadata
//! remembers 64 terms, and an older sign counts as another cluster's. A broker removes nothing in its first 15 task
//! intervals, so that it sees the sign of an original that starts at the same time.

use metadata::image::Image;
use remote_store::Store;

use crate::TierError;

/// The signs of all clusters that have this one's id and lineage.
#[derive(Default)]
pub struct Signs {
    folder: String,
    /// For each sign of life in the store, the id of the metadata change that the sign is named after
    /// ([`metadata::image::History::last_change_id`]).
    pub(crate) change_ids: Vec<(u32, u64)>,
}

impl Signs {
    pub async fn read(store: &Store, image: &Image) -> Result<Signs, TierError> {
        let folder = format!("brokers/{}/signs-{:x}", image.cluster_id(), image.history().lineage());
        let parse = |name: &String| {
            let (term, index) = name.split_once('-')?;
            u32::from_str_radix(term, 16).ok().zip(u64::from_str_radix(index, 16).ok())
        };
        Ok(Signs { change_ids: store.list(&folder).await?.iter().filter_map(parse).collect(), folder })
    }

    /// Fails if another cluster has left a sign. The image must be at least as new as the signs.
    pub fn check(&self, image: &Image) -> Result<(), TierError> {
        let foreign = self.change_ids.iter().find(|change_id| !image.history().remembers(**change_id));
        foreign.map_or(Ok(()), |change_id| Err(TierError::Twin(self.key(*change_id))))
    }

    /// Whether the metadata will soon forget the raft term that one of the signs of life is named after. The sign must
    /// be replaced before then, or this cluster would mistake its own sign for a clone's.
    pub fn is_any_nearly_forgotten(&self, image: &Image) -> bool {
        self.change_ids.iter().any(|change_id| image.history().is_aging_out(*change_id))
    }

    pub(crate) fn key(&self, (term, index): (u32, u64)) -> String {
        format!("{}/{term:x}-{index:x}", self.folder)
    }
}
