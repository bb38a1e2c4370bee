//! Rewrites a survivor's raft state after the majority of the voters is lost, while its broker is stopped.
//!
//! *Invariants*: the new state has a far higher term and index than any other member's, so raft itself replaces their
//! logs with its snapshot. It takes effect when its snapshot is durable.
//! *Not here*: what the new image is (`Image::recovered`), whether the operator means it (the subcommand).

use std::path::Path;

use metadata::image::{HistoryRelation, Image, Member};
use storage::disk::Disk;

use super::open::{self, Opened};
use super::record::change_of;
use super::replace::Reason;
use super::tail::SnapshotImage;
use super::{Identity, OpenError};

/// Far more elections than a survivor can have missed.
const TERM_STEP: u64 = 1 << 20;

/// All that a stopped broker knows of the metadata.
pub struct Survivor {
    pub member: Member,
    /// The image after the last entry. It includes entries that this broker did not know to be committed: they may be.
    pub image: Image,
    /// The term of the last entry. The survivor with the highest term, and then the highest index, knows the most.
    pub last_term: u64,
    current_term: u64,
    /// The image after the last entry that this broker knew to be committed.
    committed: Image,
}

impl Survivor {
    /// # Errors
    /// See [`OpenError`].
    pub async fn read(disk: &Disk, dir: &Path, identity: &Identity) -> Result<Survivor, OpenError> {
        let Opened { tail, mut image, member, .. } = open::open(disk, dir, identity, None).await?;
        let mut committed = image.clone();
        for entry in tail.entries_above(image.version()) {
            let applied = change_of(&entry).and_then(|change| match change {
                Some(change) => image.apply(entry.index, &change).map(|(after, _)| after).map_err(|it| it.to_string()),
                None => Ok(image.skip(entry.index)),
            });
            image = applied.map_err(|reason| OpenError::inconsistent(dir, reason))?;
            if entry.index <= tail.hard_state().commit {
                committed = image.clone();
            }
        }
        Ok(Survivor { member, image, last_term: tail.last_term(), current_term: tail.hard_state().term, committed })
    }

    /// Whether `newer` includes all that this broker knows to be committed.
    pub fn is_continued_by(&self, newer: &Image) -> bool {
        self.committed.compare_history(newer.version(), newer.history()) == HistoryRelation::Same
    }

    /// Goes on from a snapshot of the archive that is newer than this broker's log.
    ///
    /// # Errors
    /// The snapshot cannot be decoded, or is of another history.
    pub fn take(&mut self, newer: &SnapshotImage) -> Result<(), String> {
        let image = Image::from_bytes(&newer.image).map_err(|error| error.to_string())?;
        if !self.is_continued_by(&image) {
            return Err(format!("the archive's snapshot at {} does not continue this broker's metadata", newer.index));
        }
        self.image = image;
        (self.last_term, self.current_term) = (newer.term, self.current_term.max(newer.term));
        Ok(())
    }

    /// Replaces the raft state in `dir` with `recovered`, and keeps the old one aside.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn write(
        &self,
        disk: &Disk,
        dir: &Path,
        identity: &Identity,
        recovered: &Image,
    ) -> Result<(), OpenError> {
        let steps = self.image.recovery_steps(self.member.raft_id);
        let (held, hard_state) = open::state_of(recovered, self.current_term + TERM_STEP * u64::from(steps));
        let first = open::first_record(identity, self.member.raft_id, &hard_state, &held);
        open::begin(disk, dir, &first, Reason::Recovered(&held)).await.map(drop)
    }
}
