//! Decides which objects of a topic this cluster may remove, once they are unused. It does no I/O.
//!
//! *Invariants*: a cluster removes its own objects, and those of its ancestors only if an operator has adopted them with
//! `remote.log.delete.inherited`. It removes nothing while the store has the sign of a clone.
//! *Not here*: whether an object is unused, and the removal itself (`destroy`).

use std::cell::Cell;
use std::sync::Arc;

use metadata::image::Image;

use crate::ancestry::WriterKinship;
use crate::{FolderOwners, Name, Signs, TierError};

/// Decides which unused objects of one topic this cluster may remove from the remote store.
pub struct Remover<'a> {
    owners: FolderOwners,
    signs: Signs,
    /// Whether this cluster may also remove objects written by the clusters that it descends from (the topic's config
    /// `remote.log.delete.inherited`).
    deletes_inherited: bool,
    current_image: Box<dyn Fn() -> Arc<Image> + 'a>,
    has_spared_ancestor_objects: Cell<bool>,
}

impl<'a> Remover<'a> {
    /// `current_image` returns the latest metadata, and is called anew for each decision. With older metadata, an
    /// object that this cluster has written since then would be mistaken for one written by a clone of the cluster.
    pub fn new(
        owners: FolderOwners,
        signs: Signs,
        deletes_inherited: bool,
        current_image: impl Fn() -> Arc<Image> + 'a,
    ) -> Remover<'a> {
        let current_image = Box::new(current_image);
        Remover { owners, signs, deletes_inherited, current_image, has_spared_ancestor_objects: Cell::new(false) }
    }

    /// Whether an unused object was left in the store only because an ancestor of this cluster has written it, and the
    /// topic does not have `remote.log.delete.inherited=true`.
    pub fn has_spared_ancestor_objects(&self) -> bool {
        self.has_spared_ancestor_objects.get()
    }

    pub(crate) fn owners(&self) -> &FolderOwners {
        &self.owners
    }

    /// Whether this cluster may remove the objects written by the cluster with the id `owner`.
    pub(crate) fn may_remove_objects_of(&self, owner: u64) -> bool {
        match self.owners.kinship(owner) {
            WriterKinship::Own => true,
            WriterKinship::Ancestor => self.deletes_inherited,
            WriterKinship::Other => false,
        }
    }

    /// Returns those of the `unused` objects that this cluster may remove. Fails instead if there are such objects, but
    /// a clone of this cluster has left a sign of life in the store and so may still need them.
    pub(crate) fn filter_removable(&self, mut unused: Vec<Name>) -> Result<Vec<Name>, TierError> {
        for kept in unused.extract_if(.., |name| !self.may_remove_objects_of(name.attempt.owner)) {
            self.has_spared_ancestor_objects
                .update(|has| has || self.owners.kinship(kept.attempt.owner) == WriterKinship::Ancestor);
        }
        if !unused.is_empty() {
            self.check_no_clone_sign()?;
        }
        Ok(unused)
    }

    /// Fails if a clone of this cluster has left a sign of life in the store. No topic config overrides this check,
    /// because a clone has the same configs as its original.
    pub(crate) fn check_no_clone_sign(&self) -> Result<(), TierError> {
        self.signs.check(&(self.current_image)())
    }

    /// Fails if a clone of this cluster has written any of the objects `names`, which were listed in the folder at
    /// `path`. The check is skipped with `remote.log.delete.inherited=true`, by which an operator says that the clone
    /// is gone.
    pub(crate) fn check_no_clone_objects(&self, path: &str, names: &[Name]) -> Result<(), TierError> {
        let image = (self.current_image)();
        let of_twin =
            names.iter().find(|name| !self.deletes_inherited && self.owners.is_written_by_clone(&image, name));
        of_twin.map_or(Ok(()), |name| Err(TierError::Shared(format!("{path}/{name}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Attempt, Kind};

    const GRANDPARENT: u64 = 1;
    const PARENT: u64 = 2;
    const OWN: u64 = 3;
    const SIBLING: u64 = 4;
    const CHILD: u64 = 5;
    const NEVER_ENTERED: u64 = 6;
    /// A change of the metadata that this cluster has never made.
    const CLONES_CHANGE: (u32, u64) = (7, 7);

    fn remover(deletes_inherited: bool, signs: Signs) -> Remover<'static> {
        let parents = [(PARENT, GRANDPARENT), (OWN, PARENT), (SIBLING, PARENT), (CHILD, OWN)];
        let entries = (GRANDPARENT..=CHILD).map(|owner| (owner, owner)).chain(parents).collect();
        Remover::new(FolderOwners::new(String::new(), OWN, entries), signs, deletes_inherited, || {
            Arc::new(Image::empty("ours", []))
        })
    }

    fn object(owner: u64, change_id: (u32, u64)) -> Name {
        Attempt { number: 1, owner, change_id, random: 0 }.name(Kind::Upload, 10)
    }

    #[test]
    fn the_owner_and_the_config_decide_whether_an_object_may_go() {
        // The owner; whether its object goes without the config, and with it.
        let table = [
            (OWN, true, true),
            (PARENT, false, true),
            (GRANDPARENT, false, true),
            (NEVER_ENTERED, false, true),
            (SIBLING, false, false),
            (CHILD, false, false),
        ];
        for (owner, goes_by_default, goes_if_adopted) in table {
            for (deletes_inherited, goes) in [(false, goes_by_default), (true, goes_if_adopted)] {
                let remover = remover(deletes_inherited, Signs::default());
                let allowed = remover.filter_removable(vec![object(owner, (0, 0))]).unwrap();
                assert_eq!(!allowed.is_empty(), goes, "owner {owner}, config {deletes_inherited}");
                assert_eq!(remover.has_spared_ancestor_objects(), !goes && goes_if_adopted, "owner {owner}");
            }
        }
    }

    #[test]
    fn the_config_overrides_a_clones_object_but_not_its_sign() {
        let listing = [object(OWN, (0, 0)), object(OWN, CLONES_CHANGE)];
        std::assert_matches!(
            remover(false, Signs::default()).check_no_clone_objects("", &listing),
            Err(TierError::Shared(_))
        );
        assert!(remover(true, Signs::default()).check_no_clone_objects("", &listing).is_ok());

        let mut signs = Signs::default();
        signs.change_ids.push(CLONES_CHANGE);
        let remover = remover(true, signs);
        std::assert_matches!(remover.filter_removable(vec![listing[0]]), Err(TierError::Twin(_)));
        assert!(remover.filter_removable(vec![object(SIBLING, (0, 0))]).unwrap().is_empty());
    }
}
