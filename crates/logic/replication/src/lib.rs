//! The replication logic of one replica of a partition: which records may be acknowledged and served, and which
//! requests wait for them.
//!
//! *Which core*: the shard that owns the partition.
//! *Invariants*: `log_start_offset <= high_watermark <= flushed_end_offset (of every ISR member) <= log_end_offset`,
//! asserted after every input; the high watermark never falls within a leader epoch.
//! *Not here*: bytes, files, sockets, clocks, tasks. Inputs are `on_*` methods; what must happen comes out as
//! [`Effect`]s.
//! *Why* no I/O: a test can simulate a whole cluster on one thread, repeat it from its seed, and compare effects with a
//! transcript.

pub(crate) mod append_times;
pub(crate) mod divergence;
pub mod follower;
pub mod isr;
pub mod leader;
mod limits;
pub(crate) mod log_end_history;
pub mod offsets;
mod pace;
mod probation;
pub mod produce_waiters;
pub mod replica;
pub mod trust;

#[cfg(test)]
mod tests;

use model::{IsrProposal, LostReplica, PartitionId, StepDown};

pub use follower::Follower;
pub use leader::Leader;
pub use produce_waiters::{Acks, ProduceTicket};

/// Identifies a *watch* within its shard: a subscription or a share group that waits for a leader's offsets to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchTicket(pub u64);

/// What the shard must do after an input to a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Answer {
        ticket: ProduceTicket,
        /// The acknowledgement, or the reason why there is none.
        outcome: Result<Acknowledged, AckError>,
    },
    /// Wake this watch: the high watermark, the log start offset or the leadership has changed.
    Wake(WatchTicket),
    /// Propose this ISR to the controller. [`Leader::on_isr_answer`] must be called afterwards, even if no answer came.
    ProposeIsr(Box<IsrProposal>),
    /// Tell the controller that the given replica has lost records and must not be elected. Repeat the report until the
    /// controller confirms it.
    ReportLost(LostReplica),
    /// The leader's probation is over: it serves clients from now on.
    BeginServing(PartitionId),
    /// Ask the controller to elect the successor. Repeat the request until the leadership has ended.
    StepDown(StepDown),
}

/// Effects, in the order in which they must happen.
pub type Effects = Vec<Effect>;

/// An acknowledgement: the batch is as durable as its producer asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// Offset of the batch's first record.
    pub base_offset: i64,
    /// Log start offset, which the client gets with the answer.
    pub log_start_offset: i64,
    /// Timestamp that the broker gave the records, in ms since the Unix epoch; `None`: they keep the producer's
    /// timestamps.
    pub log_append_time_ms: Option<i64>,
}

/// Why an appended batch is not acknowledged. Its records may still become committed; the client must retry to find
/// out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The batch was appended, but the ISR has since shrunk below `min.insync.replicas`.
    #[error("appended, but too few replicas are in sync")]
    NotEnoughReplicasAfterAppend,
    /// The other replicas have not flushed the batch within the request's timeout, or this broker's disk hangs.
    #[error("not replicated within the request's timeout")]
    TimedOut,
    #[error("leadership was lost")]
    NotLeader,
    /// The log's disk has failed.
    #[error("the log is offline")]
    Offline,
}
