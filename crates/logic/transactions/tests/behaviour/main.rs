//! The coordinator of transactions, driven through its public interface.

#![allow(clippy::unwrap_used, reason = "a test may")]

mod bounds;
mod broker;
mod records;
mod replay;
mod transcripts;
