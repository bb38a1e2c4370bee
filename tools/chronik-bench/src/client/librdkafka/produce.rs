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
use crate::client::{Plan, SenderOutcome, count_unsent_records};
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::load::{Load, Step, Window};
use crate::traffic::Traffic;
use crate::{interrupt, sys};

/// The longest time that a thread waits before it checks again whether the run is over.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Delay before retrying a record for which librdkafka's queue or the load's backlog had no room.
const QUEUE_FULL_PAUSE: Duration = Duration::from_micros(200);

type Producer = BaseProducer<Callbacks<Arc<DeliveryState>>>;

/// A record that was sent and is not answered yet.
pub(super) struct InFlightRecord {
    due_ns: u64,
    audit_sequence: u64,
    producer_number: u32,
    partition: u32,
    bytes: u32,
}

pub(crate) struct Producers {
    plan: Arc<Plan>,
    producers: Vec<Producer>,
    generators: Vec<RecordGenerator>,
    deliveries: Arc<DeliveryState>,
}

/// The state that a thread's producers share with their delivery callbacks.
#[derive(Default)]
pub(super) struct DeliveryState {
    outstanding_records: AtomicU64,
    /// Where the delivery callbacks record their results. It is set to `None` when the wait for responses is over. The
    /// remaining records then count as not answered, and a late callback must not count them again.
    recorders: Mutex<Option<DeliveryRecorders>>,
}

struct DeliveryRecorders {
    recorder: SharedRecorder,
    /// The acknowledged records. `None` unless the run is audited.
    audit_ledger: Option<Ledger>,
}

