//! One producer: its connections, its requests, and what it does with their answers.
//!
//! Invariants: a batch is retried after a lost connection or a retriable error, until it is `--timeout` old.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, bail};
use kafka_client::requests::{self, topic_name};
use kafka_client::wire::{self, Wire};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use model::ProducerId;
use rustix::event::PollFd;

use super::ThreadState;
use crate::client::Plan;
use crate::client::connection::Connection;
use crate::client::java_like::accumulator::{Accumulator, Batch, BatchSettings};
use crate::client::java_like::brokers::ClusterMetadata;
use crate::client::source::{Record, RecordGenerator};
use crate::clock::{nanoseconds, now_ns, unix_ms};
use crate::figures::{Counts, SharedRecorder};
use crate::options::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT};
use crate::sys::Ready;
use crate::wait;

/// The highest Produce version that this client sends. The client identifies topics by name, and does not support topic
/// ids.
const PRODUCE_VERSION_MAX: i16 = 11;
const INIT_PRODUCER_ID_VERSION_MAX: i16 = 4;
/// The longest wait for a response: the default of `request.timeout.ms` in Java's producer. If `--timeout` is longer
/// than this, a batch whose leader never answers still has time for a retry at a new leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of producing one batch: its base offset, or the error.
type BaseOffsetResult = Result<i64, ResponseError>;

pub(super) struct Producer {
    generator: RecordGenerator,
    accumulator: Accumulator,
    /// The connections, by broker id. A connection stores the batches of each request in flight, sorted by partition,
    /// so that they can be counted or retried when the response arrives.
    connections: BTreeMap<i32, Connection<Vec<Batch>>>,
    produce_version: i16,
    outstanding_records: u64,
}

impl Producer {
    pub(super) fn connect(
        plan: &Plan,
        producer_number: u32,
        bootstrap: &mut Wire,
        cluster: &mut ClusterMetadata,
    ) -> Result<Self> {
        let options = &plan.options;
        let settings = BatchSettings {
            batch_bytes_max: options.batch_bytes.unwrap_or(JAVA_BATCH_BYTES) as usize,
            linger_ns: (options.linger_ms * 1e6) as u64,
            compression: options.compression.into(),
            clock_origin_unix_ms: unix_ms() - (now_ns() / 1_000_000) as i64,
        };
        let producer_id_and_epoch = options.idempotence.then(|| init_producer_id(bootstrap)).transpose()?;
        let generator = RecordGenerator::new(plan, producer_number);
        let leaders =
            BTreeSet::from_iter(generator.partition_ranges().flatten().map(|partition| cluster.leader(partition)));
        let connections = leaders.into_iter().map(|id| Ok((id, cluster.connect(id)?))).collect::<Result<_>>()?;
        let produce_version = cluster.agreed_version::<ProduceRequest>(PRODUCE_VERSION_MAX)?;
        Ok(Self {
            generator,
            accumulator: Accumulator::new(settings, producer_id_and_epoch),
            connections,
            produce_version,
            outstanding_records: 0,
        })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.outstanding_records == 0
    }

    /// Generates this producer's next record in the buffer `record`, and appends it to a batch.
    pub(super) fn append_record(&mut self, record: &mut Record, due_ns: u64, now_ns: u64, shared: &mut ThreadState) {
        self.generator.generate_into(&shared.plan, due_ns, record);
        shared.buffered_bytes += self.accumulator.append(record, shared.cluster.leader(record.partition), now_ns);
        shared.outstanding_records += 1;
        self.outstanding_records += 1;
    }

