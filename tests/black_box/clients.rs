//! Tests third-party clients against one shared broker. Each test covers typical use of its client.
//!
//! Invariants: every test has its own topics; no test changes the broker for the others.

mod console;
mod kcat;
mod librdkafka;
mod metadata;
mod python;
mod segments;
mod sessions;
mod tools;
