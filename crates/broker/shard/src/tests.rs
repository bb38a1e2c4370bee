//! Tests of a single shard on a simulated disk. Those of several brokers are scripts in `tools/sim/src/tests/`.

mod bulk;
mod corrupt;
mod deletion;
mod drive;
mod early;
mod failures;
mod flush_cycles;
mod journal;
mod memory;
mod queues;
mod reading;
mod rig;
mod skipped;
mod stopping;
mod truncation;
mod write_once;
