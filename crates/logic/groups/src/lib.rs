//! The coordinator of consumer groups (classic and KIP-848) and of share groups: a pure state machine for one
//! partition of `__consumer_offsets`.
//!
//! *Owns*: the groups whose ids hash to that partition, their members, and their committed offsets or progress.
//! *Invariants*: only [`Groups::replay`] changes durable state, both during and after loading; each [`Ticket`] is
//! answered exactly once; the same calls give the same effects, in the same order.
//! *Not here*: the wire format, the log, a clock, and randomness.
//!
//! How the owner of the partition uses it:
//!
//! 1. Become leader: `Groups::new`, `replay` each record of the partition up to the log end, then `on_loaded`. The
//!    log may be compacted.
//! 2. Pass requests to the method of the same name, after `on_high_watermark` and `allow`. The caller chooses a ticket
//!    for each response.
//! 3. After *every* call, take all [`Effects`] out, in order, before the next request or timer:
//!    * [`Effect::Answer`]: send the response once the high watermark has reached `after`.
//!    * [`Effect::Write`]: append the records as one batch. If the append is refused, call `on_refused`. Otherwise
//!      `replay` each record at once, and call `on_replicated` or `on_not_replicated` when the outcome is known.
//! 4. Call `on_timer` when `next_deadline` has come; read `next_deadline` again after each call.
//! 5. Leadership ends: `unload`. Outcomes of earlier writes are ignored; they must not reach the `Groups` of the next
//!    leadership, which restarts the numbering of writes.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod assignor;
mod catalog;
mod classic;
mod consumer;
mod context;
mod coordinator;
mod effects;
mod error;
mod group;
mod limits;
mod membership;
mod memory;
mod offsets;
pub mod pattern;
mod pending;
pub mod record;
mod request;
mod response;
mod settings;
mod share;
pub mod subscription;
mod topics;

pub use catalog::{Catalog, GroupConfig};
pub use coordinator::{Assigned, GroupStatus, Groups, MemberStatus, OffsetStatus, ProgressStatus, Rebalances};
pub use effects::{Effect, Effects, Missed, Notice, Removal};
pub use error::{Error, Refusal};
pub use limits::{TEXT_BYTES, UNFINISHED_RANGES_MAX};
pub use memory::{Allowance, Budget, Memory};
pub use model::coordinator::{Now, Record, Ticket, WriteError, WriteId};
pub use model::group::GroupState;
pub use request::{
    CommitOffsets, ConsumerHeartbeat, DeleteOffsets, FetchOffsets, Heartbeat, Join, Leave, LeavingMember, ListGroups,
    MemberAssignment, OffsetToCommit, Protocol, ShareHeartbeat, Sync, TopicOffsets, TopicPartitions,
};
pub use response::{
    AssignedTopic, ConsumerBeat, DescribedConsumer, DescribedConsumerGroup, DescribedGroup, DescribedMember,
    DescribedShareGroup, DescribedShareMember, FetchedOffset, FetchedTopic, GroupType, JoinRefused, Joined,
    JoinedMember, LeftMember, ListedGroup, PartitionResult, Response, ShareHeartbeatOutcome, Synced, TopicResult,
};
pub use settings::Settings;
pub use topics::{KnownTopic, Topics};
