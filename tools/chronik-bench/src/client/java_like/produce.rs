//! The loop of one sending thread: it appends records to its producers round-robin, sends their requests, waits, and
//! reads the responses.
//!
//! Invariants: every record is acknowledged, fails, or counts as not answered at the end.
//! Not here: the connections and requests of one producer (`producer`).

mod producer;

use std::sync::Arc;

use anyhow::{Context, Result};

use self::producer::Producer;
use super::brokers::ClusterMetadata;
use crate::audit::Ledger;
use crate::client::connection::READ_BUFFER_BYTES;
use crate::client::source::{RECORD_OVERHEAD_BYTES, Record};
use crate::client::{Plan, SenderOutcome, bootstrap, count_unsent_records};
use crate::clock::now_ns;
use crate::figures::SharedRecorder;
use crate::load::{Load, Step};
use crate::options::Options;
use crate::sys;
use crate::traffic::Traffic;

/// The limit on the bytes in one thread's batches, like Java's `buffer.memory`. At the limit, a run with a fixed rate
/// stops appending records, and falls behind its schedule.
const BUFFER_BYTES_MAX: usize = 128 << 20;
/// At most this many records are appended to batches before the thread sends requests and reads responses again.
const APPENDS_BETWEEN_POLLS_MAX: usize = 512;
const SOCKET_WAIT_NS_MAX: u64 = 20_000_000;

/// Returns how many unacknowledged records fit into the buffers of all threads. A run without a fixed rate cannot have
/// more records in flight, whatever `--concurrency` says.
pub(crate) fn outstanding_records_max(options: &Options) -> u64 {
    let record_bytes = options.mean_value_bytes() as usize + RECORD_OVERHEAD_BYTES;
    (BUFFER_BYTES_MAX / record_bytes) as u64 * u64::from(options.threads)
}

pub(crate) struct Producers {
    producers: Vec<Producer>,
    /// The index of the producer that got the previous record. The producers get records round-robin.
    last_producer_index: usize,
    /// The buffer in which each record is made, reused to avoid allocations.
    record_buffer: Record,
    shared: ThreadState,
}

/// The state that all producers of one thread share.
struct ThreadState {
    plan: Arc<Plan>,
    cluster: ClusterMetadata,
    read_buffer: Vec<u8>,
    /// The number of records that were appended to a batch, and have neither been acknowledged nor failed for good.
    outstanding_records: u64,
    /// The size of the outstanding records.
    buffered_bytes: usize,
    ledger: Ledger,
    traffic: Traffic,
}

impl Producers {
    pub(crate) fn connect(plan: &Arc<Plan>, thread: u32) -> Result<Self> {
        let mut wire = bootstrap(&plan.options)?;
        let mut cluster = ClusterMetadata::new(plan, &wire);
        let connect = |number| Producer::connect(plan, number, &mut wire, &mut cluster);
        let producers = plan.producers_of_thread(thread).map(connect).collect::<Result<_>>()?;
        let shared = ThreadState {
            plan: plan.clone(),
            cluster,
            read_buffer: vec![0; READ_BUFFER_BYTES],
            outstanding_records: 0,
            buffered_bytes: 0,
            ledger: Ledger::default(),
            traffic: Traffic::default(),
        };
        Ok(Self { producers, last_producer_index: 0, record_buffer: Record::default(), shared })
    }

    /// Sends records until the load is done, then waits for the outstanding responses, with a timeout.
    pub(crate) fn run(mut self, mut load: Load, recorder: &SharedRecorder) -> Result<SenderOutcome> {
        sys::wake_on_time();
        while let Some(next_record_ns) = self.append_due_records(&mut load, recorder) {
            self.send_and_receive(next_record_ns, recorder)?;
        }
        let stopped_ns = now_ns();
        let deadline_ns = self.shared.plan.drain_deadline_ns();
        while self.shared.outstanding_records > 0 && now_ns() < deadline_ns {
            self.send_and_receive(deadline_ns, recorder)?;
        }
        if self.shared.outstanding_records > 0 {
            recorder.lock().on_failure("NotAnswered", self.shared.outstanding_records);
        }
        count_unsent_records(&load, recorder);
        Ok(SenderOutcome { ledger: self.shared.ledger, traffic: self.shared.traffic, stopped_ns })
    }

    /// Appends the records that are due. Returns the time at which the next record is due, or `None` if the load is
    /// done.
    fn append_due_records(&mut self, load: &mut Load, recorder: &SharedRecorder) -> Option<u64> {
        let is_open = matches!(load, Load::Open(_));
        for _ in 0..APPENDS_BETWEEN_POLLS_MAX {
            let now_ns = now_ns();
            if is_open && self.shared.buffered_bytes >= BUFFER_BYTES_MAX {
                return (!load.is_over(now_ns)).then_some(u64::MAX);
            }
            let due_ns = match load.step(now_ns, self.shared.outstanding_records, 1) {
                Step::Send { due_ns } => due_ns,
                Step::AwaitTime(at_ns) => return Some(at_ns),
                Step::AwaitAnswer => return Some(u64::MAX),
                Step::Done => return None,
            };
            if is_open {
                recorder.lock().on_sent(due_ns, now_ns, 1);
            }
            self.last_producer_index = (self.last_producer_index + 1) % self.producers.len();
            self.producers[self.last_producer_index].append_record(
                &mut self.record_buffer,
                due_ns,
                now_ns,
                &mut self.shared,
            );
        }
        Some(0)
    }

    /// Sends the requests that are ready. Then waits for responses and handles them, at most until `until_ns` or until
    /// the next request is ready.
    fn send_and_receive(&mut self, mut until_ns: u64, recorder: &SharedRecorder) -> Result<()> {
        self.shared.plan.check_may_wait(recorder)?;
        for producer in self.producers.iter_mut().filter(|producer| !producer.is_idle()) {
            until_ns = until_ns.min(producer.send_ready_requests(&mut self.shared, recorder));
        }
        let busy = self.producers.iter().enumerate().filter(|(_, producer)| !producer.is_idle());
        let (places, interests): (Vec<_>, Vec<_>) = busy
            .flat_map(|(index, producer)| {
                producer.awaited_sockets().map(move |(broker, socket)| ((index, broker), socket))
            })
            .unzip();
        let timeout_ns = until_ns.saturating_sub(now_ns()).min(SOCKET_WAIT_NS_MAX);
        let sockets = sys::wait(interests, timeout_ns).context("cannot wait for sockets")?;
        for ((index, broker), ready) in places.into_iter().zip(sockets) {
            self.producers[index].on_ready(broker, &ready, &mut self.shared, recorder);
        }
        Ok(())
    }
}
