//! What the clients of one thread know about the cluster, and how they connect to it and send requests.
//!
//! Invariants: lookups and connects block the thread, so they happen only at the start and after a failure, and each
//!   is followed by a pause that is at least as long.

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
const SUSPICION_NS: u64 = 60_000_000_000;

pub(super) struct Brokers {
    plan: Arc<Plan>,
    topics: Topics,
    versions: Versions,
    /// Counts the lookups, which go to the brokers in turn.
    lookups: usize,
    next_lookup_ns: u64,
    next_connect_ns: BTreeMap<i32, u64>,
    suspected_until_ns: BTreeMap<i32, u64>,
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
            suspected_until_ns: BTreeMap::new(),
        }
    }

    /// -1 if there is none.
    pub(super) fn leader(&self, partition: u32) -> i32 {
        self.topics.leaders[partition as usize]
    }

    /// The highest version up to `max` that the brokers offer.
    pub(super) fn version<R: Request>(&self, max: i16) -> Result<i16> {
        wire::agreed_version(&self.versions, R::KEY, R::VERSIONS.min, max)
    }

    /// Keeps lookups away from a broker that has failed. If it is frozen, each would hold up the healthy partitions.
    pub(super) fn suspect(&mut self, broker: i32) {
        self.suspected_until_ns.insert(broker, now_ns() + SUSPICION_NS);
    }

    /// A blocking connection to the next broker in turn that is not suspected, or else to the one that failed first.
    pub(super) fn any(&mut self) -> Result<Wire> {
        self.lookups += 1;
        self.suspected_until_ns.retain(|_, until_ns| *until_ns > now_ns());
        let known = &self.topics.brokers;
        let in_turn = known.iter().cycle().skip(self.lookups % known.len()).take(known.len());
        let (&id, address) =
            in_turn.min_by_key(|(id, _)| self.suspected_until_ns.get(id)).context("no broker is known")?;
        let wire = Wire::greet_within(address, ANSWER_TIME_MAX, CLIENT_ID, &self.plan.options.login());
        wire.inspect_err(|_| self.suspect(id))
    }

    /// Looks the leaders up again, unless it has just done so.
    pub(super) fn refresh(&mut self) {
        let began_ns = now_ns();
        if began_ns < self.next_lookup_ns {
            return;
        }
        for _ in 0..self.topics.brokers.len() {
            let found = self.any().and_then(|mut wire| topic::lookup(&mut wire, &self.topics.names, false));
            if let Ok(Some(found)) = found {
                // A broker that is down now may be the only one that answers later.
                self.topics.brokers.extend(found.brokers.clone());
                for (partition, leader) in (0..).zip(&mut self.topics.leaders) {
                    let (name, index) = self.plan.topics.locate(partition);
                    *leader = found.number(name, index).map_or(-1, |number| found.leaders[number as usize]);
                }
                break;
            }
        }
        self.next_lookup_ns = after_pause(began_ns);
    }

    pub(super) fn connect<Kind>(&mut self, broker: i32) -> Result<Connection<Kind>> {
        let began_ns = now_ns();
        ensure!(self.next_connect_ns.get(&broker) <= Some(&began_ns), "broker {broker} has just failed");
        let connection = self.connect_to(self.topics.brokers.get(&broker).context("a partition has no leader")?);
        if connection.is_err() {
            self.next_connect_ns.insert(broker, after_pause(began_ns));
        }
        connection
    }

    pub(super) fn connect_to<Kind>(&self, address: &str) -> Result<Connection<Kind>> {
        let stream = wire::open(address, wire::CONNECT_TIMEOUT, ANSWER_TIME_MAX, CLIENT_ID, &self.plan.options.login());
        Connection::new(stream.with_context(|| format!("cannot connect to {address}"))?)
    }
}

fn after_pause(began_ns: u64) -> u64 {
    let now_ns = now_ns();
    now_ns + (now_ns - began_ns).max(BACKOFF_NS / 2)
}
