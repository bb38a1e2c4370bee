//! Removes objects from the store; no other code does. As in [`storage::destroy`], each removal has a reason.
//!
//! *Invariants*: the committed metadata proves that nothing will refer to the object again, and a [`Remover`] has allowed
//! its removal.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::{GcHorizon, Image, Tier};
use remote_store::Store;
use storage::destroy::DeleteReason;

use crate::{Folder, Kind, Name, Offsets, Remover, Signs, TierError, heads, intact};

const REMOVALS_AT_ONCE: usize = 8;

/// Removes the objects of a partition that were unused at a GC horizon.
pub struct Sweep<'a> {
    pub folder: &'a Folder,
    pub remover: &'a Remover<'a>,
    /// A tier whose GC horizon is older than the deletion delay.
    pub ripe: &'a Tier,
    /// Returns the partition's tier as it is now, or `None` if the sweep must remove nothing more.
    pub current: &'a dyn Fn() -> Option<Tier>,
}

impl Remover<'_> {
    /// Removes a purged topic's objects outside the folders of its partitions: the heads, which point to its manifests,
    /// and the objects that register the clusters that have written it.
    pub async fn forget_owners(&self, store: &Store, topic: model::TopicId) -> Result<(), TierError> {
        self.check_no_clone_sign()?;
        let owners = self.owners();
        for owner in owners.ancestors_and_self().filter(|owner| self.may_remove_objects_of(*owner)) {
            store.delete_folder(&heads::folder_of(topic, owner)).await?;
        }
        for entry in owners.owner_parent_pairs.iter().filter(|(owner, _)| self.may_remove_objects_of(*owner)) {
            store.delete(&owners.pair_object_key(*entry)).await?;
        }
        Ok(())
    }
}

/// The GC horizon for the tier that follows `tier`. It also covers what failed attempts to change `tier` have written.
pub fn gc_horizon(tier: &Tier, at_ms: i64) -> GcHorizon {
    GcHorizon {
        at_ms,
        number: tier.number + 1,
        start_offset: listed_start(tier),
        manifest_number: manifest_number(tier),
    }
}

/// The first offset that the tier's manifest lists. It lags behind the tier's start until the next manifest is written.
fn listed_start(tier: &Tier) -> i64 {
    tier.stored.as_ref().map_or(tier.start_offset, |stored| stored.start_offset)
}

fn manifest_number(tier: &Tier) -> u64 {
    Name::of(tier).map_or(0, |name| name.attempt.number)
}

/// Whether an object that the tier does not refer to was already unused at its GC horizon.
fn was_unused(name: &Name, tier: &Tier) -> bool {
    let gc_horizon = tier.gc_horizon;
    let number = name.attempt.number;
    let may_have_been_used = match name.kind {
        Kind::Manifest => number == gc_horizon.manifest_number && number != manifest_number(tier),
        Kind::Volume | Kind::Page | Kind::Upload => {
            gc_horizon.start_offset < name.end_offset && name.end_offset <= listed_start(tier)
        }
    };
    number <= gc_horizon.number && !may_have_been_used
}

impl Sweep<'_> {
    /// Removes the old manifests, and what they have named below the partition's start. The cost follows their number,
    /// and not the length of the history. Only [`Sweep::among`] finds other objects, such as those of failed uploads.
    pub async fn outdated(&self) -> Result<(), TierError> {
        for owner in
            self.remover.owners().ancestors_and_self().filter(|owner| self.remover.may_remove_objects_of(*owner))
        {
            self.outdated_of(owner).await?;
        }
        Ok(())
    }

    async fn outdated_of(&self, owner: u64) -> Result<(), TierError> {
        let mut oldest = None;
        let mut from = None;
        loop {
            let (mut manifests, next) = self.folder.heads(owner, from).await?;
            self.remover.check_no_clone_objects(&self.folder.path, &manifests)?;
            manifests.retain(|name| was_unused(name, self.ripe) && Some(*name) != Name::of(self.ripe));
            // The oldest goes last, so that a sweep that has failed can be repeated.
            if let Some(last) = manifests.pop() {
                manifests.extend(oldest.replace(last));
            }
            self.among(manifests).await?;
            from = next;
            if from.is_none() {
                break;
            }
        }
        match oldest {
            Some(manifest) => self.below_start(manifest, 0).await,
            None => Ok(()),
        }
    }

    /// Removes objects whose records retention had deleted by the GC horizon. Walks down from the list object `name`
    /// through its entries that end above `offset`, and removes each upload and list on the way that is unused.
    async fn below_start(&self, name: Name, offset: i64) -> Result<(), TierError> {
        let start_offset = self.ripe.gc_horizon.start_offset;
        let mut names = Vec::new();
        if let Some(list) = intact(self.folder.read_list(&name.to_string()).await)? {
            let offset = offset.max(list.start_offset);
            let deleted = list.from(offset).iter().take_while(|entry| entry.start_offset.max(offset) < start_offset);
            for lower in deleted.filter_map(|entry| Name::parse(&entry.name)) {
                match lower.kind {
                    Kind::Upload => names.push(lower),
                    _ => Box::pin(self.below_start(lower, offset)).await?,
                }
            }
        }
        self.among(names).await?;
        self.among(vec![name]).await.map(drop)
    }

    /// Removes those of `names` that are unused, and returns their number.
    pub async fn among(&self, mut names: Vec<Name>) -> Result<usize, TierError> {
        self.remover.check_no_clone_objects(&self.folder.path, &names)?;
        names.retain(|name| was_unused(name, self.ripe));
        let names = self.folder.unreferenced(names, self.ripe).await?;
        // A leader that mends a tier may take an object back into it.
        let Some(current) = (self.current)() else { return Ok(0) };
        let names = self.folder.unreferenced(names, &current).await?;
        self.folder.remove(names, self.remover, DeleteReason::Unreferenced).await
    }
}

