//! A consumer that runs until it is stopped. It reads what a pump produces while faults happen.
//!
//! Invariants: each partition is read from its first record without a gap, and record n has offset n.
//! Not here: the faults. An unreachable broker is not an error for a consumer, which continues with the next leader.

use std::sync::Arc;
use std::time::Duration;

use rdkafka::consumer::BaseConsumer;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Message, Offset, TopicPartitionList};

use super::background::{Offsets, Violation, Worker};
use super::load::{LIMIT, QUICK_RECONNECT, reader_of};

pub(crate) struct Reader {
    seen: Arc<Seen>,
    worker: Worker,
}

struct Seen {
    /// The offset that comes next in each partition.
    next: Offsets,
    violation: Violation,
}

impl Reader {
    /// Starts reading a topic from its first records.
    pub(crate) fn start(bootstrap: &str, topic: &str, partitions: usize) -> Self {
        Self::start_with(bootstrap, topic, partitions, &[])
    }

    /// As [`Self::start`], with additional client settings.
    pub(crate) fn start_with(bootstrap: &str, topic: &str, partitions: usize, settings: &[(&str, &str)]) -> Self {
        let mut assignment = TopicPartitionList::new();
        for partition in 0..i32::try_from(partitions).expect("few") {
            assignment
                .add_partition_offset(topic, partition, Offset::Offset(0))
                .expect("an offset that is not negative");
        }
        let consumer = reader_of(bootstrap, &assignment, &[&QUICK_RECONNECT[..], settings].concat());
        let seen = Arc::new(Seen { next: Offsets::new(&vec![0; partitions]), violation: Violation::default() });
        let of_thread = Arc::clone(&seen);
        let worker = Worker::spawn(move |stop| {
            while !stop.is_requested() {
                if let Err(violation) = of_thread.take_next(&consumer) {
                    return of_thread.violation.note(violation);
                }
            }
        });
        Self { seen, worker }
    }

    /// Returns a function that tells how far each partition has been read at the time of the call.
    pub(crate) fn progress(&self) -> impl Fn() -> Vec<i64> + Send + use<> {
        let seen = Arc::clone(&self.seen);
        move || seen.next.all()
    }

    /// Waits until all records below these offsets, one for each partition, were read.
    pub(crate) fn await_all(&self, ends: &[i64]) {
        self.seen.next.await_all(ends, LIMIT * 2, &self.seen.violation).expect("the consumer reads everything");
    }
}

impl Seen {
    fn take_next(&self, consumer: &BaseConsumer) -> Result<(), String> {
        let message = match consumer.poll(Duration::from_millis(100)) {
            None => return Ok(()),
            Some(Err(error)) if is_passing(&error) => return Ok(()),
            Some(Err(error)) => return Err(error.to_string()),
            Some(Ok(message)) => message,
        };
        let partition = usize::try_from(message.partition()).expect("not negative");
        let (offset, next) = (message.offset(), self.next.get(partition));
        let number = message.payload().and_then(|value| value.first_chunk()).map(|bytes| i64::from_be_bytes(*bytes));
        if offset != next || number != Some(offset) {
            return Err(format!("partition {partition}: record {number:?} read at offset {offset}, after {next}"));
        }
        self.next.raise(partition, next + 1);
        Ok(())
    }
}

/// Whether the consumer recovers from this error without help from the test.
fn is_passing(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure, OperationTimedOut, Resolve};
    let code = error.rdkafka_error_code();
    matches!(code, Some(AllBrokersDown | BrokerTransportFailure | OperationTimedOut | Resolve))
}

impl Drop for Reader {
    fn drop(&mut self) {
        // `await_all` reports the errors.
        let _ended = self.worker.finish();
    }
}
