//! Scenarios that only tests run, each a [script](crate::script).

mod bootstrap;
mod deletion;
mod failures;
mod operator;
mod producers;
mod repair;
mod replication;
mod tails;
mod tiering;
mod transactions;
