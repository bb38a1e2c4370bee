//! Builds Kafka requests in their usual shapes, for the commands, the tests, the simulator and the tools.
//!
//! Each subject has a module, and callers name every builder as `requests::builder`. A builder takes no options: a
//! caller with an unusual need adjusts the result with the request's own `with_…` methods. A builder's comment names
//! the versions that it suits, unless it suits all.
//!
//! *Invariants*: a builder does no I/O and reads no clock, so the simulator can use it. A field that is not among the
//! arguments has the default of `kafka-protocol`, unless the builder's comment says otherwise.
//! *Not here*: reading responses, so that the simulator's checkers share no interpretation with the product; and a
//! shape that only one caller needs.

mod cluster;
mod configs;
mod groups;
mod records;
mod security;
mod share_groups;
mod topics;
mod transactions;

use kafka_protocol::messages::{GroupId, TopicName};

pub use self::cluster::*;
pub use self::configs::*;
pub use self::groups::*;
pub use self::records::*;
pub use self::security::*;
pub use self::share_groups::*;
pub use self::topics::*;
pub use self::transactions::*;
pub use crate::text;

/// The value for the `timeout_ms` field of requests, which limits how long the broker works on one. It is shorter than
/// the time for which the client waits for the response.
pub const TIMEOUT_MS: i32 = 25_000;

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

pub fn group_id(name: &str) -> GroupId {
    GroupId(text(name))
}
