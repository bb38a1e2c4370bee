//! Measures the latency of a producer with acks=-1 that sends 1 kB every millisecond.

use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};

use super::background::Stop;
use super::load::config;

const PHASE: Duration = Duration::from_secs(5);

/// The latencies of the records that were acknowledged in the current phase.
#[derive(Default)]
pub(crate) struct Waits(Mutex<Vec<Duration>>);

impl ClientContext for Waits {}

impl ProducerContext for Waits {
    type DeliveryOpaque = Box<Instant>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<Instant>) {
        let wait = if result.is_ok() { sent.elapsed() } else { Duration::MAX };
        self.0.lock().expect("no holder panics").push(wait);
    }
}

impl Waits {
    /// Measures one phase, and returns the 99th percentile of its latencies in ms.
    pub(crate) fn p99_ms(&self) -> f64 {
        // Discard the first samples, which the previous phase may still affect.
        thread::sleep(Duration::from_millis(200));
        self.p99_ms_during(|| thread::sleep(PHASE))
    }

    pub(crate) fn p99_ms_during(&self, phase: impl FnOnce()) -> f64 {
        self.0.lock().expect("no holder panics").clear();
        phase();
        let mut waits = std::mem::take(&mut *self.0.lock().expect("no holder panics"));
        waits.sort_unstable();
        assert_ne!(waits.last(), Some(&Duration::MAX), "a record was refused");
        waits[waits.len() * 99 / 100].as_secs_f64() * 1e3
    }
}

/// Produces to `topic`, and calls `measure` after one phase of warming up.
pub(crate) fn while_producing<T>(bootstrap: &str, topic: &str, measure: impl FnOnce(&Waits) -> T) -> T {
    let mut settings = config(bootstrap);
    settings.set("acks", "-1").set("linger.ms", "0");
    let producer: ThreadedProducer<Waits> = settings.create_with_context(Waits::default()).expect("valid settings");
    let stop = Stop::default();
    thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.is_requested() {
                let record: BaseRecord<'_, [u8], [u8], Box<Instant>> =
                    BaseRecord::with_opaque_to(topic, Box::new(Instant::now()));
                producer.send(record.payload(&[b'.'; 1_000])).map_err(|(error, _)| error).expect("there is room");
                thread::sleep(Duration::from_millis(1));
            }
        });
        let _guard = stop.on_drop();
        producer.context().p99_ms();
        measure(producer.context())
    })
}
