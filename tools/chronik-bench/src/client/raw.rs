//! The raw client: encodes its batches once, and sends them over non-blocking sockets. Each thread serves all its
//! connections, and uses almost no CPU time.
//!
//! Owns: connecting, and the loop that sends, writes, waits and reads.
//! Invariants: every request is answered, fails, or is lost with its connection. Failed requests are counted, and not
//!   retried. After a failure the client pauses, then looks up the leaders again.
//! Not here: encoding (`batch`, `request`), the order of partitions (`routes`),
//!   sending (`send`), handling of answers (`answer`).
//! Why: a real client on the same cores would limit the figures.

mod answer;
mod batch;
mod lane;
mod request;
mod routes;
mod send;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use kafka_client::wire;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};

use self::batch::Batch;
use self::lane::BrokerConnection;
use self::request::Produce;
use self::routes::Routes;
use super::connection::{Connection, READ_BUFFER_BYTES};
use super::{Plan, SenderOutcome, count_unsent_records};
use crate::audit::Ledger;
use crate::client::{CLIENT_ID, bootstrap};
use crate::clock::{nanoseconds, now_ns, unix_ms};
use crate::figures::SharedRecorder;
use crate::load::{Load, Step};
use crate::options::{Acks, Options};
use crate::sys;
use crate::topic::{self, Topics};
use crate::traffic::Traffic;

const BATCHES: u64 = 16;
const BATCHES_BYTES: u64 = 32 << 20;
/// Pause in sending after a failure.
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum time to wait for socket events before checking again whether a request is due.
const SOCKET_WAIT_NS_MAX: u64 = 20_000_000;
/// Number of audit ids reserved for each thread. Every connection gets a new id, even when it replaces a failed one.
const AUDIT_IDS_PER_THREAD: u32 = 1 << 20;

/// Number of distinct values in a run of the raw client: one for each record of each distinct batch.
pub(crate) fn distinct_value_count(options: &Options) -> u64 {
    distinct_batches(options) * u64::from(options.batch_records)
}

fn distinct_batches(options: &Options) -> u64 {
    let batch_bytes = u64::from(options.batch_records) * (u64::from(options.message_size.max) + 8);
    (BATCHES_BYTES / batch_bytes).clamp(1, BATCHES)
}

pub(crate) struct Client {
    plan: Arc<Plan>,
    produce: Produce,
    probe: BytesMut,
    batches: Vec<Batch>,
    routes: Routes,
    connections: Vec<BrokerConnection>,
    /// For each broker, the index in `connections` at which the round-robin search for a usable connection starts.
    next_index_by_broker: BTreeMap<i32, usize>,
    unused_audit_ids: Range<u32>,
    read_buffer: Vec<u8>,
    in_flight_max: usize,
    /// Number of records that are awaiting a response. A probe request counts as one record.
    outstanding_records: u64,
    paused_until_ns: u64,
    /// Whether the client must look up the leaders again and reopen lost connections.
    stale: bool,
    ledger: Ledger,
    traffic: Traffic,
}

