//! The cluster's metadata, and the controller's decisions about it.
//!
//! *Invariants*: pure: no I/O, clock or randomness. An image never changes; applying a change gives a new one.
//! *Not here*: how brokers agree on changes, and store them (the crate `cluster`).
//!
//! ```text
//! request + image -> controller -> changes + reply            image + change -> the next image + delta
//! ```

pub mod change;
pub mod controller;
pub mod image;
pub mod limits;
pub mod request;
pub mod survival;
