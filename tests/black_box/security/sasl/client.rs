//! Clients for any mechanism: single messages on a [`Wire`], librdkafka and kcat.

use std::error::Error;
use std::io::Read;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use harness::requests;
use kafka_protocol::messages::{MetadataRequest, SaslHandshakeResponse};
use rdkafka::client::OAuthToken;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Statistics};

use crate::support::clients::{program, run};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::{Wire, frame};

pub(crate) const UNSUPPORTED_MECHANISM: i16 = 33;
pub(crate) const ILLEGAL_STATE: i16 = 34;
pub(crate) const FAILED: i16 = 58;

#[derive(Debug)]
pub(crate) struct Answer {
    pub code: i16,
    /// The mechanism's message, or the error message.
    pub text: String,
    pub lifetime_ms: i64,
}

impl Wire {
    pub(crate) fn handshake(&mut self, mechanism: &'static str, version: i16) -> SaslHandshakeResponse {
        self.ask(&requests::sasl_handshake(mechanism), version)
    }

    pub(crate) fn began(mut self, mechanism: &'static str, version: i16) -> Wire {
        assert_eq!(self.handshake(mechanism, version).error_code, 0);
        self
    }

    pub(crate) fn say(&mut self, message: &str) -> Answer {
        let response = self.ask(&requests::sasl_authenticate(message.to_owned()), 2);
        let text = match response.error_code {
            0 => String::from_utf8_lossy(&response.auth_bytes).into(),
            _ => response.error_message.unwrap_or_default().to_string(),
        };
        Answer { code: response.error_code, text, lifetime_ms: response.session_lifetime_ms }
    }

    /// Sends a message that the broker must refuse with a reason before it closes the connection. Returns the reason.
    #[track_caller]
    pub(crate) fn refusal(mut self, message: &str) -> String {
        let answer = self.say(message);
        assert!(answer.code == FAILED && !answer.text.is_empty(), "{answer:?}");
        assert!(self.is_closed());
        answer.text
    }

    /// A message and its answer after handshake v0. `None`: the broker has closed the connection.
    pub(crate) fn say_bare(&mut self, message: &str) -> Option<String> {
        self.send_raw(&frame(message.as_bytes())).ok()?;
        // `receive_raw` refuses an empty frame. SAFETY: `self` keeps the descriptor open.
        let socket = unsafe { BorrowedFd::borrow_raw(self.as_raw_fd()) }.try_clone_to_owned().expect("a descriptor");
        let (mut stream, mut length, mut answer) = (std::net::TcpStream::from(socket), [0; 4], String::new());
        stream.read_exact(&mut length).ok()?;
        stream.take(u32::from_be_bytes(length).into()).read_to_string(&mut answer).ok().map(|_| answer)
    }

    /// Whether the broker answers a request that needs a login.
    pub(crate) fn is_served(&mut self) -> bool {
        self.try_ask(&MetadataRequest::default(), 9).is_some()
    }
}

/// Panics unless kcat fails, and blames its credentials instead of the network.
pub(crate) fn kcat_refusal(bootstrap: &str, properties: &[String]) {
    let mut kcat = program("kcat");
    kcat.args(["-C", "-t", "any", "-m", "2", "-b", bootstrap]).args(properties.iter().flat_map(|one| ["-X", one]));
    let output = run(&mut kcat, b"", LIMIT);
    assert!(!output.status.success() && output.stderr.contains("SASL authentication error"), "{}", output.stderr);
}

pub(crate) struct Librdkafka(BaseProducer<Observer>);

#[derive(Default)]
struct Observer {
    token: Option<String>,
    delivered: AtomicU64,
    reports: AtomicU64,
    connects: AtomicU64,
}

impl Librdkafka {
    pub(crate) fn new(bootstrap: &str, properties: &[String], token: Option<String>) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", bootstrap).set("statistics.interval.ms", "100");
        for (name, value) in properties.iter().filter_map(|property| property.split_once('=')) {
            config.set(name, value);
        }
        Self(config.create_with_context(Observer { token, ..Observer::default() }).expect("valid properties"))
    }

    /// Produces records, and waits until the broker has acknowledged them.
    pub(crate) fn deliver(&self, topic: &str, records: u64) {
        for _ in 0..records {
            self.0.send(BaseRecord::<(), str>::to(topic).payload("record")).expect("room in the queue");
        }
        self.await_increase("the records are delivered", &self.observer().delivered, records);
    }

    /// How often it has connected to the broker that the metadata names.
    pub(crate) fn connects(&self) -> u64 {
        self.await_increase("fresh statistics", &self.observer().reports, 2);
        self.observer().connects.load(Relaxed)
    }

    /// The counters change only inside `poll`.
    fn await_increase(&self, what: &str, counter: &AtomicU64, by: u64) {
        let goal = counter.load(Relaxed) + by;
        eventually(LIMIT, what, || {
            self.0.poll(Duration::from_millis(10));
            (counter.load(Relaxed) >= goal).then_some(())
        });
    }

    fn observer(&self) -> &Observer {
        self.0.context()
    }
}

impl ClientContext for Observer {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        let token = self.token.clone().ok_or("no token")?;
        Ok(OAuthToken { token, principal_name: "unused".into(), lifetime_ms: i64::MAX / 2000 })
    }

    fn stats(&self, statistics: Statistics) {
        let named = statistics.brokers.values().filter(|broker| broker.nodeid >= 0);
        self.connects.store(named.filter_map(|broker| broker.connects).sum::<i64>().unsigned_abs(), Relaxed);
        self.reports.fetch_add(1, Relaxed);
    }
}

impl ProducerContext for Observer {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.delivered.fetch_add(result.is_ok().into(), Relaxed);
    }
}
