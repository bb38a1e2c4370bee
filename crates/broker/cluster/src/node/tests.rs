//! Tests of the node in a simulated world: restarts, crashes, faults, subscribers, and three nodes in one process.

mod crashes;
mod group;
mod one;
mod ring;
mod world;
