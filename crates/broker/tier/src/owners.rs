//! Which of the clusters that write to a topic's folder descend from which. A cluster may adopt the objects of its
//! ancestors, and never those of a sibling or of its own copy.
//!
//! ```text
//! brokers/owners/TOPIC-ID/OWNER-PARENT      no data; each owner also has an object with itself as the parent
//! ```
//!
//! *Invariants*: an owner enters itself before it writes or removes any other object of the topic.

use std::collections::BTreeSet;

use metadata::image::Image;
use model::TopicId;
use remote_store::Store;

use crate::name::{owner, owner_of};
use crate::{Name, TierError};

/// A topic's owners, as one of them sees them.
pub struct Owners {
    folder: String,
    pub(crate) own: u64,
    /// Owners, each with one of its parents.
    pub(crate) entries: BTreeSet<(u64, u64)>,
    ancestors: BTreeSet<u64>,
}

impl Owners {
    /// Reads the owners of `folder`, and enters this cluster's `topic` if it is new.
    pub async fn enter(store: &Store, image: &Image, topic: TopicId, folder: TopicId) -> Result<Owners, TierError> {
        let tiers = image.tiers_of(topic).take_while(|_| image.may_have_inherited(topic));
        let parents = tiers.flat_map(|(_, tier)| {
            tier.forks.iter().map(|fork| fork.owner).chain(Name::of(tier).map(|name| name.attempt.owner))
        });
        // A restored topic may be purged before it has entered itself, and then has no tiers that name its parents.
        let originals = [topic].into_iter().chain(image.purged_tier(topic).map(|_| folder));
        let parents = parents.chain(originals.map(|original| owner_of(image.cluster_id(), 0, original))).collect();
        Owners::enter_as(store, folder, owner(image, topic), parents).await
    }

    pub(crate) async fn enter_as(
        store: &Store,
        folder: TopicId,
        own: u64,
        parents: BTreeSet<u64>,
    ) -> Result<Owners, TierError> {
        let folder = format!("brokers/owners/{}", folder.0);
        let parse = |name: &String| {
            let (owner, parent) = name.split_once('-')?;
            u64::from_str_radix(owner, 16).ok().zip(u64::from_str_radix(parent, 16).ok())
        };
        let entries = store.list(&folder).await?.iter().filter_map(parse).collect();
        let mut owners = Owners { folder, own, entries, ancestors: BTreeSet::new() };
        for parent in parents.into_iter().chain([own]) {
            if owners.entries.insert((own, parent)) {
                store.put(&owners.key((own, parent)), Vec::new()).await?;
            }
        }
        let mut open = vec![own];
        while let Some(owner) = open.pop() {
            let parents = owners.entries.range((owner, 0)..=(owner, u64::MAX)).map(|(_, parent)| *parent);
            open.extend(parents.filter(|parent| *parent != own && owners.ancestors.insert(*parent)));
        }
        Ok(owners)
    }

    /// An owner without an entry counts as one, because builds of metadata level 9 have made none.
    pub(crate) fn is_ancestor(&self, owner: u64) -> bool {
        self.ancestors.contains(&owner) || !self.entries.contains(&(owner, owner))
    }

    /// The known ancestors, and then this owner.
    pub(crate) fn line(&self) -> impl Iterator<Item = u64> {
        self.ancestors.iter().copied().chain([self.own])
    }

    /// Whether an object has this owner's name, but comes from a cluster that only takes itself for this one.
    pub(crate) fn is_of_twin(&self, image: &Image, name: &Name) -> bool {
        name.attempt.owner == self.own && !image.history().has(name.attempt.change_id)
    }

    pub(crate) fn key(&self, (owner, parent): (u64, u64)) -> String {
        format!("{}/{owner:x}-{parent:x}", self.folder)
    }
}
