//! Removes objects from the store; no other code does. As in [`storage::destroy`], each removal has a reason.
//!
//! *Invariants*: the committed metadata proves that nothing will refer to the object again. A cluster removes only
//! what it has written itself, unless an operator says otherwise.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use metadata::image::{GcHorizon, Image, Tier};
use model::TopicId;
use remote_store::Store;
use storage::destroy::DeleteReason;

use crate::folder::MISSING;
use crate::name::owner;
use crate::{Folder, Kind, Name, Signs, TierError};

const REMOVALS_AT_ONCE: usize = 8;

/// The cluster and the topic for which objects are removed.
pub struct Remover<'a> {
    /// Must be at least as new as the objects' names, so that it knows the raft terms in which they were written.
    pub image: &'a Image,
    pub topic: TopicId,
    pub signs: &'a Signs,
    /// `remote.log.delete.inherited`.
    pub deletes_inherited: bool,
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

fn listed_start(tier: &Tier) -> i64 {
    tier.stored.as_ref().map_or(tier.start_offset, |stored| stored.start_offset)
}

fn manifest_number(tier: &Tier) -> u64 {
    tier.stored.as_ref().and_then(|stored| Name::parse(&stored.manifest)).map_or(0, |name| name.writer.number)
}

/// Whether an object that the tier does not refer to was already unused at its GC horizon.
fn was_unused(name: &Name, tier: &Tier) -> bool {
    let (gc_horizon, number) = (tier.gc_horizon, name.writer.number);
    let may_have_been_used = match name.kind {
        Kind::Manifest => number == gc_horizon.manifest_number && number != manifest_number(tier),
        Kind::Page | Kind::Upload => gc_horizon.start_offset < name.end_offset && name.end_offset <= listed_start(tier),
    };
    number <= gc_horizon.number && !may_have_been_used
}

impl Folder {
    /// The names that a tier refers to.
    pub async fn referenced(&self, tier: &Tier) -> Result<BTreeSet<Name>, TierError> {
        let Some(stored) = &tier.stored else { return Ok(BTreeSet::new()) };
        let mut names = BTreeSet::from_iter(Name::parse(&stored.manifest));
        for entry in &self.read_list(&stored.manifest).await?.entries {
            let uploads = self.uploads_in(entry, stored.start_offset).await?;
            names.extend(uploads.iter().chain([entry]).filter_map(|entry| Name::parse(&entry.name)));
        }
        Ok(names)
    }

    /// Removes those of the folder's `names` that were unused at the tier's GC horizon. The deletion delay must have
    /// passed since then.
    pub async fn sweep(&self, names: Vec<Name>, tier: &Tier, by: &Remover<'_>) -> Result<(), TierError> {
        let referenced = self.referenced(tier).await?;
        // Report a missing object now, before a consumer needs it. Newer objects may have come after the listing.
        let is_missing =
            |name: &&Name| name.writer.number <= tier.gc_horizon.number && names.binary_search(name).is_err();
        if let Some(name) = referenced.iter().rfind(is_missing) {
            return Err(self.flawed(*name, MISSING));
        }
        let is_due = |name: &Name| !referenced.contains(name) && was_unused(name, tier);
        self.remove(names, is_due, by, DeleteReason::Unreferenced).await
    }

    /// Removes the folder's `names`, because the metadata lists its topic as purged.
    pub async fn purge(&self, names: Vec<Name>, by: &Remover<'_>) -> Result<(), TierError> {
        self.remove(names, |_| true, by, DeleteReason::TopicDeleted).await
    }

    async fn remove(
        &self,
        mut names: Vec<Name>,
        is_due: impl Fn(&Name) -> bool,
        by: &Remover<'_>,
        reason: DeleteReason,
    ) -> Result<(), TierError> {
        if !by.deletes_inherited {
            let owner = owner(by.image, by.topic);
            let inherited = names.extract_if(.., |name| name.writer.owner != owner).filter(&is_due).count();
            if inherited > 0 {
                tracing::info!(
                    "{}: {inherited} unused objects stay in the store, because another cluster may need them \
                     (remote.log.delete.inherited)",
                    self.path
                );
            }
            if let Some(name) = names.iter().find(|name| !by.image.history().has(name.writer.change_id)) {
                return Err(TierError::Shared(format!("{}/{name}", self.path)));
            }
        }
        names.retain(is_due);
        // No topic config overrides this check, because a clone of the cluster inherits the configs too.
        if !names.is_empty() {
            by.signs.check(by.image)?;
        }
        let remove = async |name: &Name| {
            let key = format!("{}/{name}", self.path);
            tracing::debug!("destroying records in {key}: {reason}");
            if name.kind == Kind::Upload { self.store.delete_folder(&key).await } else { self.store.delete(&key).await }
        };
        for of_one_kind in names.chunk_by(|one, next| one.kind == next.kind) {
            stream::iter(of_one_kind).map(Ok).try_for_each_concurrent(REMOVALS_AT_ONCE, &remove).await?;
        }
        Ok(())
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
