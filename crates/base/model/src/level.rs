//! The metadata level determines which commands the metadata log may contain and which fields snapshots may contain.
//!
//! *Which core*: metadata.
//! *Invariants*: the level is a finalised feature of the image, and never falls. A broker serves only at a level from
//! [`OLDEST`] to [`NEWEST`], so code compares only with levels above [`OLDEST`]. Nothing is written that the current level
//! does not include, so every broker can go back to its old build until the level rises.
//! *Not here*: how the level rises (`metadata::controller::upgrade`), data from below [`OLDEST`]
//! (`metadata::controller::raise`).

pub const FEATURE: &str = "chronik.version";
/// The oldest level at which this build serves.
pub const OLDEST: u32 = 12;
/// The newest level that this build supports.
pub const NEWEST: u32 = 12;
