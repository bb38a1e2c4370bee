//! The clients of a run: librdkafka, a model of Java's client, or raw sockets. All use the same load, recorder and ledger.
//!
//! Invariants: all clients are made before the measurement window is set, so their setup is not measured.
//! Not here: when to send (`load`), what counts (`figures`).

mod connection;
pub(crate) mod consumer;
pub(crate) mod java_like;
pub(crate) mod librdkafka;
mod raw;
mod source;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_client::Settings;
use kafka_client::wire::Wire;

use crate::audit::Ledger;
use crate::clock::{nanoseconds, now_ns};
use crate::figures::SharedRecorder;
use crate::interrupt;
use crate::load::{Load, Window};
use crate::options::{ClientKind, Options};
use crate::payload::Payloads;
use crate::topic::Topics;
use crate::traffic::Traffic;

/// How long a client keeps waiting for responses after `--timeout` is over.
const DRAIN_GRACE_AFTER_TIMEOUT: Duration = Duration::from_secs(5);
/// What [`Plan::silence_max`] allows beyond the times that the options name. A cluster fails over within this time.
const SILENCE_GRACE: Duration = Duration::from_secs(10);
pub(crate) const CLIENT_ID: &str = "chronik-bench";

/// Connects to the first of `host:port,...` that answers, for occasional requests.
pub(crate) fn connect(addresses: &str, login: &Settings) -> Result<Wire> {
    Wire::greet_with(addresses, CLIENT_ID, login)
}

pub(crate) fn bootstrap(options: &Options) -> Result<Wire> {
    connect(&options.bootstrap_servers, &options.login())
}

/// Replaces the error of a failed run with a hint to log in, if the user gave no credentials and the bootstrap server
/// requires SASL. Such a server closes the connection without giving a reason. In all other cases returns `error`
/// unchanged.
pub(crate) fn explain(error: anyhow::Error, options: &Options) -> anyhow::Error {
    let wire = options.login().credentials().is_none().then(|| bootstrap(options).ok()).flatten();
    wire.and_then(Wire::explain_close).map_or(error, Into::into)
}

/// What all clients of one run share: the options, the topics and the record values.
pub(crate) struct Plan {
    pub options: Options,
    pub topics: Topics,
    pub payloads: Payloads,
    /// Random id that marks this run's records.
    pub run: u32,
}

impl Plan {
    pub(crate) fn new(options: &Options, topics: Topics) -> Self {
        let distinct_value_count = (options.client == ClientKind::Raw).then(|| raw::distinct_value_count(options));
        Self {
            options: options.clone(),
            topics,
            payloads: Payloads::new(options, distinct_value_count),
            run: rand::random(),
        }
    }

    /// Fails if the thread that has this recorder must stop waiting for the brokers: the user has interrupted the run,
    /// or the run counts records and has gone too long without a response. A run with a duration ends by itself.
    pub(crate) fn check_may_wait(&self, recorder: &SharedRecorder) -> Result<()> {
        interrupt::check()?;
        if self.options.records.is_some() {
            let silence = Duration::from_nanos(recorder.lock().silence_ns(now_ns()));
            ensure!(silence < self.silence_max(), "no broker has accepted a request for {} s", silence.as_secs());
        }
        Ok(())
    }

    /// The time in which a thread's next request becomes due and is sent, and in which two requests in a row time out.
    fn silence_max(&self) -> Duration {
        let options = &self.options;
        let records_of_all_threads = options.records_per_request() as f64 * f64::from(options.threads);
        let interval_s = options.rate().map_or(0.0, |rate| records_of_all_threads / rate);
        let waits_s = interval_s + options.linger_ms / 1e3 + 2.0 * options.timeout.as_secs_f64();
        Duration::try_from_secs_f64(waits_s).unwrap_or(Duration::MAX).saturating_add(SILENCE_GRACE)
    }

    /// Returns the numbers of the producers that the given sending thread serves.
    fn producers_of_thread(&self, thread: u32) -> impl Iterator<Item = u32> + use<> {
        (thread..self.options.producers()).step_by(self.options.threads as usize)
    }

    /// Returns the time until which a client that stops sending now waits for its outstanding responses.
    fn drain_deadline_ns(&self) -> u64 {
        now_ns() + nanoseconds(self.options.timeout + DRAIN_GRACE_AFTER_TIMEOUT)
    }
}

/// At the end of a run with a fixed rate (an open loop), tells the recorder of the records that were due and never
/// sent. Does nothing for a closed loop.
fn count_unsent_records(load: &Load, recorder: &SharedRecorder) {
    if let Load::Open(open) = load {
        let mut recorder = recorder.lock();
        let now_ns = now_ns();
        open.clone().unsent().for_each(|(due_ns, count)| recorder.on_unsent(due_ns, now_ns, count));
    }
}

/// The producers of one thread.
pub(crate) enum Sender {
    Librdkafka(librdkafka::Producers),
    JavaLike(Box<java_like::Producers>),
    Raw(Box<raw::Client>),
}

/// What the producers of one thread report when they have finished.
pub(crate) struct SenderOutcome {
    /// Acknowledged records; empty unless the run is audited.
    pub ledger: Ledger,
    pub traffic: Traffic,
    /// When the thread stopped sending, before it waited for the outstanding responses.
    pub stopped_ns: u64,
}

impl Sender {
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        Ok(match plan.options.client {
            ClientKind::Librdkafka => Self::Librdkafka(librdkafka::Producers::connect(plan, thread)?),
            ClientKind::JavaLike => Self::JavaLike(Box::new(java_like::Producers::connect(plan, thread)?)),
            ClientKind::Raw => Self::Raw(Box::new(raw::Client::connect(plan, thread)?)),
        })
    }

    /// Sends until the load is done, then waits for the outstanding responses, with a timeout.
    pub(crate) fn run(self, load: Load, window: Window, recorder: &SharedRecorder) -> Result<SenderOutcome> {
        match self {
            Self::Librdkafka(producers) => producers.run(load, window, recorder),
            Self::JavaLike(producers) => producers.run(load, recorder),
            Self::Raw(client) => client.run(load, recorder),
        }
    }
}
