//! The decisions of `chronik take-over`, which copies a Kafka cluster with the same offsets.
//!
//! The *source* is Kafka, and the *copy* is a topic of Chronik that takes only imports until it is *promoted*.
//! *Invariants*: pure. The command and the simulator send the requests, and pass in the responses and the time.
//! *Not here*: the import itself, which the broker does (`extensions::import`).

pub mod batches;
pub mod compare;
pub mod configs;
pub mod group;
pub mod partition;
pub mod promotion;
pub mod topic;
pub mod users;
