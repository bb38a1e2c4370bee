//! The client's side of a connection, with TLS and SASL, for this project's own programs.
//!
//! [`Settings`] come from a client's properties file, written for Kafka's tools or for librdkafka. [`Stream::open`]
//! turns a TCP connection into one that is encrypted and logged in, and [`wire`] sends requests over it.
//!
//! *Invariants*: no secret shows in a `Debug` or an error. Every wait is bounded by the socket's timeouts.
//! *Not here*: the formats of keys and certificates (`keys`), fetching tokens from an identity provider, Kerberos.

mod error;
mod jaas;
mod librdkafka;
mod mechanism;
mod properties;
mod session;
mod settings;
mod stream;
pub mod wire;

pub use error::Error;
pub use mechanism::{Conversation, Credentials, Token};
pub use settings::Settings;
pub use stream::Stream;
