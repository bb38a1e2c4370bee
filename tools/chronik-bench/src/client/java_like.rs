//! A model of Java's producer and consumer: the broker gets requests of the same shape, at the same moments.
//!
//! A producer sends the batches of all partitions of a broker in one request, as soon as one of them is ready. A consumer
//! has one fetch at each leader, within a session, and commits without waiting for the answer. Both retry as Java does.
//! Why a model: most applications use Java's client or one like it, but librdkafka sends a request for each partition,
//!   has no fetch sessions, and takes several threads for each client.
//! Not here: transactions, topic ids, follower reads, the newer group protocol. Unlike Java, the model limits a batch
//!   by its size before compression, and leaves it to the broker to enforce a quota's pause.

mod accumulator;
mod brokers;
mod consume;
mod membership;
mod produce;
mod session;

pub(super) use consume::JavaLikeConsumer;
pub(crate) use produce::{Producers, outstanding_records_max};

/// The pause before a failed request is retried: the default of `retry.backoff.ms` in Java's client.
const RETRY_BACKOFF_NS: u64 = 100_000_000;
