//! Synchronisation between the tasks of one executor: a oneshot channel, notifications, a flag, a counter of active
//! tasks and a memory budget.
//!
//! *Which core*: any; nothing here is `Send`.
//! *Invariants*: the order of wake-ups is deterministic, so that simulated runs can be repeated.
//! *Why* not the usual crates: their primitives are thread-safe, and would add atomics and locks to each step of the
//! produce path.

mod budget;
mod flag;
mod gate;
mod notify;
mod oneshot;
mod pulse;

pub use budget::{Budget, Permit};
pub use flag::Flag;
pub use gate::{Gate, Pass};
pub use notify::Notify;
pub use oneshot::{OneshotReceiver, OneshotSender, oneshot};
pub use pulse::Pulse;
