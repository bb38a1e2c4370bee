//! What differs in metadata from below [`model::level::OLDEST`], and in the clusters that began there.
//!
//! *Invariants*: an old raft entry replays exactly as it did, or brokers with different snapshots would disagree.
//! *Not here*: how such metadata is raised (`controller::raise`).

use super::Image;

/// The level of an image that names none: that of the first release, or of a new cluster before its first entry.
pub(super) const UNNAMED: u32 = 1;

impl Image {
    pub(crate) fn records_unclean_elections(&self) -> bool {
        self.level() >= 6
    }

    pub(super) fn remembers_deletions(&self) -> bool {
        self.level() >= 9
    }

    /// Whether a topic begins above the leader epochs of earlier topics with its name.
    pub(super) fn has_epoch_floors(&self) -> bool {
        self.level() >= 10
    }

    /// Whether tiering begins with new leader epochs, and a restore ends the adoptions of purged topics.
    pub(super) fn knows_its_store(&self) -> bool {
        self.level() >= 10
    }

    /// Whether the ACLs with subnets have had an effect.
    pub fn knows_subnets(&self) -> bool {
        self.level() >= 10
    }

    /// Otherwise its operators have not chosen a balancer, and their assignments are not marked as theirs.
    pub(crate) fn was_created_with_balancer(&self) -> bool {
        self.created_level() >= 6
    }

    /// Whether it has always recorded which topics and voters an operator has chosen.
    pub(super) fn was_created_with_choices(&self) -> bool {
        self.created_level() >= 12
    }

    /// Whether its brokers may have deleted segments without marking their successors as the oldest.
    pub fn may_lack_oldest_markers(&self) -> bool {
        self.level().max(self.created_level()) < 6 && !self.brokers().is_empty()
    }
}
