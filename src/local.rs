//! How tasks of one executor communicate: a channel for one value, notifications, a flag, a count of tasks at work, a
//! budget of bytes.
//!
//! *Which core*: any; nothing here is `Send`.
//! *Invariants*: the order of wake-ups is deterministic, so that simulated runs can be repeated.
//! *Why* not the usual crates: theirs are built for threads, and would add atomics and locks to each step of the
//! produce path.

mod budget;
mod flag;
mod gate;
mod notify;
mod oneshot;
mod pulse;

pub(crate) use budget::{Budget, Permit};
pub(crate) use flag::Flag;
pub(crate) use gate::{Gate, Pass};
pub(crate) use notify::Notify;
pub(crate) use oneshot::{OneshotReceiver, OneshotSender, oneshot};
pub(crate) use pulse::Pulse;
