//! The classes of work that waits for a drive, and the share that each gets of a drive and of a shard's processor.

use std::time::Duration;

/// Work outside the flush cycles. Producers wait only for [`Work::Flood`]; the rest is *background work*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Writing the new records for which the flush cycles have no room.
    Flood,
    /// The writes that show how many bytes a crowded drive could take.
    Probe,
    /// Writing journalled batches to their logs' own files, which lets the journal reuse its space.
    WriteBack,
    /// Writing the records that a follower lacks, although they are committed.
    CatchUp,
    /// Reading those records on the leader. It is a class of its own because reads take another time than writes.
    CatchUpRead,
    /// Rewriting a damaged segment, or reading records for another replica that does.
    Repair,
    /// Reading records that are not in memory, for consumers.
    Backlog,
    /// Reading closed segments for the store of tiered topics.
    Upload,
    /// Filling a journal with zeros.
    NewJournal,
    /// Saving a log's producers and leader epochs.
    Save,
    Compaction,
    Scrub,
}

/// A transfer of this size keeps a drive busy, and delays other operations little.
pub const PIECE_BYTES: usize = 256 << 10;
/// The longest pause after a step that computes. A longer step has waited for the drive, and the drive has its own shares.
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// A read that was queued for longer has met a stall, which must not stop the scrubber for long.
const QUEUED_MAX: Duration = Duration::from_millis(100);

impl Work {
    pub(super) const COUNT: usize = Work::Scrub as usize + 1;

    /// Classes that wait for the same drive get its bytes in the ratio of their weights.
    pub(super) const fn weight(self) -> usize {
        match self {
            Work::WriteBack | Work::Probe => 16,
            Work::CatchUp | Work::CatchUpRead => 8,
            Work::Flood => 6,
            Work::Repair => 4,
            Work::Backlog | Work::Upload | Work::NewJournal | Work::Save => 2,
            Work::Compaction | Work::Scrub => 1,
        }
    }

    /// How much the class may add to the time that an operation takes without background work. Flush cycles that fill the
    /// drive cause nearly all of that time, so they leave half of the drive to a replica, and a quarter to other work.
    pub(super) fn added_time(self, time: Duration) -> Duration {
        if matches!(self, Work::CatchUp | Work::CatchUpRead) { time } else { time / 3 }
    }

    /// Whether the holder of a claim can make do with fewer bytes than it has asked for, down to [`PIECE_BYTES`].
    pub(super) fn is_divisible(self) -> bool {
        matches!(self, Work::Flood | Work::CatchUp)
    }

    /// The pause after a step that has taken this long. Classes whose steps mostly compute get a part of the processor:
    /// compaction half, and uploads a third. Scrubbing can wait, so it leaves a drive to the producers that need it: it
    /// pauses for a multiple of the time that its last read was queued behind producers, on each of `shards`.
    pub(super) fn pause_after(self, step: Duration, queued: Duration, shards: u32) -> Duration {
        match self {
            Work::Compaction => step.min(PAUSE_MAX),
            Work::Upload => (2 * step).min(PAUSE_MAX),
            Work::Scrub => 8 * shards * queued.min(QUEUED_MAX),
            _ => Duration::ZERO,
        }
    }
}
