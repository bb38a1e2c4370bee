//! Machine faults and operational events: no free descriptors, little memory, a full, failed or slow disk, damaged
//! files, wrong settings, a second broker on the same data, and a normal stop.
//!
//! Invariants: each fault leads to a clear error for the client or a clear message before the process exits; no
//! acknowledged record is lost.
//! Not here: faults that only the simulator can inject (for example a single failed flush).

mod corruption;
mod descriptors;
mod directories;
mod disk;
mod disk_limit;
mod growth;
mod memory;
mod process;
mod retention;
mod reuse;
mod waiting;
