//! Unfolds a manifest down to single uploads, so that these can be replaced. A list that is lost on the way is made
//! again from what it named: each upload's index names the upload before it.
//!
//! *Invariants*: no upload of another cluster's history is taken in. Offsets for which nothing is found stay a hole.
//!
//! An ancestor's uploads count only up to its *fork*, which the tier records. Where the chain has a hole, the list
//! gets a *placeholder*. No object within a flaw or a placeholder is removed, so a store that is only half copied
//! loses nothing.

use std::cmp::Reverse;

use metadata::image::{Image, Tier};

use crate::retain::Limits;
use crate::{Attempt, Entry, Folder, FolderOwners, Kind, List, Name, Offsets, TierError, intact};

pub struct Relister<'a> {
    pub folder: &'a Folder,
    pub tier: &'a Tier,
    pub image: &'a Image,
    pub owners: &'a FolderOwners,
    /// Total retention. The original of an old backup has removed the uploads that it drops.
    pub limits: Limits,
    /// The size of the records after the tier's end.
    pub later_bytes: u64,
}

#[derive(Default)]
pub struct Unfolded {
    pub manifest: List,
    /// The offsets of the lists that were lost.
    pub relisted: Offsets,
}

impl Relister<'_> {
    /// In the result, the first upload, the last one, and those at and before `offset` are entries of the manifest.
    pub async fn unfold(&self, offset: i64) -> Result<Unfolded, TierError> {
        let Tier { start_offset, end_offset, .. } = *self.tier;
        let Some(name) = Name::of(self.tier) else { return Ok(Unfolded::default()) };
        let mut open = vec![Entry { name: name.to_string(), start_offset, end_offset, ..Entry::default() }];
        // The entries are collected from the last to the first.
        let (mut manifest, mut relisted) = (List { start_offset, ..List::default() }, Offsets::default());
        while let Some(entry) = open.pop().filter(|entry| entry.end_offset > manifest.start_offset) {
            let is_first = open.last().is_none_or(|earlier| earlier.end_offset <= manifest.start_offset);
            let is_wanted = |it: &Entry| it.offsets().contains(&offset);
            let is_needed = is_first || is_wanted(&entry) || manifest.entries.last().is_none_or(is_wanted);
            if is_wanted(&entry) && entry.is_placeholder() && offset < self.tier.local_start_offset {
                // The lost uploads may have been put back.
                let found = self.relist(&entry, &mut manifest).await?;
                if found.is_empty() && entry.end_offset > manifest.start_offset {
                    manifest.entries.push(entry);
                } else {
                    relisted.insert(entry.offsets());
                    open.extend(found.into_iter().rev());
                }
            } else if entry.kind() == Kind::Upload || !is_needed {
                manifest.entries.push(entry);
            } else if let Some(list) = intact(self.folder.read_list(&entry.name).await)? {
                open.extend_from_slice(&list.entries);
                manifest.origin = manifest.origin.or_else(|| list.origin.clone());
            } else {
                relisted.insert(entry.offsets());
                open.extend(self.relist(&entry, &mut manifest).await?.into_iter().rev());
            }
        }
        manifest.entries.reverse();
        Ok(Unfolded { manifest, relisted })
    }

    /// Finds the entries of a lost list, from the last to the first. `later` has all entries after it, in that order.
    async fn relist(&self, lost: &Entry, later: &mut List) -> Result<Vec<Entry>, TierError> {
        let start_offset = lost.start_offset.max(later.start_offset);
        // Only deleted records may be listed twice.
        let floor = if lost.start_offset > later.start_offset { lost.start_offset } else { 0 };
        let (mut found, Some(mut wanted)) = (Vec::<Entry>::new(), Name::parse(&lost.name)) else {
            return Ok(Vec::new());
        };
        if let Some(stored) = self.tier.stored.as_ref().filter(|_| later.entries.is_empty()) {
            wanted.attempt.random = stored.last_upload;
        }
        while wanted.end_offset > start_offset {
            let link = self.link(found.last().or(later.entries.last())).await?;
            let link = link.filter(|link| link.end_offset == wanted.end_offset);
            wanted = link.as_ref().and_then(|link| Name::parse(&link.name)).unwrap_or(wanted);
            let later_bytes = self.later_bytes + found.iter().chain(&later.entries).map(|it| it.bytes).sum::<u64>();
            if link.is_some_and(|link| self.limits.drops(link.newest_ms, later_bytes)) {
                later.start_offset = wanted.end_offset;
            } else if let Some(entry) = self.widest(wanted, lost.kind().min(Kind::Page), floor).await? {
                wanted.end_offset = entry.start_offset;
                found.push(entry);
                continue;
            } else if let Some(earlier) = self.last_before(wanted, start_offset).await? {
                wanted = earlier;
                continue;
            }
            break;
        }
        Ok(found)
    }

    /// What the first upload of an entry says of the uploads before it.
    async fn link(&self, entry: Option<&Entry>) -> Result<Option<Box<Entry>>, TierError> {
        let Some(entry) = entry else { return Ok(None) };
        let index = async { self.folder.read_list(&self.folder.upload_within(entry, 0).await?.name).await };
        Ok(intact(index.await)?.and_then(|index| index.preceding.clone()))
    }

    /// The highest list below the kind `lost` that ends as the `wanted` upload does, and begins at `floor` or later.
    async fn widest(&self, wanted: Name, lost: Kind, floor: i64) -> Result<Option<Entry>, TierError> {
        for name in self.equivalents(wanted).await?.into_iter().filter(|name| name.kind > lost) {
            let list = intact(self.folder.read_list(&name.to_string()).await)?;
            if let Some(list) = list.filter(|list| list.entries[0].start_offset >= floor) {
                return Ok(Some(Entry::over(name.to_string(), &list.entries)));
            }
        }
        Ok(None)
    }

    /// The name of an upload if its index is intact, or else of another one with the same records: an old backup does
    /// not know that its original has replaced an upload.
    pub async fn source_for(&self, upload: &Entry) -> Result<Option<String>, TierError> {
        let (None, Some(wanted)) = (intact(self.folder.read_list(&upload.name).await)?, Name::parse(&upload.name))
        else {
            return Ok(Some(upload.name.clone()));
        };
        let floor = if upload.start_offset > self.tier.start_offset { upload.start_offset } else { 0 };
        Ok(self.widest(wanted, Kind::Page, floor).await?.map(|other| other.name))
    }

    /// The objects that end with the same records as `wanted`, best first. An owner uploads only committed records, so
    /// all its attempts agree. A later one may have mended an earlier one.
    async fn equivalents(&self, wanted: Name) -> Result<Vec<Name>, TierError> {
        let mut names = self.folder.names_ending_at(wanted.end_offset).await?;
        let is_exact = |name: &Name| name.attempt.random == wanted.attempt.random;
        let is_own = |name: &Name| name.attempt.owner == self.owners.own_id;
        let Attempt { owner, number, .. } = names.iter().find(|name| is_exact(name)).unwrap_or(&wanted).attempt;
        // The page of a failed attempt names uploads that no leader has checked.
        names.retain(|name| name.kind == Kind::Upload || is_exact(name) || name.attempt.number > number);
        names.retain(|it| self.is_of_this_history(it, owner));
        names.sort_by_key(|name| (name.kind, Reverse((is_own(name), name.attempt.number, is_exact(name)))));
        Ok(names)
    }

    /// Finds where the chain goes on below a missing upload.
    async fn last_before(&self, missing: Name, start_offset: i64) -> Result<Option<Name>, TierError> {
        let mut last = None::<Name>;
        let visit = |name: Name| {
            let is_nearer =
                (last.map_or(start_offset, |it| it.end_offset) + 1..missing.end_offset).contains(&name.end_offset);
            if is_nearer && name.kind != Kind::Manifest && self.is_of_this_history(&name, missing.attempt.owner) {
                last = Some(name);
            }
        };
        self.folder.scan("", visit).await.map(|()| last)
    }

    /// `later_owner` has written an object of this history that ends no earlier.
    fn is_of_this_history(&self, name: &Name, later_owner: u64) -> bool {
        let owner = name.attempt.owner;
        let is_inherited = self.tier.forks.iter().any(|fork| fork.owner == owner && name.end_offset <= fork.end_offset);
        (is_inherited || [self.owners.own_id, later_owner].contains(&owner))
            && !self.owners.is_written_by_clone(self.image, name)
    }
}
