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

use super::RETRY_BACKOFF_NS;
use crate::client::connection::Connection;
use crate::client::{CLIENT_ID, Plan};
use crate::clock::now_ns;
use crate::topic::{self, Topics};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long metadata lookups avoid a broker that has failed.
const AVOID_FAILED_BROKER_NS: u64 = 60_000_000_000;

pub(super) struct ClusterMetadata {
    plan: Arc<Plan>,
    topics: Topics,
    api_versions: Versions,
    /// The number of lookups so far. It selects the broker for the next lookup, round-robin.
    lookup_count: usize,
    lookup_backoff_until_ns: u64,
    connect_backoff_until_ns: BTreeMap<i32, u64>,
    lookups_avoid_until_ns: BTreeMap<i32, u64>,
}

impl ClusterMetadata {
    pub(super) fn new(plan: &Arc<Plan>, bootstrap: &Wire) -> Self {
        Self {
            plan: plan.clone(),
            topics: plan.topics.clone(),
            api_versions: bootstrap.versions().clone(),
            lookup_count: 0,
            lookup_backoff_until_ns: 0,
            connect_backoff_until_ns: BTreeMap::new(),
            lookups_avoid_until_ns: BTreeMap::new(),
        }
    }

    /// Returns the broker id of the partition's leader, or -1 if it has none.
    pub(super) fn leader(&self, partition: u32) -> i32 {
        self.topics.leaders[partition as usize]
    }

    /// The highest version up to `max` that the brokers offer.
    pub(super) fn agreed_version<R: Request>(&self, max: i16) -> Result<i16> {
        wire::agreed_version(&self.api_versions, R::KEY, R::VERSIONS.min, max)
    }

    /// Sends metadata lookups to other brokers for a while, because this broker has failed. Lookups are blocking calls,
    /// so a lookup at a frozen broker would stall the thread, and with it the traffic to healthy partitions.
    pub(super) fn avoid_for_lookups(&mut self, broker: i32) {
        self.lookups_avoid_until_ns.insert(broker, now_ns() + AVOID_FAILED_BROKER_NS);
    }

    /// Opens a blocking connection to the next broker, round-robin, that has not failed recently. If all have, it takes
    /// the one whose failure is oldest.
    pub(super) fn connect_to_any_broker(&mut self) -> Result<Wire> {
        self.lookup_count += 1;
        self.lookups_avoid_until_ns.retain(|_, until_ns| *until_ns > now_ns());
        let known = &self.topics.brokers;
        let in_turn = known.iter().cycle().skip(self.lookup_count % known.len()).take(known.len());
        let (&id, address) =
            in_turn.min_by_key(|(id, _)| self.lookups_avoid_until_ns.get(id)).context("no broker is known")?;
        let wire = Wire::greet_within(address, RESPONSE_TIMEOUT, CLIENT_ID, &self.plan.options.login());
        wire.inspect_err(|_| self.avoid_for_lookups(id))
    }

    /// Asks a broker for the partitions' current leaders. Does nothing during the backoff that follows the previous
    /// lookup.
    pub(super) fn refresh_leaders(&mut self) {
        let began_ns = now_ns();
        if began_ns < self.lookup_backoff_until_ns {
            return;
        }
        for _ in 0..self.topics.brokers.len() {
            let found =
                self.connect_to_any_broker().and_then(|mut wire| topic::lookup(&mut wire, &self.topics.names, false));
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
        self.lookup_backoff_until_ns = backoff_end_ns(began_ns);
    }

    pub(super) fn connect<Kind>(&mut self, broker: i32) -> Result<Connection<Kind>> {
        let began_ns = now_ns();
        ensure!(self.connect_backoff_until_ns.get(&broker) <= Some(&began_ns), "broker {broker} has just failed");
        let connection = self.connect_to(self.topics.brokers.get(&broker).context("a partition has no leader")?);
        if connection.is_err() {
            self.connect_backoff_until_ns.insert(broker, backoff_end_ns(began_ns));
        }
        connection
    }

    pub(super) fn connect_to<Kind>(&self, address: &str) -> Result<Connection<Kind>> {
        let stream =
            wire::open(address, wire::CONNECT_TIMEOUT, RESPONSE_TIMEOUT, CLIENT_ID, &self.plan.options.login());
        Connection::new(stream.with_context(|| format!("cannot connect to {address}"))?)
    }
}

/// Returns the earliest time at which to repeat a blocking call that has just ended. The backoff is at least as long as
/// the call took, so that repeating a slow call blocks the thread for at most half of the time.
fn backoff_end_ns(call_began_ns: u64) -> u64 {
    let now_ns = now_ns();
    now_ns + (now_ns - call_began_ns).max(RETRY_BACKOFF_NS / 2)
}
