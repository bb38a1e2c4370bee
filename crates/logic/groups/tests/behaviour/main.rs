//! The coordinator as its caller sees it: through the public interface only, with a small broker around it.

#![allow(clippy::unwrap_used, reason = "a test may")]

mod bounds;
mod broker;
mod catalog;
mod consumers;
mod known_faults;
mod large;
mod metadata;
mod moves;
mod random;
mod replay;
mod requests;
mod shares;
mod strays;
mod transactional;
mod transcripts;
