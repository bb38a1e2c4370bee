//! The calls with which a share session acquires records, waits for them, acknowledges them and ends (KIP-932).
//!
//! *Invariants*: a shard begins these calls in the order in which they were sent. So a session need not await the reply
//! to an acknowledgement before it acquires, and nothing that it has sent before [`CloseShare`] leaves a lock behind.

use std::sync::Arc;
use std::time::Duration;

use model::PartitionId;
pub use queues::{Acknowledgement, AcquireMode, Delivery, Holder, Verdict};
use records::batch::SharedBatches;

use super::FetchError;

#[derive(Clone, Debug)]
pub struct ShareSession {
    pub group_id: Arc<str>,
    pub holder: Holder,
}

/// The acknowledgements of a partition apply together or not at all.
pub struct AcknowledgeShares {
    pub session: ShareSession,
    pub parts: Vec<(PartitionId, Vec<Acknowledgement>)>,
}

/// Locks the records that are available now. Earlier partitions take priority.
pub struct AcquireShares {
    pub session: ShareSession,
    pub partitions: Vec<PartitionId>,
    pub mode: AcquireMode,
    /// For all partitions together, as is `bytes_max`.
    pub records_max: usize,
    pub bytes_max: usize,
    /// Set while the response has no records: its first batch may exceed `bytes_max`, up to this size (KIP-74).
    pub first_batch_bytes_max: Option<usize>,
}

#[derive(Clone, Debug, Default)]
pub struct Acquired {
    /// The client skips the records that `deliveries` does not name.
    pub records: SharedBatches,
    /// In the order of their offsets.
    pub deliveries: Vec<Delivery>,
    /// These records have failed often, so the response must have no others.
    pub is_alone: bool,
    /// The size of the next batch, if it was to be the first of the reply and is too large for that.
    pub withheld_bytes: Option<usize>,
}

impl Acquired {
    /// The number of offsets that are locked.
    pub fn count(&self) -> usize {
        self.deliveries.iter().map(|it| (it.offsets.end - it.offsets.start) as usize).sum()
    }
}

/// Asks a shard to estimate the bytes of the records that a share group could acquire in these partitions. No record is
/// locked.
pub struct MeasureShares {
    pub session: ShareSession,
    pub partitions: Vec<PartitionId>,
}

/// Waits in line after [`AcquireShares`] has found nothing. The reply keeps records for the session only briefly.
pub struct AwaitShares {
    pub session: ShareSession,
    pub partitions: Vec<PartitionId>,
    /// Reply when the caller drops the other end, because it waits no longer.
    pub is_over: tokio::sync::oneshot::Receiver<()>,
}

/// The broker will read no acknowledgement of the session during this pause, so its locks last that much longer.
pub struct ProlongShares {
    pub session: ShareSession,
    pub pause: Duration,
}

/// Releases all records that the session holds on a shard.
pub struct CloseShare(pub ShareSession);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    /// Never [`FetchError::OffsetOutOfRange`].
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("this consumer does not hold the record: its lock has expired, or the partition has a new leader")]
    NotHeld,
    #[error("the group does not allow renewals: see share.renew.acknowledge.enable")]
    RenewalDisabled,
    #[error("the share group does not exist, or has not been assigned this partition")]
    UnknownGroup,
    #[error("the group's offsets have been reset, or the partition has a new leader")]
    Fenced,
    #[error("the group's coordinator has not stored the acknowledgement in time; the leader keeps trying")]
    TimedOut,
    #[error("the memory budget \"queues\" is full")]
    OverBudget,
}
