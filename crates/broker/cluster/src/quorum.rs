//! The metadata group's communication between brokers: how brokers create or join the group, how raft messages travel, and how
//! requests reach the controller.
//!
//! *Which core*: metadata.
//! *Invariants*: raft's own codec never decodes external input; a member's messages are accepted only if it uses the
//! data directory that it is bound to.
//! *Not here*: decisions (controller), the group's log (raft_log), the state machine (node).

mod admission;
mod bootstrap;
mod control;
mod discovery;
mod member_stream;
pub mod message;
mod outage;
mod peers;
mod transport;

pub use admission::Admission;
pub use bootstrap::{Bootstrap, InitialConfig, Place};
pub use control::{Control, Unanswered};
pub use discovery::Discovery;
pub use peers::Peers;
pub use transport::Transport;

#[cfg(test)]
mod tests;