impl Producers {
    /// Creates the producers, and fetches their topics' metadata.
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        let config = producer_config(plan)?;
        let deliveries = Arc::<DeliveryState>::default();
        let generators =
            Vec::from_iter(plan.producers_of_thread(thread).map(|producer| RecordGenerator::new(plan, producer)));
        let connect = |generator: &RecordGenerator| {
            interrupt::check()?;
            let producer: Producer = config
                .create_with_context(Callbacks::new(deliveries.clone()))
                .context("cannot make a librdkafka producer")?;
            // With OAUTHBEARER, librdkafka does not connect before a poll has given it the token.
            producer.poll(Duration::from_millis(2));
            for partitions in generator.partition_ranges() {
                let (topic, _) = plan.topics.locate(partitions.start);
                let metadata = producer.client().fetch_metadata(Some(topic), Duration::from_secs(10));
                metadata.context("librdkafka cannot reach the brokers")?;
            }
            Ok(producer)
        };
        let producers = generators.iter().map(connect).collect::<Result<_>>()?;
        Ok(Self { plan: plan.clone(), producers, generators, deliveries })
    }

    /// See [`crate::client::Sender::run`].
    pub(crate) fn run(self, load: Load, window: Window, recorder: &SharedRecorder) -> Result<SenderOutcome> {
        let Self { plan, producers, generators, deliveries } = self;
        *deliveries.lock_recorders() = Some(DeliveryRecorders {
            recorder: recorder.clone(),
            audit_ledger: plan.options.audit.then(Ledger::default),
        });
        let mut send_loop = SendLoop {
            plan: &plan,
            producers: &producers,
            deliveries: &deliveries,
            recorder,
            generators,
            load,
            current_record: Record::default(),
            producer_index: 0,
        };
        match send_loop.load {
            Load::Closed(_) => send_loop.run_closed_loop()?,
            Load::Open(_) => send_loop.run_open_loop(window)?,
        }
        let stopped_ns = now_ns();
        interrupt::check()?;

        let events = ProducerEvents::new(&producers);
        let deadline_ns = plan.drain_deadline_ns();
        while deliveries.outstanding_records() > 0 && now_ns() < deadline_ns {
            interrupt::check()?;
            events.handle_next_event(STOP_CHECK_INTERVAL);
        }
        let ledger =
            deliveries.lock_recorders().take().and_then(|recorders| recorders.audit_ledger).unwrap_or_default();
        if deliveries.outstanding_records() > 0 {
            recorder.lock().on_failure("NotAnswered", deliveries.outstanding_records());
        }

        let final_report = FinalReportWait::from_now(&plan);
        let mut traffic = Traffic::default();
        for producer in &producers {
            while final_report.must_keep_waiting(&producer.context().statistics) {
                events.handle_next_event(STOP_CHECK_INTERVAL);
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
    generators: Vec<RecordGenerator>,
    load: Load,
    current_record: Record,
    /// The index of the producer that sends `record`.
    producer_index: usize,
}

impl SendLoop<'_> {
    fn run_closed_loop(&mut self) -> Result<()> {
        let events = ProducerEvents::new(self.producers);
        while !interrupt::is_requested() {
            match self.load.step(now_ns(), self.deliveries.outstanding_records(), 1) {
                Step::Send { due_ns } => {
                    self.generate_next_record(due_ns);
                    match self.send_current_record() {
                        Ok(()) => continue,
                        Err(code) => self.recorder.lock().on_failure(&format!("{code:?}"), 1),
                    }
                }
                Step::AwaitAnswer | Step::AwaitTime(_) => {}
                Step::Done => break,
            }
            self.plan.check_may_wait(self.recorder)?;
            events.handle_next_event(STOP_CHECK_INTERVAL);
        }
        Ok(())
    }

    fn run_open_loop(&mut self, window: Window) -> Result<()> {
        let is_over = AtomicBool::new(false);
        let producers = self.producers;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let events = ProducerEvents::new(producers);
                while !is_over.load(Ordering::Acquire) {
                    events.handle_next_event(STOP_CHECK_INTERVAL);
                }
            });
            let outcome = self.send_on_schedule(window);
            is_over.store(true, Ordering::Release);
            outcome
        })
    }

    fn send_on_schedule(&mut self, window: Window) -> Result<()> {
        sys::wake_on_time();
        while !interrupt::is_requested() {
            let now_ns = now_ns();
            match self.load.step(now_ns, self.deliveries.outstanding_records(), 1) {
                Step::Send { due_ns } => self.send_due_record(due_ns, window)?,
                Step::AwaitTime(at_ns) => {
                    self.plan.check_may_wait(self.recorder)?;
                    std::thread::sleep(Duration::from_nanos(at_ns - now_ns).min(STOP_CHECK_INTERVAL));
                }
                Step::AwaitAnswer => {
                    self.plan.check_may_wait(self.recorder)?;
                    std::thread::sleep(QUEUE_FULL_PAUSE);
                }
                Step::Done => break,
            }
        }
        count_unsent_records(&self.load, self.recorder);
        Ok(())
    }

    /// Open loop: sends one record. While librdkafka's queue is full the record waits, but keeps its due time.
    fn send_due_record(&mut self, due_ns: u64, window: Window) -> Result<()> {
        self.generate_next_record(due_ns);
        let mut outcome = self.send_current_record();
        while outcome == Err(RDKafkaErrorCode::QueueFull) && !self.load.is_over(now_ns()) {
            self.plan.check_may_wait(self.recorder)?;
            std::thread::sleep(QUEUE_FULL_PAUSE);
            outcome = self.send_current_record();
        }
        let mut recorder = self.recorder.lock();
        match outcome {
            Ok(()) => recorder.on_sent(due_ns, now_ns(), 1),
            Err(RDKafkaErrorCode::QueueFull) if window.contains(due_ns) => recorder.on_unsent(due_ns, now_ns(), 1),
            Err(RDKafkaErrorCode::QueueFull) => {}
            Err(code) => recorder.on_failure(&format!("{code:?}"), 1),
        }
        Ok(())
    }

    fn generate_next_record(&mut self, due_ns: u64) {
        self.producer_index = (self.producer_index + 1) % self.generators.len();
        self.generators[self.producer_index].generate_into(self.plan, due_ns, &mut self.current_record);
    }

    fn send_current_record(&self) -> Result<(), RDKafkaErrorCode> {
        let Record { partition, audit_sequence, due_ns, ref value, .. } = self.current_record;
        let sent = InFlightRecord {
            due_ns,
            audit_sequence,
            producer_number: self.generators[self.producer_index].producer_number,
            partition,
            bytes: value.len() as u32,
        };
        let (topic, index) = self.plan.topics.locate(partition);
        let mut record = BaseRecord::with_opaque_to(topic, Box::new(sent)).partition(index).payload(&value[..]);
        record.key = self.current_record.key();
        self.deliveries.outstanding_records.fetch_add(1, Ordering::AcqRel);
        self.producers[self.producer_index].send(record).map_err(|(error, _)| {
            self.deliveries.outstanding_records.fetch_sub(1, Ordering::AcqRel);
            error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Fail)
        })
    }
}

impl DeliveryState {
    fn outstanding_records(&self) -> u64 {
        self.outstanding_records.load(Ordering::Acquire)
    }

    fn lock_recorders(&self) -> MutexGuard<'_, Option<DeliveryRecorders>> {
        self.recorders.lock().expect("no thread panics while it counts")
    }
}

impl ProducerContext for Callbacks<Arc<DeliveryState>> {
    type DeliveryOpaque = Box<InFlightRecord>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<InFlightRecord>) {
        let now_ns = now_ns();
        let Some(DeliveryRecorders { recorder, audit_ledger }) = &mut *self.role_state.lock_recorders() else { return };
        match result {
            Ok(message) => {
                recorder.lock().on_answer(sent.due_ns, now_ns, Counts { messages: 1, bytes: sent.bytes.into() });
                if let Some(ledger) = audit_ledger {
                    let InFlightRecord { partition, producer_number, audit_sequence, .. } = *sent;
                    ledger.on_acknowledged(partition, message.offset(), producer_number, audit_sequence, 1);
                }
            }
            Err((error, _)) => recorder.lock().on_failure(&error_name(error), 1),
        }
        self.role_state.outstanding_records.fetch_sub(1, Ordering::AcqRel);
    }
}
