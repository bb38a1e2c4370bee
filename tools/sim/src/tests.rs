//! Scenarios that only tests run, each a [script](crate::script).

mod bootstrap;
mod deletion;
mod failures;
mod full_disk;
mod operator;
mod producers;
mod repair;
mod replication;
mod tiering;
mod transactions;
