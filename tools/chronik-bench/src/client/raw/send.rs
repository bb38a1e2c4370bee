//! The raw client's send path: checks whether a request is due, chooses its partitions, and picks a connection that is
//! below its in-flight limit.
//!
//! Invariants: whenever the load returns `Step::Send`, a request is sent. Only then does the partition rotation
//!   advance.

use super::Client;
use super::lane::{BrokerConnection, RequestKind, SentBatch};
use crate::clock::now_ns;
use crate::figures::SharedRecorder;
use crate::load::{Load, Step};
use crate::payload::Identity;

/// An open loop that is behind schedule sends at most this many requests before it reads answers again.
const BURST: usize = 256;

impl Client {
    /// Sends the requests that are due. Returns what to wait for next, or `Send` if there is more to send.
    pub(super) fn send_due(&mut self, load: &mut Load, recorder: &SharedRecorder) -> Step {
        let open = matches!(load, Load::Open(_));
        for _ in 0..BURST {
            let now_ns = now_ns();
            let over = load.is_over(now_ns);
            if now_ns < self.paused_until_ns && !over {
                return Step::AwaitTime(self.paused_until_ns);
            }
            let Some(index) = self.next_group() else {
                return if over { Step::Done } else { Step::AwaitAnswer };
            };
            let partitions = self.routes.group(index).partitions.len() as u64;
            let records = partitions * u64::from(self.plan.options.batch_records);
            match load.step(now_ns, self.outstanding_records, records) {
                Step::Send { due_ns } => {
                    if open {
                        recorder.lock().on_sent(due_ns, now_ns, records);
                    }
                    self.send(index, due_ns);
                }
                step => return step,
            }
        }
        Step::Send { due_ns: now_ns() }
    }

    /// The next group whose leader has a connection that can take another request.
    fn next_group(&self) -> Option<usize> {
        if !self.connections.iter().any(|it| self.has_room(it)) {
            return None;
        }
        let broker_has_room = |broker| self.connections.iter().any(|c| c.broker == broker && self.has_room(c));
        self.routes.peek(broker_has_room)
    }

    fn has_room(&self, candidate: &BrokerConnection) -> bool {
        candidate.connection.has_room(self.in_flight_max)
    }

    fn send(&mut self, index: usize, due_ns: u64) {
        let group = self.routes.group(index);
        let connection_index =
            self.connection_for(group.broker).expect("the group was chosen because its broker has room");
        let BrokerConnection { connection, audit_id, next_audit_sequences, .. } =
            &mut self.connections[connection_index];
        let options = &self.plan.options;
        let mut batches = Vec::with_capacity(group.partitions.len());
        let mut parts = Vec::with_capacity(group.partitions.len());
        for partition in &group.partitions {
            let sequence = &mut next_audit_sequences[*partition as usize];
            let turn = *sequence / u64::from(options.batch_records) % self.batches.len() as u64;
            let batch = &self.batches[turn as usize];
            let lane = *audit_id;
            let first = Identity { run: self.plan.run, partition: *partition, lane, sequence: *sequence, due_ns };
            batches.push((*partition, if options.carries_identity() { batch.marked(&first) } else { batch.plain() }));
            let record_count = batch.records();
            let value_bytes = batch.value_bytes();
            parts.push(SentBatch { partition: *partition, first_audit_sequence: *sequence, record_count, value_bytes });
            *sequence += record_count;
        }
        let kind = RequestKind::Produce(parts);
        self.outstanding_records += kind.record_count_or_one();
        let correlation_id = connection.next_correlation_id();
        let frame = self.produce.encode(correlation_id, &batches);
        self.traffic.batches += batches.len() as u64;
        self.traffic.records += kind.record_count();
        self.traffic.sent_bytes += frame.iter().map(|piece| piece.len() as u64).sum::<u64>();
        connection.queue(frame, correlation_id, due_ns, kind);
        self.next_index_by_broker.insert(group.broker, connection_index + 1);
        self.routes.on_sent(index);
    }

    /// The next connection to this broker that can take another request; connections are used in turn.
    fn connection_for(&self, broker: i32) -> Option<usize> {
        let turn = self.next_index_by_broker.get(&broker).copied().unwrap_or(0);
        let count = self.connections.len();
        (0..count).map(|step| (turn + step) % count).find(|connection_index| {
            let candidate = &self.connections[*connection_index];
            candidate.broker == broker && self.has_room(candidate)
        })
    }

    /// Sends an ApiVersions request, to measure the latency of a request that writes nothing.
    pub(super) fn send_probe(&mut self, connection_index: usize) {
        let connection = &mut self.connections[connection_index].connection;
        let correlation_id = connection.next_correlation_id();
        let mut frame = self.probe.clone();
        // The correlation id follows the length, API key and version.
        frame[8..12].copy_from_slice(&correlation_id.to_be_bytes());
        self.outstanding_records += RequestKind::Probe.record_count_or_one();
        connection.queue(vec![frame.freeze()], correlation_id, now_ns(), RequestKind::Probe);
    }
}
