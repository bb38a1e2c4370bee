//! The steps of a leader's work with the store, and what the leader remembers between them.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::image::Tier;
use model::Monotonic;
use remote_store::Cursor;

use super::flaws::Flaws;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TierStep {
    CloseGap,
    Mend,
    Expire,
    Upload,
    Inherit,
    MoveHorizon,
    Evict,
    Sweep,
    FindLeftovers,
}

impl TierStep {
    /// Completes "cannot ...".
    pub(crate) fn deed(self) -> &'static str {
        match self {
            TierStep::CloseGap | TierStep::Inherit => "continue the uploaded records",
            TierStep::Mend => "mend an upload",
            TierStep::Expire => "apply retention",
            TierStep::Upload => "upload",
            TierStep::Evict => "check the uploads, so their records stay on the disks",
            TierStep::MoveHorizon | TierStep::Sweep | TierStep::FindLeftovers => "remove unused objects",
        }
    }
}

#[derive(Default)]
pub(crate) struct LeaderTiering {
    /// A replica's disk needs the space of the uploaded records below this offset.
    pub(crate) evict_below: i64,
    pub(crate) flaws: Flaws,
    /// Whether this leader has seen its cluster among the topic's [`tier::FolderOwners`].
    pub(crate) is_owner: bool,
    /// How many uploads in a row were not committed.
    pub(crate) wasted_uploads: u32,
    pub(crate) paused_until: BTreeMap<TierStep, Monotonic>,
    /// Why steps that are due have failed.
    pub(crate) errors: BTreeMap<TierStep, Arc<str>>,
    /// The tier of the last sweep.
    pub(crate) swept: Option<Arc<Tier>>,
    /// While the folder is searched for leftovers: where its listing goes on.
    pub(crate) listing: Option<Option<Cursor>>,
}