impl Client {
    /// Encodes the batches and connects to every broker that leads a partition.
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        let options = &plan.options;
        let wire = bootstrap(options)?;
        let min = request::VERSION_MIN;
        let max = request::VERSION_MAX;
        let produce = Produce {
            version: wire::agreed_version(wire.versions(), ApiKey::Produce as i16, min, max)?,
            acks: options.acks.code(),
            timeout_ms: i32::try_from(options.timeout.as_millis()).unwrap_or(i32::MAX),
            topic: plan.topics.names[0].clone(),
        };
        let mut client = Self {
            plan: plan.clone(),
            produce,
            probe: wire::encode(&ApiVersionsRequest::default(), 0, 0, CLIENT_ID)?,
            batches: encode_batches(plan),
            routes: Routes::new(&plan.topics.leaders, options.partitions_per_request),
            connections: Vec::new(),
            next_index_by_broker: BTreeMap::new(),
            unused_audit_ids: thread * AUDIT_IDS_PER_THREAD..(thread + 1) * AUDIT_IDS_PER_THREAD,
            read_buffer: vec![0; READ_BUFFER_BYTES],
            in_flight_max: options.in_flight.map_or(usize::MAX, |requests| requests as usize),
            outstanding_records: 0,
            paused_until_ns: 0,
            stale: false,
            ledger: Ledger::default(),
            traffic: Traffic::default(),
        };
        client.routes.start_at(thread as usize);
        client.open_missing_connections(&plan.topics)?;
        Ok(client)
    }

    fn open_missing_connections(&mut self, topic: &Topics) -> Result<()> {
        for broker in topic.leaders.iter().collect::<BTreeSet<_>>() {
            let address = topic.brokers.get(broker).context("a leader without an address")?;
            let have = self.connections.iter().filter(|it| it.broker == *broker).count();
            for _ in have..self.plan.options.connections as usize {
                let audit_id = self.unused_audit_ids.next().context("connected too often")?;
                let stream = wire::secure(address, wire::CONNECT_TIMEOUT, CLIENT_ID, &self.plan.options.login())?;
                let next_audit_sequences = vec![0; self.plan.topics.partitions() as usize];
                self.connections.push(BrokerConnection {
                    connection: Connection::new(stream)?,
                    broker: *broker,
                    audit_id,
                    next_audit_sequences,
                });
            }
        }
        Ok(())
    }

    /// See [`super::Sender::run`].
    pub(crate) fn run(mut self, mut load: Load, recorder: &SharedRecorder) -> Result<SenderOutcome> {
        sys::wake_on_time();
        let stopped_ns = loop {
            let timeout_ns = match self.send_due(&mut load, recorder) {
                Step::Done => break now_ns(),
                Step::Send { .. } => 0,
                Step::AwaitTime(at_ns) => at_ns.saturating_sub(now_ns()).min(SOCKET_WAIT_NS_MAX),
                Step::AwaitAnswer => SOCKET_WAIT_NS_MAX,
            };
            self.send_and_receive(timeout_ns, recorder)?;
            if self.stale && now_ns() >= self.paused_until_ns {
                self.refresh();
            }
        };
        let deadline_ns = self.plan.drain_deadline_ns();
        while self.connections.iter().any(|it| !it.connection.in_flight.is_empty()) && now_ns() < deadline_ns {
            self.send_and_receive(SOCKET_WAIT_NS_MAX, recorder)?;
        }
        self.close(&load, recorder);
        Ok(SenderOutcome { ledger: self.ledger, traffic: self.traffic, stopped_ns })
    }

    /// At the end of the run, counts unanswered requests as failures, and the open loop's remaining records as unsent.
    fn close(&mut self, load: &Load, recorder: &SharedRecorder) {
        for connection_index in (0..self.connections.len()).rev() {
            self.give_up(connection_index, "NotAnswered", recorder);
        }
        count_unsent_records(load, recorder);
    }

    /// Writes queued requests, waits for the sockets, and reads answers. Connections that fail are dropped.
    fn send_and_receive(&mut self, timeout_ns: u64, recorder: &SharedRecorder) -> Result<()> {
        self.plan.check_may_wait(recorder)?;
        for connection_index in (0..self.connections.len()).rev() {
            if let Err(error) = self.connections[connection_index].connection.write() {
                self.on_connection_error(connection_index, &error, recorder);
            }
        }
        let unanswered = self.plan.options.acks == Acks::None;
        let timeout_ns = if unanswered && self.take_written(recorder) { 0 } else { timeout_ns };
        let interests = self.connections.iter().map(|it| it.connection.interest()).collect();
        let sockets = sys::wait(interests, timeout_ns).context("cannot wait for sockets")?;
        // Goes backwards, because dropping a connection shifts the indexes of those after it.
        for (connection_index, ready) in sockets.into_iter().enumerate().rev() {
            if (ready.read || ready.write)
                && let Err(error) = self.receive(connection_index, &ready, recorder)
            {
                self.on_connection_error(connection_index, &error, recorder);
            }
        }
        Ok(())
    }

    fn on_connection_error(&mut self, connection_index: usize, error: &anyhow::Error, recorder: &SharedRecorder) {
        eprintln!("chronik-bench: raw connection to broker {}: {error:#}", self.connections[connection_index].broker);
        self.give_up(connection_index, "ConnectionLost", recorder);
        self.pause();
    }

    /// Drops a connection; its unanswered records count as failures with this `code`.
    fn give_up(&mut self, connection_index: usize, code: &str, recorder: &SharedRecorder) {
        let connection = self.connections.remove(connection_index).connection;
        for request in &connection.in_flight {
            self.outstanding_records -= request.kind.record_count_or_one();
            if request.kind.record_count() > 0 {
                recorder.lock().on_failure(code, request.kind.record_count());
            }
        }
    }

    /// Stops sending for a moment; then the leaders are looked up again.
    fn pause(&mut self) {
        self.paused_until_ns = now_ns() + nanoseconds(PAUSE);
        self.stale = true;
    }

    /// Looks up the leaders and opens any missing connections. Blocks, with a timeout. If it fails, the main loop
    /// retries after a pause.
    fn refresh(&mut self) {
        let found = bootstrap(&self.plan.options)
            .and_then(|mut wire| topic::lookup(&mut wire, &self.plan.topics.names, false))
            .ok()
            .flatten()
            .filter(|topic| topic.all_have_leaders() && topic.partitions() == self.plan.topics.partitions());
        let connected = found.is_some_and(|topic| {
            self.routes = Routes::new(&topic.leaders, self.plan.options.partitions_per_request);
            self.open_missing_connections(&topic).is_ok()
        });
        self.stale = !connected;
        if self.stale {
            self.paused_until_ns = now_ns() + nanoseconds(PAUSE);
        }
    }
}

fn encode_batches(plan: &Plan) -> Vec<Batch> {
    let per_batch = u64::from(plan.options.batch_records);
    let timestamp_ms = unix_ms();
    let encode = |batch: u64| {
        let values: Vec<&[u8]> =
            (batch * per_batch..(batch + 1) * per_batch).map(|record| plan.payloads.value_template(record)).collect();
        Batch::encode(values.into_iter(), timestamp_ms)
    };
    (0..distinct_batches(&plan.options)).map(encode).collect()
}
