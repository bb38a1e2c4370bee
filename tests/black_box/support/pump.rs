//! A producer that runs until it is stopped, through any fault: idempotent, acks=-1, with a sequence of numbers for
//! each partition.
//!
//! Invariants: record n of a partition contains the number n. So a log without loss, duplicates or reordering has n at
//! offset n.
//! Not here: the faults, and the records with keys that a pump can send instead (`updates`).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, SystemTime};

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use rdkafka::client::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode;

use super::background::{Offsets, Stop, Violation, Worker};
use super::eventually;
use super::load::{LIMIT, QUICK_RECONNECT, config_with, read, try_offsets};

/// Maximum number of unacknowledged records per partition.
const AHEAD_MAX: i64 = 5000;

/// librdkafka reports this offset for a batch whose response was an error or was lost, if a later batch was
/// acknowledged. The broker accepted the later sequence number, so it has this batch too. Reading it back shows its
/// offset.
const UNKNOWN_OFFSET: i64 = -1001;

/// The producer's progress, which its thread and the test share.
struct Ledger {
    /// The number that the next record carries.
    sent: Offsets,
    /// All records below this number were acknowledged.
    acknowledged: Offsets,
    waits: Vec<Waits>,
    /// The pause between two records of a partition, in ms; 0: as fast as the brokers accept them.
    pause_ms: AtomicU64,
    violation: Violation,
    /// Notified when a record is acknowledged.
    news: (Mutex<()>, Condvar),
}

/// How long a partition's records waited for an acknowledgement, in ms of the system clock, which also sets the
/// records' timestamps.
#[derive(Default)]
struct Waits {
    last_acknowledged_ms: AtomicI64,
    longest_ms: AtomicI64,
}

impl Waits {
    /// Records a wait that has just ended. The wait is measured from the previous acknowledgement or from `sent_ms`,
    /// whichever is later.
    fn end(&self, sent_ms: i64) {
        let now_ms = unix_ms();
        let since_ms = self.last_acknowledged_ms.swap(now_ms, Ordering::SeqCst).max(sent_ms);
        self.longest_ms.fetch_max(now_ms - since_ms, Ordering::SeqCst);
    }
}

fn unix_ms() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    i64::try_from(now.as_millis()).expect("a time that fits")
}

struct Context(Arc<Ledger>);

impl ClientContext for Context {}

impl ProducerContext for Context {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        let number = i64::try_from(number).expect("a number that was counted");
        match result {
            Ok(message) => {
                let partition = usize::try_from(message.partition()).expect("not negative");
                self.0.waits[partition].end(message.timestamp().to_millis().expect("the client has set it"));
                let before = self.0.acknowledged.raise(partition, number + 1);
                if before != number || ![number, UNKNOWN_OFFSET].contains(&message.offset()) {
                    let offset = message.offset();
                    self.0.violation.note(format!(
                        "partition {partition}: record {number} acknowledged at offset {offset}, after {before}"
                    ));
                }
                self.0.news.1.notify_all();
            }
            Err((error, message)) => {
                self.0.violation.note(format!("partition {}: record {number}: {error}", message.partition()))
            }
        }
    }
}

/// The producer, as the pump's thread uses it.
pub(super) struct Sender<'a> {
    producer: ThreadedProducer<Context>,
    topic: &'a str,
    ledger: &'a Ledger,
    pub stop: &'a Stop,
}

impl Sender<'_> {
    pub(super) fn unacknowledged(&self, partition: usize) -> i64 {
        self.ledger.sent.get(partition) - self.ledger.acknowledged.get(partition)
    }

    /// Sends the next record of a partition.
    pub(super) fn send(&self, partition: usize, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), KafkaError> {
        let number = self.ledger.sent.get(partition);
        let mut record = BaseRecord::with_opaque_to(self.topic, usize::try_from(number).expect("not negative"));
        (record.partition, record.key, record.payload) = (Some(i32::try_from(partition).expect("few")), key, value);
        self.producer.send(record).map_err(|(error, _)| error)?;
        self.ledger.sent.raise(partition, number + 1);
        Ok(())
    }
}

pub(crate) struct Pump {
    bootstrap: String,
    topic: String,
    ledger: Arc<Ledger>,
    worker: Worker,
    /// The time limit of a wait for acknowledgements.
    limit: Duration,
    /// For each partition, the offset below which all records have been read back.
    audited: Vec<i64>,
}

