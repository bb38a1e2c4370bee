//! Decides which objects of a topic this cluster may remove, once they are unused. It does no I/O.
//!
//! *Invariants*: a cluster removes its own objects, and those of its ancestors only if an operator has adopted them with
//! `remote.log.delete.inherited`. It removes nothing while the store has the sign of a clone.
//! *Not here*: whether an object is unused, and the removal itself (`destroy`).

use std::cell::Cell;
use std::sync::Arc;

use metadata::image::Image;

use crate::ancestry::Kinship;
use crate::{Name, Owners, Signs, TierError};

/// What the store and the metadata say about this cluster's right to remove the objects of one topic.
pub struct Remover<'a> {
    owners: Owners,
    signs: Signs,
    /// The topic's config `remote.log.delete.inherited`.
    deletes_inherited: bool,
    current_image: Box<dyn Fn() -> Arc<Image> + 'a>,
    has_kept_inherited: Cell<bool>,
}

impl<'a> Remover<'a> {
    /// `current_image` is called for each decision, because the metadata must be at least as new as the listed objects:
    /// an object from a later change of the metadata would look like a clone's.
    pub fn new(
        owners: Owners,
        signs: Signs,
        deletes_inherited: bool,
        current_image: impl Fn() -> Arc<Image> + 'a,
    ) -> Remover<'a> {
        let current_image = Box::new(current_image);
        Remover { owners, signs, deletes_inherited, current_image, has_kept_inherited: Cell::new(false) }
    }

    /// Whether an unused object has stayed only because the topic lacks `remote.log.delete.inherited`.
    pub fn has_kept_inherited(&self) -> bool {
        self.has_kept_inherited.get()
    }

    pub(crate) fn owners(&self) -> &Owners {
        &self.owners
    }

    /// Whether the objects of `owner` are this cluster's to remove.
    pub(crate) fn covers(&self, owner: u64) -> bool {
        match self.owners.kinship(owner) {
            Kinship::Own => true,
            Kinship::Ancestor => self.deletes_inherited,
            Kinship::Other => false,
        }
    }

    /// Returns those of the `unused` objects that this cluster may remove. Fails if there are any, but a clone has left a
    /// sign.
    pub(crate) fn may_remove(&self, mut unused: Vec<Name>) -> Result<Vec<Name>, TierError> {
        for kept in unused.extract_if(.., |name| !self.covers(name.attempt.owner)) {
            self.has_kept_inherited.update(|has| has || self.owners.kinship(kept.attempt.owner) == Kinship::Ancestor);
        }
        if !unused.is_empty() {
            self.check_signs()?;
        }
        Ok(unused)
    }

    /// Fails if a clone has left a sign. No topic config overrides this check, because a clone has the same configs.
    pub(crate) fn check_signs(&self) -> Result<(), TierError> {
        self.signs.check(&(self.current_image)())
    }

    /// Fails if a clone has written any of the objects that were listed in the folder at `path`, used or not. With
    /// `remote.log.delete.inherited`, an operator says that the clone is gone.
    pub(crate) fn check_listing(&self, path: &str, names: &[Name]) -> Result<(), TierError> {
        let image = (self.current_image)();
        let of_twin = names.iter().find(|name| !self.deletes_inherited && self.owners.is_of_twin(&image, name));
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
        Remover::new(Owners::new(String::new(), OWN, entries), signs, deletes_inherited, || {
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
                let allowed = remover.may_remove(vec![object(owner, (0, 0))]).unwrap();
                assert_eq!(!allowed.is_empty(), goes, "owner {owner}, config {deletes_inherited}");
                assert_eq!(remover.has_kept_inherited(), !goes && goes_if_adopted, "owner {owner}");
            }
        }
    }

    #[test]
    fn the_config_overrides_a_clones_object_but_not_its_sign() {
        let listing = [object(OWN, (0, 0)), object(OWN, CLONES_CHANGE)];
        assert!(matches!(remover(false, Signs::default()).check_listing("", &listing), Err(TierError::Shared(_))));
        assert!(remover(true, Signs::default()).check_listing("", &listing).is_ok());

        let mut signs = Signs::default();
        signs.change_ids.push(CLONES_CHANGE);
        let remover = remover(true, signs);
        assert!(matches!(remover.may_remove(vec![listing[0]]), Err(TierError::Twin(_))));
        assert!(remover.may_remove(vec![object(SIBLING, (0, 0))]).unwrap().is_empty());
    }
}