    /// Sends the requests that are ready, and returns the time at which the next request will be ready.
    pub(super) fn send_ready_requests(&mut self, shared: &mut ThreadState, recorder: &SharedRecorder) -> u64 {
        let now_ns = now_ns();
        self.accumulator.resume_after_backoff(now_ns, |partition| {
            shared.cluster.refresh_leaders();
            shared.cluster.leader(partition)
        });
        while let Some((leader, _)) =
            self.next_leader_and_send_time(&shared.plan).filter(|(_, ready_ns)| *ready_ns <= now_ns)
        {
            let batches = self.accumulator.drain_for_request(leader);
            self.send(leader, batches, shared, recorder);
        }
        let timeout = shared.plan.options.timeout.min(REQUEST_TIMEOUT);
        let is_broken =
            |_: &i32, it: &mut Connection<_>| it.write().is_err() || it.has_overdue_request(now_ns, timeout);
        for (broker, connection) in Vec::from_iter(self.connections.extract_if(.., is_broken)) {
            self.on_connection_lost(broker, connection, shared, recorder);
        }
        self.next_leader_and_send_time(&shared.plan).map_or(u64::MAX, |(_, ready_ns)| ready_ns)
    }

    /// Returns the leader whose request is ready first, and the time at which it is ready. Leaders whose connections
    /// are at the in-flight limit are left out.
    fn next_leader_and_send_time(&self, plan: &Plan) -> Option<(i32, u64)> {
        let in_flight_max = plan.options.in_flight.unwrap_or(JAVA_IN_FLIGHT) as usize;
        let has_room = |leader| self.connections.get(&leader).is_none_or(|it| it.has_room(in_flight_max));
        self.accumulator
            .send_times_by_leader()
            .filter(|(leader, _)| has_room(*leader))
            .min_by_key(|(_, ready_ns)| *ready_ns)
    }

    fn send(&mut self, leader: i32, batches: Vec<Batch>, shared: &mut ThreadState, recorder: &SharedRecorder) {
        let connection = match self.connections.entry(leader) {
            Entry::Occupied(open) => Ok(open.into_mut()),
            Entry::Vacant(place) => shared.cluster.connect(leader).map(|connection| place.insert(connection)),
        };
        let Ok(connection) = connection else { return self.on_unanswered(batches, shared, recorder) };
        let options = &shared.plan.options;
        let topics = shared.plan.topics.group_by_topic(batches.iter().map(|it| (it.partition, it)), |index, batch| {
            PartitionProduceData::default().with_index(index).with_records(Some(batch.encoded.clone()))
        });
        let topic =
            |(name, batches)| TopicProduceData::default().with_name(topic_name(name)).with_partition_data(batches);
        let request = ProduceRequest::default()
            .with_acks(options.acks.code())
            .with_timeout_ms(options.timeout.min(REQUEST_TIMEOUT).as_millis() as i32)
            .with_topic_data(topics.into_iter().map(topic).collect());
        shared.traffic.batches += batches.len() as u64;
        shared.traffic.records += batches.iter().map(|batch| batch.records.len() as u64).sum::<u64>();
        shared.traffic.sent_bytes += connection.queue_request(&request, self.produce_version, batches);
    }

    /// Returns the sockets on which a response is awaited, each with its broker id.
    pub(super) fn awaited_sockets(&self) -> impl Iterator<Item = (i32, PollFd<'_>)> {
        let waiting = self.connections.iter().filter(|(_, connection)| !connection.in_flight.is_empty());
        waiting.map(|(broker, connection)| (*broker, connection.interest()))
    }

    pub(super) fn on_ready(&mut self, broker: i32, ready: &Ready, shared: &mut ThreadState, recorder: &SharedRecorder) {
        let Some(mut connection) = self.connections.remove(&broker) else { return };
        let read = connection.on_ready(ready, &mut shared.read_buffer);
        if self.handle_responses(&mut connection, shared, recorder).and(read).is_ok() {
            self.connections.insert(broker, connection);
        } else {
            self.on_connection_lost(broker, connection, shared, recorder);
        }
    }

    fn handle_responses(
        &mut self,
        connection: &mut Connection<Vec<Batch>>,
        shared: &mut ThreadState,
        recorder: &SharedRecorder,
    ) -> Result<()> {
        while let Some((request, mut frame)) = connection.next_answer()? {
            // A response that cannot be decoded is treated as empty, so all batches of its request fail.
            let response = wire::decode::<ProduceRequest>(&mut frame, self.produce_version, request.correlation_id)
                .unwrap_or_default();
            shared.traffic.on_throttled(response.throttle_time_ms);
            let batch_results = batch_results(&request.kind, &response, &shared.plan);
            for (batch, outcome) in request.kind.into_iter().zip(batch_results) {
                self.on_batch_result(batch, outcome, shared, recorder);
            }
        }
        Ok(())
    }

