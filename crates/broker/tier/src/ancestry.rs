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

/// The *owners* of a topic's folder in the remote store, which are the clusters that write to the folder, and how they
/// descend from each other through restores.
pub struct FolderOwners {
    folder: String,
    /// The id under which this cluster writes the topic's objects.
    pub(crate) own_id: u64,
    /// The id of each registered owner, paired with the id of each owner that it directly descends from. Each pair is
    /// the name of an empty object in `folder`.
    pub(crate) owner_parent_pairs: BTreeSet<(u64, u64)>,
    /// The ids of the owners that this cluster descends from, directly or indirectly.
    ancestors: BTreeSet<u64>,
}

/// How the cluster that has written an object is related to this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriterKinship {
    Own,
    Ancestor,
    /// The writer descends from this cluster or from one of its ancestors, like a cluster in which a restore is
    /// rehearsed.
    Other,
}

impl FolderOwners {
    /// Reads from the store which clusters write to the topic's `folder`, and registers this cluster's `topic` there as
    /// one of those owners unless it is registered already.
    pub async fn read_and_register(
        store: &Store,
        image: &Image,
        topic: TopicId,
        folder: TopicId,
    ) -> Result<FolderOwners, TierError> {
        let tiers = image.tiers_of(topic).take_while(|_| image.may_have_inherited(topic));
        let parents = tiers.flat_map(|(_, tier)| {
            tier.forks.iter().map(|fork| fork.owner).chain(Name::of(tier).map(|name| name.attempt.owner))
        });
        // A restored topic may be purged before it has entered itself, and then has no tiers that name its parents.
        let originals = [topic].into_iter().chain(image.purged_tier(topic).map(|_| folder));
        let parents = parents.chain(originals.map(|original| owner_of(image.cluster_id(), 0, original))).collect();
        FolderOwners::register_as(store, folder, owner(image, topic), parents).await
    }

    pub(crate) async fn register_as(
        store: &Store,
        folder: TopicId,
        own_id: u64,
        parents: BTreeSet<u64>,
    ) -> Result<FolderOwners, TierError> {
        let folder = format!("brokers/owners/{}", folder.0);
        let parse = |name: &String| {
            let (owner, parent) = name.split_once('-')?;
            u64::from_str_radix(owner, 16).ok().zip(u64::from_str_radix(parent, 16).ok())
        };
        let mut owner_parent_pairs = BTreeSet::from_iter(store.list(&folder).await?.iter().filter_map(parse));
        for parent in parents.into_iter().chain([own_id]) {
            if owner_parent_pairs.insert((own_id, parent)) {
                store.put(&entry_key(&folder, (own_id, parent)), Vec::new()).await?;
            }
        }
        Ok(FolderOwners::new(folder, own_id, owner_parent_pairs))
    }

    pub(crate) fn new(folder: String, own_id: u64, owner_parent_pairs: BTreeSet<(u64, u64)>) -> FolderOwners {
        let mut ancestors = BTreeSet::new();
        let mut unvisited = vec![own_id];
        while let Some(owner) = unvisited.pop() {
            let parents = owner_parent_pairs.range((owner, 0)..=(owner, u64::MAX)).map(|(_, parent)| *parent);
            unvisited.extend(parents.filter(|parent| *parent != own_id && ancestors.insert(*parent)));
        }
        FolderOwners { folder, own_id, owner_parent_pairs, ancestors }
    }

    /// Tells how the cluster with the id `owner` is related to this cluster. An owner that is not registered in the
    /// store counts as an ancestor, because builds of metadata level 9 did not register themselves.
    pub(crate) fn kinship(&self, owner: u64) -> WriterKinship {
        if owner == self.own_id {
            WriterKinship::Own
        } else if self.ancestors.contains(&owner) || !self.owner_parent_pairs.contains(&(owner, owner)) {
            WriterKinship::Ancestor
        } else {
            WriterKinship::Other
        }
    }

    /// The owner ids of this cluster's known ancestors, followed by this cluster's own id.
    pub(crate) fn ancestors_and_self(&self) -> impl Iterator<Item = u64> {
        self.ancestors.iter().copied().chain([self.own_id])
    }

    /// Whether a clone of this cluster, started from snapshots of its disks, has written the object. The object's name
    /// then has this cluster's owner id, but names a change of the metadata that this cluster has never made.
    pub(crate) fn is_written_by_clone(&self, image: &Image, name: &Name) -> bool {
        name.attempt.owner == self.own_id && !image.history().has(name.attempt.change_id)
    }

    /// The key of the empty object that records this pair of an owner and its parent.
    pub(crate) fn pair_object_key(&self, entry: (u64, u64)) -> String {
        entry_key(&self.folder, entry)
    }
}

fn entry_key(folder: &str, (owner, parent): (u64, u64)) -> String {
    format!("{folder}/{owner:x}-{parent:x}")
}

impl Origin {
    /// Builds the [`Origin`] of the partition's next manifest: which cluster and topic write it, and which earlier
    /// writers they descend from. `draft` is that manifest, with its new entries but still with the previous origin.
    /// The caller sets `written_ms` and `has_adopted`. Returns `None` if the topic no longer exists.
    pub fn of_next_manifest(image: &Image, id: PartitionId, tier: &Tier, draft: &List) -> Option<Origin> {
        let topic = image.topic(id.topic_id)?;
        let own_id = owner(image, id.topic_id);
        let may_have_inherited = image.may_have_inherited(id.topic_id);
        let tiers = image.tiers_of(id.topic_id).take_while(|_| may_have_inherited);
        let writers = tiers.filter_map(|(id, tier)| Some((id.partition, Name::of(tier)?.attempt.owner)));
        let inherited_partitions =
            BTreeMap::from_iter(writers.filter(|(partition, owner)| *owner != own_id && *partition != id.partition));

        // Ancestors are collected from several sources, beginning with the source that has the fewest details. If two
        // sources name the same ancestor, the later source wins.
        let of_other_partitions = inherited_partitions.values().map(|owner| (*owner, 0));
        // Builds of metadata level 9 did not record ancestors in manifests. So ancestors are also taken from the names
        // of the listed uploads, each of which has the id of its writer.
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
        let all = nameless.chain(previous.ancestors).chain(previous_writer).filter(|ancestor| ancestor.owner != own_id);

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

    /// For each ancestor, the offset at which the records inherited from it end, as the metadata keeps it in
    /// [`Tier::forks`]. If there are too many ancestors, those with the highest offsets are returned.
    pub fn forks(&self) -> Vec<Fork> {
        let forks = self.ancestors.iter().map(|it| Fork { owner: it.owner, end_offset: it.end_offset });
        let mut forks = Vec::from_iter(forks.filter(|fork| fork.end_offset > 0));
        forks.sort_by_key(|fork| -fork.end_offset);
        forks.truncate(metadata::limits::FORKS_MAX);
        forks
    }
}
