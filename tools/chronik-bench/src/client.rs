//! The clients that send the load: librdkafka, or raw sockets. Both use the same load, recorder and ledger.
//!
//! Invariants: all clients connect before the measurement window is set, so connection setup is not measured.
//! Not here: when to send (`load`), what counts (`figures`).

pub(crate) mod librdkafka;
pub(crate) mod raw;

use std::sync::Arc;

use anyhow::Result;
use kafka_client::Settings;
use kafka_client::wire::Wire;

use crate::audit::Ledger;
use crate::figures::SharedRecorder;
use crate::load::{Load, Window};
use crate::options::{ClientKind, Options};
use crate::payload::{BODIES_DEFAULT, Payloads};
use crate::topic::Topic;

pub(crate) const CLIENT_ID: &str = "chronik-bench";

/// Connects to the first of `host:port,...` that answers, for occasional requests.
pub(crate) fn connect(addresses: &str, login: &Settings) -> Result<Wire> {
    Wire::greet_with(addresses, CLIENT_ID, login)
}

pub(crate) fn bootstrap(options: &Options) -> Result<Wire> {
    connect(&options.bootstrap_servers, &options.login())
}

/// Returns the reason if the bootstrap servers refuse to serve a client that does not log in, else `error`.
pub(crate) fn explain(error: anyhow::Error, options: &Options) -> anyhow::Error {
    let wire = options.login().credentials().is_none().then(|| bootstrap(options).ok()).flatten();
    wire.and_then(Wire::explain_close).map_or(error, Into::into)
}

pub(crate) struct Plan {
    pub options: Options,
    pub topic: Topic,
    pub payloads: Payloads,
    /// Random id that marks this run's records.
    pub run: u32,
}

impl Plan {
    pub(crate) fn new(options: &Options, topic: Topic) -> Self {
        let bodies = match options.client {
            ClientKind::Raw => raw::bodies(options),
            ClientKind::Librdkafka => BODIES_DEFAULT,
        };
        let payloads = Payloads::new(options.seed, options.message_size, bodies, options.carries_identity());
        Self { options: options.clone(), topic, payloads, run: rand::random() }
    }
}

pub(crate) enum Sender {
    Librdkafka(librdkafka::Producer),
    Raw(Box<raw::Client>),
}

pub(crate) struct Finished {
    /// Acknowledged records; empty unless the run is audited.
    pub ledger: Ledger,
    pub stopped_ns: u64,
}

impl Sender {
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        Ok(match plan.options.client {
            ClientKind::Librdkafka => Self::Librdkafka(librdkafka::Producer::connect(plan, thread)?),
            ClientKind::Raw => Self::Raw(Box::new(raw::Client::connect(plan, thread)?)),
        })
    }

    /// Sends until the load is done, then waits for the outstanding responses, with a timeout.
    pub(crate) fn run(self, load: Load, window: Window, recorder: &SharedRecorder) -> Result<Finished> {
        match self {
            Self::Librdkafka(producer) => Ok(producer.run(load, window, recorder)),
            Self::Raw(client) => client.run(load, recorder),
        }
    }
}
