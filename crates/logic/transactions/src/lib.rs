//! The coordinator of transactions: a pure state machine for one partition of `__transaction_state`.
//!
//! *Owns*: the transactional ids that hash to that partition, each with its producer and its latest transaction.
//! *Invariants*: only [`Transactions::replay`] changes durable state; each [`Ticket`] is answered exactly once; no answer
//! to a producer and no marker depends on a record that is not replicated; the same calls give the same effects, in the
//! same order.
//! *Not here*: the wire format, the log, a clock, the delivery of markers, and offsets (`groups`).
//!
//! How the owner of the partition uses it:
//!
//! 1. Become leader: `Transactions::new`, `replay` each record up to the log end, then `on_loaded`. The log may be
//!    compacted.
//! 2. Call `on_high_watermark` before every other call, and when the high watermark passes `awaited_offset`. That offset
//!    may belong to an earlier leadership. This call never writes, so its effects can wait for those of the next call.
//! 3. Pass requests to the method of the same name, with a ticket for the response.
//!    * Partitions are identified by topic id, but the records hold names too, for Kafka's tools. The calls that add
//!      partitions therefore take [`TopicNames`], which must come from the image that decides whether a marker's topic
//!      has been deleted.
//!    * A request that may need a new producer id brings a spare one. The coordinator never asks for an id.
//! 4. After *every* other call, take all [`Effects`] out, in order:
//!    * `Effect::Answer`: send the response once the high watermark has reached `after`.
//!    * `Effect::Write`: append the records as one batch. If the append is refused, call `on_refused`. Otherwise
//!      `replay` each record at once, and call `on_replicated` or `on_not_replicated` when the outcome is known.
//!    * [`Action::SendMarkers`]: retry until all are replicated, then call `on_markers_written`.
//! 5. Call `on_timer` when `next_deadline` has come; read `next_deadline` again after each call. A deadline that has come
//!    already asks for a call after the shard's other ready work: adds are merged until then.
//! 6. Leadership ends: `unload`. Outcomes of earlier writes and markers must not reach the next `Transactions`.
//!
//! Version 1 of the protocol (TV1) keeps a producer's epoch from one transaction to the next. Version 2 (TV2, KIP-890)
//! raises it at the end of each.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod coordinator;
mod effects;
mod error;
mod limits;
pub mod record;
mod request;
mod response;
mod rules;
mod settings;
mod state;

pub use coordinator::{Ended, Summary, Transactions};
pub use effects::{Action, Effect, Effects, Limit};
pub use error::Error;
pub use limits::{ID_BYTES, LAST_EPOCH};
pub use model::coordinator::{Now, Record, Ticket, WriteError, WriteId};
pub use record::Malformed;
pub use request::{AddPartitions, EndTransaction, InitProducer, ListTransactions, TopicNames};
pub use response::{Listed, Response};
pub use settings::Settings;
pub use state::{Partitions, State, Status, Topic};