    fn on_connection_lost(
        &mut self,
        broker: i32,
        connection: Connection<Vec<Batch>>,
        shared: &mut ThreadState,
        recorder: &SharedRecorder,
    ) {
        shared.cluster.avoid_for_lookups(broker);
        for request in connection.in_flight {
            self.on_unanswered(request.kind, shared, recorder);
        }
    }

    fn on_unanswered(&mut self, batches: Vec<Batch>, shared: &mut ThreadState, recorder: &SharedRecorder) {
        for batch in batches {
            self.on_batch_result(batch, Err(ResponseError::NetworkException), shared, recorder);
        }
    }

    /// Counts a batch as acknowledged or failed, or queues it for a retry.
    fn on_batch_result(
        &mut self,
        mut batch: Batch,
        outcome: BaseOffsetResult,
        shared: &mut ThreadState,
        recorder: &SharedRecorder,
    ) {
        let options = &shared.plan.options;
        let now_ns = now_ns();
        let count = batch.records.len() as u64;
        let has_time = now_ns - batch.created_ns < nanoseconds(options.timeout);
        match outcome {
            Ok(_) if !has_time => {
                self.accumulator.on_acknowledged(&batch);
                recorder.lock().on_failure("MessageTimedOut", count);
            }
            Ok(base_offset) => {
                self.accumulator.on_acknowledged(&batch);
                let mut recorder = recorder.lock();
                for record in &batch.records {
                    recorder.on_answer(record.due_ns, now_ns, Counts { messages: 1, bytes: record.value_bytes.into() });
                }
                if options.audit {
                    let lane = self.generator.producer_number;
                    shared.ledger.on_acknowledged(
                        batch.partition,
                        base_offset,
                        lane,
                        batch.first_audit_sequence,
                        count,
                    );
                }
            }
            Err(error) => {
                let is_out_of_sequence =
                    matches!(error, ResponseError::OutOfOrderSequenceNumber | ResponseError::UnknownProducerId);
                let follows_failure = is_out_of_sequence && self.accumulator.has_failed_batch(batch.partition);
                if has_time && (error.is_retriable() || follows_failure) {
                    batch.may_be_in_log = !is_out_of_sequence;
                    return self.accumulator.retry(batch, now_ns);
                }
                self.accumulator.give_up(&batch, now_ns);
                recorder.lock().on_failure(&error.to_string(), count);
            }
        }
        self.outstanding_records -= count;
        shared.outstanding_records -= count;
        shared.buffered_bytes -= batch.uncompressed_bytes;
    }
}

/// Returns the result for each of `batches`, in their order. A batch that the response does not mention has failed.
fn batch_results(batches: &[Batch], response: &ProduceResponse, plan: &Plan) -> Vec<BaseOffsetResult> {
    let mut batch_results = vec![Err(ResponseError::UnknownServerError); batches.len()];
    for topic in &response.responses {
        for result in &topic.partition_responses {
            let partition = plan.topics.partition_number(&topic.name, result.index);
            if let Ok(index) = batches.binary_search_by_key(&partition, |batch| Some(batch.partition)) {
                batch_results[index] =
                    ResponseError::try_from_code(result.error_code).map_or(Ok(result.base_offset), Err);
            }
        }
    }
    batch_results
}

fn init_producer_id(wire: &mut Wire) -> Result<(ProducerId, i16)> {
    let request = requests::init_idempotent_producer().with_transaction_timeout_ms(i32::MAX);
    wait::until("the brokers give no producer id", || {
        let response = wire.call(&request, INIT_PRODUCER_ID_VERSION_MAX)?;
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(Some((ProducerId(response.producer_id.0), response.producer_epoch))),
            Some(error) if error.is_retriable() => Ok(None),
            Some(error) => bail!("cannot get a producer id: {error}"),
        }
    })
}
