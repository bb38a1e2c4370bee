//! The Kafka client of this project's own programs. It blocks. Each layer uses only those before it:
//!
//! 1. [`Stream`] is a TCP connection with TLS and a SASL login. Its [`Settings`] come from a client's properties file,
//!    written for Kafka's tools or for librdkafka.
//! 2. [`wire`] sends requests over one stream, and retries nothing.
//! 3. [`Client`] calls whichever of some brokers answers, and retries a transient [`Failure`] on request.
//! 4. [`cluster`] finds leaders and coordinators.
//!
//! [`requests`] builds requests in their usual shapes, and [`group`] those of a consumer group's member, for any of
//! these layers to send.
//!
//! *Invariants*: no secret shows in a `Debug` or an error. Every wait is bounded by the socket's timeouts, or by
//! those of the Kerberos library.
//! *Not here*: the formats of keys and certificates (`tls`), fetching tokens from an identity provider.

mod client;
pub mod cluster;
pub mod encoding;
mod error;
mod failure;
pub mod group;
pub mod jaas;
mod librdkafka;
mod mechanism;
mod partitioner;
pub mod profiles;
pub mod properties;
mod reason;
pub mod requests;
mod retry;
mod session;
mod settings;
mod stream;
mod watchdog;
pub mod wire;

pub use client::Client;
pub use error::Error;
pub use failure::{Failure, NO_CONTROLLER, check, check_allowed};
pub use mechanism::{Conversation, Credentials, Token};
pub use partitioner::partition_of_key;
pub use retry::RETRY_PAUSE;
pub use settings::Settings;
pub use stream::Stream;
pub use wire::text;
