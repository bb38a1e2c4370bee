//! What the clients of one thread know about the cluster, and how they connect to it and send requests.
//!
//! Invariants: metadata lookups and connects block the thread, so they happen only at the start and after a failure.
//!   After a lookup or a failed connect, the next one waits at least as long as that one took.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_client::wire::{self, Versions, Wire};
use kafka_protocol::protocol::Request;

use super::BACKOFF_NS;
use crate::client::connection::Connection;
use crate::client::{CLIENT_ID, Plan};
use crate::clock::now_ns;
use crate::topic::{self, Topics};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// How long metadata lookups avoid a broker that has failed.
const AVOID_FAILED_BROKER_NS: u64 = 60_000_000_000;

pub(super) struct Brokers {
    plan: Arc<Plan>,
    topics: Topics,
    versions: Versions,
    /// The number of lookups so far. It selects the broker for the next lookup, round-robin.
    lookups: usize,
    next_lookup_ns: u64,
    next_connect_ns: BTreeMap<i32, u64>,
    avoided_until_ns: BTreeMap<i32, u64>,
}

impl Brokers {
    pub(super) fn new(plan: &Arc<Plan>, bootstrap: &Wire) -> Self {
        Self {
            plan: plan.clone(),
            topics: plan.topics.clone(),
            versions: bootstrap.versions().clone(),
            lookups: 0,
            next_lookup_ns: 0,
            next_connect_ns: BTreeMap::new(),
            avoided_until_ns: BTreeMap::new(),
        }
    }

    /// Returns the broker id of the partition's leader, or -1 if it has none.
    pub(super) fn leader(&self, partition: u32) -> i32 {
        self.topics.leaders[partition as usize]
    }

    /// The highest version up to `max` that the brokers offer.
    pub(super) fn version<R: Request>(&self, max: i16) -> Result<i16> {
        wire::agreed_version(&self.versions, R::KEY, R::VERSIONS.min, max)
    }

    /// Keeps metadata lookups away from a broker that has failed. If that broker is frozen, each lookup there would
    /// block the thread, and with it the healthy partitions.
    pub(super) fn avoid_for_lookups(&mut self, broker: i32) {
        self.avoided_until_ns.insert(broker, now_ns() + AVOID_FAILED_BROKER_NS);
    }

    /// Opens a blocking connection to the next broker, round-robin, that has not failed recently. If all have, it takes
    /// the one whose failure is oldest.
    pub(super) fn connect_to_any(&mut self) -> Result<Wire> {
        self.lookups += 1;
        self.avoided_until_ns.retain(|_, until_ns| *until_ns > now_ns());
        let known = &self.topics.brokers;
        let in_turn = known.iter().cycle().skip(self.lookups % known.len()).take(known.len());
        let (&id, address) =
            in_turn.min_by_key(|(id, _)| self.avoided_until_ns.get(id)).context("no broker is known")?;
        let wire = Wire::greet_within(address, ANSWER_TIME_MAX, CLIENT_ID, &self.plan.options.login());
        wire.inspect_err(|_| self.avoid_for_lookups(id))
    }

    /// Looks up the partitions' leaders again, unless the pause after the previous lookup is not over.
    pub(super) fn refresh_leaders(&mut self) {
        let began_ns = now_ns();
        if began_ns < self.next_lookup_ns {
            return;
        }
        for _ in 0..self.topics.brokers.len() {
            let found = self.connect_to_any().and_then(|mut wire| topic::lookup(&mut wire, &self.topics.names, false));
            if let Ok(Some(found)) = found {
                // Brokers are added but never forgotten: one that is down now may be the only one that answers later.
                self.topics.brokers.extend(found.brokers.clone());
                for (partition, leader) in (0..).zip(&mut self.topics.leaders) {
                    let (name, index) = self.plan.topics.locate(partition);
                    *leader = found.partition_number(name, index).map_or(-1, |number| found.leaders[number as usize]);
                }
                break;
            }
        }
        self.next_lookup_ns = next_attempt_ns(began_ns);
    }

    pub(super) fn connect<Kind>(&mut self, broker: i32) -> Result<Connection<Kind>> {
        let began_ns = now_ns();
        ensure!(self.next_connect_ns.get(&broker) <= Some(&began_ns), "broker {broker} has just failed");
        let connection = self.connect_to(self.topics.brokers.get(&broker).context("a partition has no leader")?);
        if connection.is_err() {
            self.next_connect_ns.insert(broker, next_attempt_ns(began_ns));
        }
        connection
    }

    pub(super) fn connect_to<Kind>(&self, address: &str) -> Result<Connection<Kind>> {
        let stream = wire::open(address, wire::CONNECT_TIMEOUT, ANSWER_TIME_MAX, CLIENT_ID, &self.plan.options.login());
        Connection::new(stream.with_context(|| format!("cannot connect to {address}"))?)
    }
}

/// Returns the earliest time at which to repeat a blocking call that began at `began_ns` and has just ended.
fn next_attempt_ns(began_ns: u64) -> u64 {
    let now_ns = now_ns();
    now_ns + (now_ns - began_ns).max(BACKOFF_NS / 2)
}
