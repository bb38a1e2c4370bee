//! Byte-level protocol tests. The tests send every version that is served, and input that no correct client sends:
//! damaged frames, requests and batches, and requests that are never finished.
//!
//! Invariants: for any input, the broker answers with an error or closes that connection, continues to serve all other
//! clients, and allocates no memory for data that was not sent.

mod batches;
mod connections;
mod fetches;
mod order;
mod records;
mod requests;
mod sessions;
mod share_sessions;
mod transactions;
mod versions;
