//! The receiving side of an end-to-end run: latency from a record's due time until a consumer has it.
//!
//! Invariants: only this run's records count. The receiver stops when all acknowledged records have arrived, or when no
//!   record arrives within a timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use rdkafka::message::Message;

use crate::client::Plan;
use crate::client::librdkafka::{Reader, Reading};
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::payload::Identity;

/// Once sending has finished, the missing records count as lost if no record arrives for this long.
const STALL_MAX: Duration = Duration::from_secs(10);
/// Time that the consumer gets to find its partitions before anything is sent.
const ASSIGNMENT_TIME: Duration = Duration::from_millis(500);

/// A consumer that starts at the end of every partition.
pub(crate) struct Receiver {
    reader: Reader,
    run: u32,
}

impl Receiver {
    /// Starts to read at these offsets.
    pub(crate) fn connect(plan: &Arc<Plan>, start_offsets: &[i64]) -> Result<Self> {
        let mut reader = Reader::connect(&plan.options, &plan.topic)?;
        let partitions: Vec<(u32, i64, i64)> =
            (0..).zip(start_offsets).map(|(p, start)| (p, *start, i64::MAX)).collect();
        reader.assign(&partitions)?;
        let until = Instant::now() + ASSIGNMENT_TIME;
        while Instant::now() < until {
            // Ignores the result, because no record of this run exists yet.
            reader.read(ASSIGNMENT_TIME / 10);
        }
        Ok(Self { reader, run: plan.run })
    }

    /// Receives until `acknowledged` records have arrived; that counter is `u64::MAX` until sending has finished.
    /// Returns the number of records that never arrived.
    pub(crate) fn run(mut self, recorder: &SharedRecorder, acknowledged: &AtomicU64) -> u64 {
        let (mut received, mut last) = (0, Instant::now());
        loop {
            let expected = acknowledged.load(Ordering::Acquire);
            if expected == u64::MAX {
                last = Instant::now();
            } else if received >= expected || last.elapsed() > STALL_MAX {
                return expected.saturating_sub(received);
            }
            match self.reader.read(Duration::from_millis(50)) {
                Reading::Record(message) => {
                    let now_ns = now_ns();
                    let value = message.payload().unwrap_or_default();
                    let Some(identity) = Identity::read(value).filter(|identity| identity.run == self.run) else {
                        continue;
                    };
                    let counts = Counts { messages: 1, bytes: value.len() as u64 };
                    recorder.lock().on_answer(identity.due_ns, now_ns, counts);
                    received += 1;
                    last = Instant::now();
                }
                Reading::Nothing | Reading::Finished => {}
                Reading::Trouble(error) => eprintln!("chronik-bench: receiving: {error}"),
            }
        }
    }
}