impl Pump {
    /// Starts producing to an existing, empty topic.
    pub(crate) fn start(bootstrap: &str, topic: &str, partitions: usize, seed: u64) -> Self {
        Self::start_with(bootstrap, topic, &vec![0; partitions], seed, &[])
    }

    /// Resumes producing where another pump stopped. `ends` holds the next offset of each partition.
    pub(crate) fn go_on(bootstrap: &str, topic: &str, ends: &[i64], seed: u64) -> Self {
        Self::start_with(bootstrap, topic, ends, seed, &[])
    }

    /// As [`Self::go_on`], with additional client settings.
    pub(crate) fn start_with(bootstrap: &str, topic: &str, ends: &[i64], seed: u64, settings: &[(&str, &str)]) -> Self {
        Self::spawn(bootstrap, topic, ends, settings, LIMIT * 2, move |sender| send_numbers(sender, seed))
    }

    /// Starts a pump whose records `write` sends until it is told to stop. [`Self::audit`] and [`Self::finish`] expect
    /// numbered records, so a pump with other records ends with [`Self::stop`].
    pub(super) fn spawn(
        bootstrap: &str,
        topic: &str,
        ends: &[i64],
        settings: &[(&str, &str)],
        limit: Duration,
        write: impl FnOnce(&Sender<'_>) + Send + 'static,
    ) -> Self {
        let ledger = Arc::new(Ledger {
            sent: Offsets::new(ends),
            acknowledged: Offsets::new(ends),
            waits: ends.iter().map(|_| Waits::default()).collect(),
            pause_ms: AtomicU64::new(0),
            violation: Violation::default(),
            news: Default::default(),
        });
        let worker = {
            let (config, topic, ledger) = (producer_config(bootstrap, settings), topic.to_owned(), Arc::clone(&ledger));
            Worker::spawn(move |stop| {
                let producer =
                    config.create_with_context(Context(Arc::clone(&ledger))).expect("the settings are valid");
                let sender = Sender { producer, topic: &topic, ledger: &ledger, stop };
                write(&sender);
                // `flush` would report deliveries concurrently with the producer's thread, and so out of order.
                eventually(limit, "all that was sent is acknowledged", || {
                    (ledger.sent.all() == ledger.acknowledged.all() || ledger.violation.is_found()).then_some(())
                });
            })
        };
        let (bootstrap, topic) = (bootstrap.to_owned(), topic.to_owned());
        Self { bootstrap, topic, ledger, worker, limit, audited: ends.to_vec() }
    }

    pub(crate) fn set_pause(&self, pause: Duration) {
        self.ledger.pause_ms.store(u64::try_from(pause.as_millis()).expect("short"), Ordering::SeqCst);
    }

    /// The longest time that a partition's records waited for an acknowledgement since the last call, and that
    /// partition. Waits that have not ended do not count yet.
    pub(crate) fn take_longest_wait(&self) -> (Duration, usize) {
        let waits = self.ledger.waits.iter().enumerate();
        let each = waits.map(|(partition, waits)| (waits.longest_ms.swap(0, Ordering::SeqCst), partition));
        let (longest_ms, partition) = each.max().expect("a partition");
        (Duration::from_millis(u64::try_from(longest_ms).unwrap_or(0)), partition)
    }

    /// How many records were acknowledged, over all partitions.
    pub(crate) fn acknowledged(&self) -> i64 {
        self.acknowledged_each().iter().sum()
    }

    pub(crate) fn acknowledged_each(&self) -> Vec<i64> {
        self.ledger.acknowledged.all()
    }

    /// Waits until this many more records are acknowledged.
    pub(crate) fn advance(&self, records: i64) {
        let goal = self.acknowledged() + records;
        eventually(self.limit, "the producer goes on", || {
            self.assert_sound();
            (self.acknowledged() >= goal).then_some(())
        });
    }

    /// Waits until this many more records of each partition are acknowledged.
    pub(crate) fn advance_each(&self, records: i64) {
        let goals: Vec<i64> = self.acknowledged_each().iter().map(|count| count + records).collect();
        self.await_acknowledged(&goals);
    }

    /// Waits until all records below these offsets, one for each partition, are acknowledged.
    pub(crate) fn await_acknowledged(&self, ends: &[i64]) {
        let Ledger { acknowledged, violation, .. } = &*self.ledger;
        acknowledged.await_all(ends, self.limit, violation).expect("the producer goes on in every partition");
    }

    /// Waits for the next acknowledgement, at most for `limit`.
    pub(crate) fn wait_for_news(&self, limit: Duration) {
        let (lock, news) = &self.ledger.news;
        drop(news.wait_timeout(lock.lock().expect("no holder panics"), limit).expect("no holder panics"));
    }

    /// Asserts that no record failed, or was acknowledged out of order or at a wrong offset.
    pub(crate) fn assert_sound(&self) {
        self.ledger.violation.assert_none();
    }

    /// Reads the records that were acknowledged since the last audit, and asserts that record n has offset n.
    pub(crate) fn audit(&mut self) {
        self.assert_sound();
        for partition in 0..self.audited.len() {
            self.audit_up_to(partition, self.ledger.acknowledged.get(partition));
        }
    }

    /// Stops producing, and waits until all records are acknowledged.
    pub(crate) fn stop(&mut self) {
        self.worker.finish().expect("the producer flushed");
        self.assert_sound();
        assert_eq!(self.acknowledged_each(), self.ledger.sent.all());
    }

    /// Stops, and reads all records back from the first one on. Returns how many each partition has.
    pub(crate) fn finish(self) -> Vec<i64> {
        let begins = vec![0; self.audited.len()];
        self.finish_from(&begins)
    }

    /// As [`Self::finish`], for partitions whose first records were deleted. `begins` holds their log start offsets.
    pub(crate) fn finish_from(mut self, begins: &[i64]) -> Vec<i64> {
        self.stop();
        for (partition, begin) in begins.iter().copied().enumerate() {
            let sent = self.ledger.sent.get(partition);
            self.audited[partition] = begin;
            // A former leader that does not know of its successor yet may answer with lower offsets for a moment.
            let index = i32::try_from(partition).expect("few");
            eventually(
                LIMIT,
                "a partition begins after what was deleted, and ends where the last record was acknowledged",
                || (try_offsets(&self.bootstrap, &self.topic, index) == Ok((begin, sent))).then_some(()),
            );
            self.audit_up_to(partition, sent);
        }
        self.acknowledged_each()
    }

    fn audit_up_to(&mut self, partition: usize, end_offset: i64) {
        let from = std::mem::replace(&mut self.audited[partition], end_offset);
        audit(&self.bootstrap, &self.topic, i32::try_from(partition).expect("few"), from, end_offset);
    }
}

/// Reads `[from, end_offset)` of a partition that a pump filled, and asserts that record n has offset n.
pub(crate) fn audit(bootstrap: &str, topic: &str, partition: i32, from: i64, end_offset: i64) {
    for (number, record) in (from..).zip(read(bootstrap, topic, partition, from, end_offset)) {
        let value = record.value.expect("every record has a value");
        assert_eq!(value[..8], number.to_be_bytes(), "partition {partition}, offset {number}");
    }
}

/// The settings of an idempotent producer that outlasts any fault.
pub(crate) fn producer_config(bootstrap: &str, settings: &[(&str, &str)]) -> ClientConfig {
    let idempotent = [("enable.idempotence", "true"), ("acks", "-1"), ("linger.ms", "2")];
    let timeouts = [("message.timeout.ms", "300000"), ("request.timeout.ms", "10000")];
    let retries = [("retry.backoff.ms", "20"), ("retry.backoff.max.ms", "200")];
    config_with(bootstrap, &[&idempotent, &timeouts, &retries, &QUICK_RECONNECT, settings])
}

fn send_numbers(sender: &Sender<'_>, seed: u64) {
    let ledger = sender.ledger;
    let mut random = SmallRng::seed_from_u64(seed);
    let filling = vec![b'.'; 3000];
    while !sender.stop.is_requested() {
        for (partition, number) in ledger.sent.all().into_iter().enumerate() {
            if sender.unacknowledged(partition) >= AHEAD_MAX {
                continue;
            }
            let bytes = if random.random_ratio(1, 50) { 3000 } else { random.random_range(0..300) };
            let value = [&number.to_be_bytes()[..], &filling[..bytes]].concat();
            match sender.send(partition, None, Some(&value)) {
                Ok(()) | Err(KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull)) => {}
                Err(error) => return ledger.violation.note(format!("cannot be sent: {error}")),
            }
        }
        let pause_ms = ledger.pause_ms.load(Ordering::SeqCst);
        if pause_ms > 0 {
            std::thread::sleep(Duration::from_millis(pause_ms));
        }
        // Random pauses lead to batches of many sizes, so that faults hit small and large ones.
        else if random.random_ratio(1, 10) {
            std::thread::sleep(Duration::from_millis(random.random_range(0..8)));
        }
    }
}
