//! The order in which clusters have begun to write to a topic's folder. It decides whose objects a cluster may adopt:
//! those of its predecessors, and never those of a copy that was made of it.
//!
//! ```text
//! brokers/owners/TOPIC-ID/RANK-OWNER      no data
//! ```
//!
//! *Invariants*: an owner enters itself before it writes or removes any other object of the topic.

use std::collections::BTreeSet;

use metadata::image::Image;
use model::TopicId;
use remote_store::Store;

use crate::{Name, TierError};

/// A topic's owners, as one of them sees them.
pub struct Owners {
    folder: String,
    pub(crate) own: u64,
    /// Ranks and owners. Leaders that enter their cluster at the same time may give it several ranks.
    pub(crate) ranked: BTreeSet<(u32, u64)>,
}

impl Owners {
    /// Reads the owners of the folder `topic`, and adds `own` if it is new.
    pub async fn enter(store: &Store, topic: TopicId, own: u64) -> Result<Owners, TierError> {
        let folder = format!("brokers/owners/{}", topic.0);
        let parse = |name: &String| {
            let (rank, owner) = name.split_once('-')?;
            rank.parse().ok().zip(u64::from_str_radix(owner, 16).ok())
        };
        let mut owners = Owners { ranked: store.list(&folder).await?.iter().filter_map(parse).collect(), folder, own };
        if owners.rank(own).is_none() {
            let entry = (owners.ranked.last().map_or(1, |(rank, _)| rank.saturating_add(1)), own);
            store.put(&owners.key(entry), Vec::new()).await?;
            owners.ranked.insert(entry);
        }
        Ok(owners)
    }

    /// An owner without a rank counts as earlier: builds of metadata level 9 have entered none.
    pub(crate) fn is_earlier(&self, owner: u64) -> bool {
        self.rank(owner) < self.rank(self.own)
    }

    /// Whether an object has this owner's name, but comes from a cluster that only takes itself for this one.
    pub(crate) fn is_of_twin(&self, image: &Image, name: &Name) -> bool {
        name.attempt.owner == self.own && !image.history().has(name.attempt.change_id)
    }

    pub(crate) fn key(&self, (rank, owner): (u32, u64)) -> String {
        format!("{}/{rank}-{owner:x}", self.folder)
    }

    fn rank(&self, owner: u64) -> Option<u32> {
        self.ranked.iter().find(|(_, it)| *it == owner).map(|(rank, _)| *rank)
    }
}
