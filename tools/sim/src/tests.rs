//! Scenarios that only tests run.

mod bootstrap;
