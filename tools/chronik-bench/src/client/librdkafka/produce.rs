//! Produces records with librdkafka. A thread sends through its producers round-robin.
//!
//! Invariants: every record is counted once: as answered, as failed, or as not answered when the wait is over.
//!   Closed loop: the thread that receives an acknowledgement sends the next records itself.
//!   Open loop: one thread sends on schedule and another receives the answers, so that neither delays the other.
//! Why: in a closed loop, the time to pass each answer to another thread would count as the broker's latency.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};

use super::callbacks::Callbacks;
use super::events::ProducerEvents;
use super::statistics::FinalReportWait;
use super::{error_name, producer_config};
use crate::audit::Ledger;
use crate::client::source::{Record, RecordGenerator};
use crate::client::{Plan, SenderOutcome, count_unsent};
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::load::{Load, Step, Window};
use crate::traffic::Traffic;
use crate::{interrupt, sys};

/// The longest time that a thread waits before it checks again whether the run is over.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// Delay before retrying a record that was refused because librdkafka's queue was full.
const QUEUE_FULL_PAUSE: Duration = Duration::from_micros(200);

type Producer = BaseProducer<Callbacks<Arc<DeliveryState>>>;

/// A record that was sent and is not answered yet.
pub(super) struct InFlightRecord {
    due_ns: u64,
    sequence: u64,
    lane: u32,
    partition: u32,
    bytes: u32,
}

pub(crate) struct Producers {
    plan: Arc<Plan>,
    producers: Vec<Producer>,
    sources: Vec<RecordGenerator>,
    deliveries: Arc<DeliveryState>,
}

/// The state that a thread's producers share with their delivery callbacks.
#[derive(Default)]
pub(super) struct DeliveryState {
    outstanding: AtomicU64,
    /// Where the delivery callbacks record their results. `None` after the run, so that records that were already
    /// counted as not answered are not counted again.
    recorders: Mutex<Option<DeliveryRecorders>>,
}

struct DeliveryRecorders {
    recorder: SharedRecorder,
    /// The acknowledged records. `None` unless the run is audited.
    ledger: Option<Ledger>,
}

impl Producers {
    /// Creates the producers, and fetches their topics' metadata.
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        let config = producer_config(plan)?;
        let deliveries = Arc::<DeliveryState>::default();
        let sources =
            Vec::from_iter(plan.producers_of_thread(thread).map(|producer| RecordGenerator::new(plan, producer)));
        let connect = |source: &RecordGenerator| {
            interrupt::check()?;
            let producer: Producer = config
                .create_with_context(Callbacks::new(deliveries.clone()))
                .context("cannot make a librdkafka producer")?;
            // With OAUTHBEARER, librdkafka does not connect before a poll has given it the token.
            producer.poll(Duration::from_millis(2));
            for partitions in source.partitions() {
                let (topic, _) = plan.topics.locate(partitions.start);
                let metadata = producer.client().fetch_metadata(Some(topic), Duration::from_secs(10));
                metadata.context("librdkafka cannot reach the brokers")?;
            }
            Ok(producer)
        };
        let producers = sources.iter().map(connect).collect::<Result<_>>()?;
        Ok(Self { plan: plan.clone(), producers, sources, deliveries })
    }

    /// See [`crate::client::Sender::run`].
    pub(crate) fn run(self, load: Load, window: Window, recorder: &SharedRecorder) -> Result<SenderOutcome> {
        let Self { plan, producers, sources, deliveries } = self;
        *deliveries.recorders() =
            Some(DeliveryRecorders { recorder: recorder.clone(), ledger: plan.options.audit.then(Ledger::default) });
        let record = Record::default();
        let mut send_loop = SendLoop {
            plan: &plan,
            producers: &producers,
            deliveries: &deliveries,
            recorder,
            sources,
            load,
            record,
            producer_index: 0,
        };
        match send_loop.load {
            Load::Closed(_) => send_loop.run_closed(),
            Load::Open(_) => send_loop.run_open(window),
        }
        let stopped_ns = now_ns();
        interrupt::check()?;

        let events = ProducerEvents::of(&producers);
        let deadline_ns = plan.drain_deadline_ns();
        while deliveries.outstanding() > 0 && now_ns() < deadline_ns {
            interrupt::check()?;
            events.serve(WAIT_MAX);
        }
        let ledger = deliveries.recorders().take().and_then(|recorders| recorders.ledger).unwrap_or_default();
        if deliveries.outstanding() > 0 {
            recorder.lock().on_failure("NotAnswered", deliveries.outstanding());
        }

        let final_report = FinalReportWait::from_now(&plan);
        let mut traffic = Traffic::default();
        for producer in &producers {
            while final_report.is_awaited(&producer.context().statistics) {
                events.serve(WAIT_MAX);
            }
            traffic.add(&producer.context().statistics.producer_traffic());
        }
        Ok(SenderOutcome { ledger, traffic, stopped_ns })
    }
}

