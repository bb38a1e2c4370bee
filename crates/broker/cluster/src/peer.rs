//! Connections between brokers: each process has one listener for them, and each connection begins with a hello,
//! after the TLS handshake if there is one.
//!
//! *Which core*: any core may dial; the metadata core accepts connections, and passes a replication stream on to its
//! shard.
//! *Invariants*: no data is exchanged before each side has checked the other's broker id, and the listening side has
//! checked the other's cluster.
//! *Not here*: what the messages after the hello mean.

pub mod call;
mod dial;
pub mod excerpt;
pub mod hello;
mod listener;
mod newcomers;
pub mod replica;
pub mod status;
pub mod supported;
mod tls;

pub use dial::{Connection, DialError, Dialer};
pub use listener::receive;
pub use listener::{Incoming, IncomingError, Local};
pub use newcomers::{Newcomer, Newcomers};
pub use tls::PeerTls;