impl Folder {
    /// Those of `names` that a tier certainly does not need. Reads only the lists that could name them.
    pub(crate) async fn unreferenced(&self, names: Vec<Name>, tier: &Tier) -> Result<Vec<Name>, TierError> {
        let Some(manifest) = Name::of(tier) else { return Ok(names) };
        let mut open = vec![(manifest, 0)];
        let mut unknown = Offsets::from_bounds(&tier.flaws);
        let listable = names.iter().filter(|it| it.kind != Kind::Manifest && it.end_offset > listed_start(tier));
        let ends = BTreeSet::from_iter(listable.map(|name| name.end_offset));
        let mut names = BTreeSet::from_iter(names);
        while let Some((name, start_offset)) = open.pop() {
            names.remove(&name);
            if name.kind == Kind::Upload || ends.range(start_offset + 1..=name.end_offset).next().is_none() {
                continue;
            }
            match intact(self.read_list(&name.to_string()).await)? {
                Some(list) => {
                    let entries = list.from(listed_start(tier)).iter();
                    unknown.extend(entries.clone().filter(|entry| entry.is_placeholder()).map(|entry| entry.offsets()));
                    open.extend(entries.filter_map(|entry| Some((Name::parse(&entry.name)?, entry.start_offset))));
                }
                None => unknown.insert(start_offset.max(listed_start(tier))..name.end_offset),
            }
        }
        // Any object may help to mend a flaw.
        Ok(names.into_iter().filter(|name| !unknown.contains(name.end_offset - 1)).collect())
    }

    /// Empties the folder of a purged topic, for as long as `is_purged` holds. Returns whether it has held to the end.
    pub async fn purge(&self, remover: &Remover<'_>, is_purged: &impl AsyncFn() -> bool) -> Result<bool, TierError> {
        // The manifests go first, so that no restore finds the partition half removed.
        for by_heads in [true, false] {
            let mut more = Some(None);
            while let Some(from) = more {
                let (names, next) =
                    if by_heads { self.heads(remover.owners().own_id, from).await? } else { self.names(from).await? };
                if !is_purged().await {
                    return Ok(false);
                }
                remover.check_no_clone_objects(&self.path, &names)?;
                self.remove(names, remover, DeleteReason::TopicDeleted).await?;
                more = next.map(Some);
            }
        }
        Ok(true)
    }

    /// Removes those of the `unused` objects that `remover` allows, and returns their number.
    async fn remove(&self, unused: Vec<Name>, remover: &Remover<'_>, reason: DeleteReason) -> Result<usize, TierError> {
        let mut names = remover.filter_removable(unused)?;
        let remove = async |name: &Name| {
            let key = format!("{}/{name}", self.path);
            tracing::debug!("destroying records in {key}: {reason}");
            if name.kind == Kind::Manifest {
                self.store.delete(&self.head_key(*name)).await?;
            }
            if name.kind == Kind::Upload { self.store.delete_folder(&key).await } else { self.store.delete(&key).await }
        };
        names.sort_unstable();
        for of_one_kind in names.chunk_by(|one, next| one.kind == next.kind) {
            stream::iter(of_one_kind).map(Ok).try_for_each_concurrent(REMOVALS_AT_ONCE, &remove).await?;
        }
        Ok(names.len())
    }
}

impl Signs {
    /// Replaces this cluster's earlier signs with that of `image`. Signs hold no records.
    pub async fn renew(&self, store: &Store, image: &Image) -> Result<(), TierError> {
        let newest = image.history().last_change_id();
        store.put(&self.key(newest), Vec::new()).await?;
        for earlier in
            self.change_ids.iter().filter(|change_id| **change_id != newest && image.history().remembers(**change_id))
        {
            store.delete(&self.key(*earlier)).await?;
        }
        Ok(())
    }
}