/// The state of one thread's send loop.
struct SendLoop<'a> {
    plan: &'a Plan,
    producers: &'a [Producer],
    deliveries: &'a DeliveryState,
    recorder: &'a SharedRecorder,
    sources: Vec<RecordGenerator>,
    load: Load,
    /// The record that is being sent.
    record: Record,
    /// The index of the producer that sends `record`.
    producer_index: usize,
}

impl SendLoop<'_> {
    fn run_closed(&mut self) {
        let events = ProducerEvents::of(self.producers);
        while !interrupt::is_requested() {
            match self.load.step(now_ns(), self.deliveries.outstanding(), 1) {
                Step::Send { due_ns } => {
                    self.make_record(due_ns);
                    if let Err(code) = self.send() {
                        self.recorder.lock().on_failure(&format!("{code:?}"), 1);
                        events.serve(WAIT_MAX);
                    }
                }
                Step::AwaitAnswer | Step::AwaitTime(_) => events.serve(WAIT_MAX),
                Step::Done => return,
            }
        }
    }

    fn run_open(&mut self, window: Window) {
        let is_over = AtomicBool::new(false);
        let producers = self.producers;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let events = ProducerEvents::of(producers);
                while !is_over.load(Ordering::Acquire) {
                    events.serve(WAIT_MAX);
                }
            });
            self.keep_schedule(window);
            is_over.store(true, Ordering::Release);
        });
    }

    fn keep_schedule(&mut self, window: Window) {
        sys::wake_on_time();
        while !interrupt::is_requested() {
            let now_ns = now_ns();
            match self.load.step(now_ns, 0, 1) {
                Step::Send { due_ns } => self.send_due_record(due_ns, window),
                Step::AwaitTime(at_ns) => std::thread::sleep(Duration::from_nanos(at_ns - now_ns).min(WAIT_MAX)),
                Step::AwaitAnswer => std::thread::yield_now(),
                Step::Done => return count_unsent(&self.load, self.recorder),
            }
        }
    }

    /// Open loop: sends one record. While librdkafka's queue is full the record waits, but keeps its due time.
    fn send_due_record(&mut self, due_ns: u64, window: Window) {
        self.make_record(due_ns);
        while !interrupt::is_requested() {
            match self.send() {
                Ok(()) => return self.recorder.lock().on_sent(due_ns, now_ns(), 1),
                Err(RDKafkaErrorCode::QueueFull) if !self.load.is_over(now_ns()) => {
                    std::thread::sleep(QUEUE_FULL_PAUSE);
                }
                Err(RDKafkaErrorCode::QueueFull) => {
                    if window.contains(due_ns) {
                        self.recorder.lock().on_unsent(due_ns, now_ns(), 1);
                    }
                    return;
                }
                Err(code) => return self.recorder.lock().on_failure(&format!("{code:?}"), 1),
            }
        }
    }

    fn make_record(&mut self, due_ns: u64) {
        self.producer_index = (self.producer_index + 1) % self.sources.len();
        self.sources[self.producer_index].fill(self.plan, due_ns, &mut self.record);
    }

    fn send(&self) -> Result<(), RDKafkaErrorCode> {
        let Record { partition, sequence, due_ns, ref value, .. } = self.record;
        let sent = InFlightRecord {
            due_ns,
            sequence,
            lane: self.sources[self.producer_index].lane,
            partition,
            bytes: value.len() as u32,
        };
        let (topic, index) = self.plan.topics.locate(partition);
        let mut record = BaseRecord::with_opaque_to(topic, Box::new(sent)).partition(index).payload(&value[..]);
        record.key = self.record.key();
        self.deliveries.outstanding.fetch_add(1, Ordering::AcqRel);
        self.producers[self.producer_index].send(record).map_err(|(error, _)| {
            self.deliveries.outstanding.fetch_sub(1, Ordering::AcqRel);
            error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Fail)
        })
    }
}

impl DeliveryState {
    fn outstanding(&self) -> u64 {
        self.outstanding.load(Ordering::Acquire)
    }

    fn recorders(&self) -> MutexGuard<'_, Option<DeliveryRecorders>> {
        self.recorders.lock().expect("no thread panics while it counts")
    }
}

impl ProducerContext for Callbacks<Arc<DeliveryState>> {
    type DeliveryOpaque = Box<InFlightRecord>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<InFlightRecord>) {
        let now_ns = now_ns();
        let Some(DeliveryRecorders { recorder, ledger }) = &mut *self.state.recorders() else { return };
        match result {
            Ok(message) => {
                recorder.lock().on_answer(sent.due_ns, now_ns, Counts { messages: 1, bytes: sent.bytes.into() });
                if let Some(ledger) = ledger {
                    ledger.on_acknowledged(sent.partition, message.offset(), sent.lane, sent.sequence, 1);
                }
            }
            Err((error, _)) => recorder.lock().on_failure(&error_name(error), 1),
        }
        self.state.outstanding.fetch_sub(1, Ordering::AcqRel);
    }
}
