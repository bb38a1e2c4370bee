//! Scenarios that only tests run, each a [script](crate::script).

mod addresses;
mod bootstrap;
mod busy_disks;
mod deletion;
mod drives;
mod failures;
mod full_disk;
mod links;
mod logins;
mod operator;
mod pipelining;
mod producers;
mod queues;
mod repair;
mod replication;
mod request_memory;
mod safety;
mod sick_brokers;
mod sites;
mod slow_followers;
mod space;
mod tails;
mod tiering;
mod transactions;
mod undeletion;
mod windows;
