//! Which of the clusters that write to a topic's folder descend from which. Each such cluster is an *owner*
//! ([`crate::owner`]). An owner may adopt the objects of its ancestors, and never those of a sibling or of its own copy.
//!
//! Ancestry is stored in three places, because their readers can reach different things. All three are made here:
//! ```text
//! a manifest's Origin   each ancestor, and where its records end    for a restore, which has only the store
//! Tier::forks           those ends, copied into the metadata        for mending, when the manifest is lost
//! Owners                each owner's parents, in empty objects      for removals, which must know the other owners too
//!
//! brokers/owners/TOPIC-ID/OWNER-PARENT      each owner also has an object with itself as the parent
//! ```
//!
//! *Invariants*: an owner enters itself before it writes or removes any other object of the topic.

use std::collections::{BTreeMap, BTreeSet};

use metadata::image::{Fork, Image, Tier};
use model::{PartitionId, TopicId};
use remote_store::Store;

use crate::name::{owner, owner_of};
use crate::{Ancestor, List, Name, Origin, TierError};

/// A topic's owners, as one of them sees them.
pub struct Owners {
    folder: String,
    /// The owner that stands for this cluster's topic.
    pub(crate) own: u64,
    /// The objects in `folder`: pairs of an owner and one of its parents.
    pub(crate) entries: BTreeSet<(u64, u64)>,
    /// The parents of `own`, their parents, and so on.
    ancestors: BTreeSet<u64>,
}

/// How the writer of an object is related to this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kinship {
    Own,
    Ancestor,
    /// A descendant or a sibling, such as the rehearsal of a restore.
    Other,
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
        let mut entries = BTreeSet::from_iter(store.list(&folder).await?.iter().filter_map(parse));
        for parent in parents.into_iter().chain([own]) {
            if entries.insert((own, parent)) {
                store.put(&entry_key(&folder, (own, parent)), Vec::new()).await?;
            }
        }
        Ok(Owners::new(folder, own, entries))
    }

    pub(crate) fn new(folder: String, own: u64, entries: BTreeSet<(u64, u64)>) -> Owners {
        let mut ancestors = BTreeSet::new();
        let mut unvisited = vec![own];
        while let Some(owner) = unvisited.pop() {
            let parents = entries.range((owner, 0)..=(owner, u64::MAX)).map(|(_, parent)| *parent);
            unvisited.extend(parents.filter(|parent| *parent != own && ancestors.insert(*parent)));
        }
        Owners { folder, own, entries, ancestors }
    }

    /// An owner that has never entered itself counts as an ancestor, because builds of metadata level 9 made no entries.
    pub(crate) fn kinship(&self, owner: u64) -> Kinship {
        if owner == self.own {
            Kinship::Own
        } else if self.ancestors.contains(&owner) || !self.entries.contains(&(owner, owner)) {
            Kinship::Ancestor
        } else {
            Kinship::Other
        }
    }

    /// The known ancestors, and then this owner.
    pub(crate) fn line(&self) -> impl Iterator<Item = u64> {
        self.ancestors.iter().copied().chain([self.own])
    }

    /// Whether a clone of this cluster has written the object: its name has this owner, but a change of the metadata that
    /// this cluster has never made.
    pub(crate) fn is_of_twin(&self, image: &Image, name: &Name) -> bool {
        name.attempt.owner == self.own && !image.history().has(name.attempt.change_id)
    }

    /// The key of the object for one of the `entries`.
    pub(crate) fn key(&self, entry: (u64, u64)) -> String {
        entry_key(&self.folder, entry)
    }
}

fn entry_key(folder: &str, (owner, parent): (u64, u64)) -> String {
    format!("{folder}/{owner:x}-{parent:x}")
}

impl Origin {
    /// The origin for the manifest that will replace that of `tier`. `draft` has the new entries, and still the old origin.
    /// The caller sets `written_ms` and `has_adopted`. Returns `None` if the topic no longer exists.
    pub fn of_next_manifest(image: &Image, id: PartitionId, tier: &Tier, draft: &List) -> Option<Origin> {
        let topic = image.topic(id.topic_id)?;
        let own = owner(image, id.topic_id);
        let may_have_inherited = image.may_have_inherited(id.topic_id);
        let tiers = image.tiers_of(id.topic_id).take_while(|_| may_have_inherited);
        let writers = tiers.filter_map(|(id, tier)| Some((id.partition, Name::of(tier)?.attempt.owner)));
        let inherited_partitions =
            BTreeMap::from_iter(writers.filter(|(partition, owner)| *owner != own && *partition != id.partition));

        // The sources of ancestors follow, from the one that says least about them. A later one replaces an earlier one.
        let of_other_partitions = inherited_partitions.values().map(|owner| (*owner, 0));
        // A build of metadata level 9 has left no other trace of its ancestors than the names of their uploads.
        let entries = draft.entries.iter().take_while(|_| may_have_inherited);
        let of_entries = entries.filter_map(|entry| Some((Name::parse(&entry.name)?.attempt.owner, entry.end_offset)));
        let of_forks = tier.forks.iter().map(|fork| (fork.owner, fork.end_offset));
        let nameless = of_other_partitions.chain(of_entries).chain(of_forks);
        let nameless = nameless.map(|(owner, end_offset)| Ancestor { owner, end_offset, ..Ancestor::default() });
        let previous = draft.origin.clone().unwrap_or_default();
        let previous_writer = Name::of(tier).map(|name| Ancestor {
            owner: name.attempt.owner,
            cluster_id: previous.cluster_id,
            topic: previous.topic,
            written_ms: previous.written_ms,
            end_offset: name.end_offset,
        });
        let all = nameless.chain(previous.ancestors).chain(previous_writer).filter(|ancestor| ancestor.owner != own);

        Some(Origin {
            cluster_id: image.cluster_id().to_owned(),
            topic: topic.name.to_string(),
            partitions: topic.partition_count(),
            configs: (*topic.configs).clone(),
            ancestors: BTreeMap::from_iter(all.map(|ancestor| (ancestor.owner, ancestor))).into_values().collect(),
            tells_descent: true,
            inherited_partitions: inherited_partitions.into_keys().collect(),
            ..Origin::default()
        })
    }

    /// The value for [`Tier::forks`]: the ancestors with the highest end offsets.
    pub fn forks(&self) -> Vec<Fork> {
        let forks = self.ancestors.iter().map(|it| Fork { owner: it.owner, end_offset: it.end_offset });
        let mut forks = Vec::from_iter(forks.filter(|fork| fork.end_offset > 0));
        forks.sort_by_key(|fork| -fork.end_offset);
        forks.truncate(metadata::limits::FORKS_MAX);
        forks
    }
}
