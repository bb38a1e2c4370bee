//! The coordinator of transactions, driven through its public interface.

mod bounds;
mod broker;
mod records;
mod replay;
mod transcripts;
