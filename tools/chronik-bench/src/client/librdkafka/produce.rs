//! Produces records with librdkafka. The producers of a thread take turns.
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
use super::events::Events;
use super::statistics::LastReport;
use super::{error_name, producer_config};
use crate::audit::Ledger;
use crate::client::source::{Record, Source};
use crate::client::{Finished, Plan, count_unsent};
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::load::{Load, Step, Window};
use crate::traffic::Traffic;
use crate::{interrupt, sys};

/// The longest wait, after which the thread checks whether the run is over.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// Delay before retrying a record that was refused because librdkafka's queue was full.
const QUEUE_FULL_PAUSE: Duration = Duration::from_micros(200);

type Producer = BaseProducer<Callbacks<Arc<Answers>>>;

/// A record that was sent and is not answered yet.
pub(super) struct Sent {
    due_ns: u64,
    sequence: u64,
    lane: u32,
    partition: u32,
    bytes: u32,
}

pub(crate) struct Producers {
    plan: Arc<Plan>,
    producers: Vec<Producer>,
    sources: Vec<Source>,
    answers: Arc<Answers>,
}

#[derive(Default)]
pub(super) struct Answers {
    outstanding: AtomicU64,
    /// `None` after the run, when librdkafka reports the records that were already counted as not answered.
    books: Mutex<Option<Books>>,
}

struct Books {
    recorder: SharedRecorder,
    /// Only for an audit.
    ledger: Option<Ledger>,
}

impl Producers {
    /// Creates the producers, and fetches their topics' metadata.
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        let config = producer_config(plan)?;
        let answers = Arc::<Answers>::default();
        let sources = Vec::from_iter(plan.producers_of(thread).map(|producer| Source::new(plan, producer)));
        let connect = |source: &Source| {
            interrupt::check()?;
            let producer: Producer = config
                .create_with_context(Callbacks::new(answers.clone()))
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
        Ok(Self { plan: plan.clone(), producers, sources, answers })
    }

    /// See [`crate::client::Sender::run`].
    pub(crate) fn run(self, load: Load, window: Window, recorder: &SharedRecorder) -> Result<Finished> {
        let Self { plan, producers, sources, answers } = self;
        *answers.books() = Some(Books { recorder: recorder.clone(), ledger: plan.options.audit.then(Ledger::default) });
        let record = Record::default();
        let mut sending =
            Sending { plan: &plan, producers: &producers, answers: &answers, recorder, sources, load, record, turn: 0 };
        match sending.load {
            Load::Closed(_) => sending.run_closed(),
            Load::Open(_) => sending.run_open(window),
        }
        let stopped_ns = now_ns();
        interrupt::check()?;

        let events = Events::of(&producers);
        let deadline_ns = plan.drain_deadline_ns();
        while answers.outstanding() > 0 && now_ns() < deadline_ns {
            interrupt::check()?;
            events.serve(WAIT_MAX);
        }
        let ledger = answers.books().take().and_then(|books| books.ledger).unwrap_or_default();
        if answers.outstanding() > 0 {
            recorder.lock().on_failure("NotAnswered", answers.outstanding());
        }

        let last_report = LastReport::from_now(&plan);
        let mut traffic = Traffic::default();
        for producer in &producers {
            while last_report.is_awaited(&producer.context().statistics) {
                events.serve(WAIT_MAX);
            }
            traffic.add(&producer.context().statistics.of_producer());
        }
        Ok(Finished { ledger, traffic, stopped_ns })
    }
}

struct Sending<'a> {
    plan: &'a Plan,
    producers: &'a [Producer],
    answers: &'a Answers,
    recorder: &'a SharedRecorder,
    sources: Vec<Source>,
    load: Load,
    /// The record to send, and the index of its producer.
    record: Record,
    turn: usize,
}

impl Sending<'_> {
    fn run_closed(&mut self) {
        let events = Events::of(self.producers);
        while !interrupt::is_requested() {
            match self.load.step(now_ns(), self.answers.outstanding(), 1) {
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
                let events = Events::of(producers);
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
                Step::Send { due_ns } => self.send_late_or_now(due_ns, window),
                Step::AwaitTime(at_ns) => std::thread::sleep(Duration::from_nanos(at_ns - now_ns).min(WAIT_MAX)),
                Step::AwaitAnswer => std::thread::yield_now(),
                Step::Done => return count_unsent(&self.load, self.recorder),
            }
        }
    }

    /// Open loop: sends one record. While librdkafka's queue is full the record waits, but keeps its due time.
    fn send_late_or_now(&mut self, due_ns: u64, window: Window) {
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
        self.turn = (self.turn + 1) % self.sources.len();
        self.sources[self.turn].fill(self.plan, due_ns, &mut self.record);
    }

    fn send(&self) -> Result<(), RDKafkaErrorCode> {
        let Record { partition, sequence, due_ns, ref value, .. } = self.record;
        let sent = Sent { due_ns, sequence, lane: self.sources[self.turn].lane, partition, bytes: value.len() as u32 };
        let (topic, index) = self.plan.topics.locate(partition);
        let mut record = BaseRecord::with_opaque_to(topic, Box::new(sent)).partition(index).payload(&value[..]);
        record.key = self.record.key();
        self.answers.outstanding.fetch_add(1, Ordering::AcqRel);
        self.producers[self.turn].send(record).map_err(|(error, _)| {
            self.answers.outstanding.fetch_sub(1, Ordering::AcqRel);
            error.rdkafka_error_code().unwrap_or(RDKafkaErrorCode::Fail)
        })
    }
}

impl Answers {
    fn outstanding(&self) -> u64 {
        self.outstanding.load(Ordering::Acquire)
    }

    fn books(&self) -> MutexGuard<'_, Option<Books>> {
        self.books.lock().expect("no thread panics while it counts")
    }
}

impl ProducerContext for Callbacks<Arc<Answers>> {
    type DeliveryOpaque = Box<Sent>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<Sent>) {
        let now_ns = now_ns();
        let Some(Books { recorder, ledger }) = &mut *self.state.books() else { return };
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
