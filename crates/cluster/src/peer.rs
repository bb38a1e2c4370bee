//! Connections between brokers: each process has one listener for them, and each connection begins with a hello.
//!
//! *Which core*: any core may dial; the metadata core accepts connections, and passes a replication stream on to its
//! shard.
//! *Invariants*: no data is exchanged before each side has checked the other's broker id, and the listening side has
//! checked the other's cluster.
//! *Not here*: what is sent after the hello.

mod dial;
pub mod excerpt;
pub mod hello;
mod listener;
pub mod replica;
pub mod supported;

pub(crate) use dial::DialError;
pub use dial::{Connection, dial};
pub use listener::receive;
pub use listener::{Incoming, IncomingError, Local};
