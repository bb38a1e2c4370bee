//! Tests of the log on the simulated disk, with many crashes.

mod aside;
mod basics;
mod budgets;
mod committed;
mod compaction;
mod faults;
mod gaps;
mod journalled;
mod life;
mod model;
mod repair;
mod retention;
mod reuse;
pub(crate) mod rig;
mod transactions;
