//! The metadata group's communication between brokers: how the group is created, how raft messages travel, and how
//! requests reach the controller.
//!
//! *Which core*: metadata.
//! *Invariants*: raft's own codec never decodes external input; a voter's messages are accepted only if it uses the
//! data directory that it is bound to.
//! *Not here*: decisions (controller), the group's log (raft_log), the state machine (node).

mod bootstrap;
mod control;
pub mod message;
mod peers;
mod transport;
mod voter_stream;

pub use bootstrap::Bootstrap;
pub use bootstrap::InitialConfig;
pub use control::Control;
pub use peers::Peers;
pub use transport::Transport;

#[cfg(test)]
mod tests;
