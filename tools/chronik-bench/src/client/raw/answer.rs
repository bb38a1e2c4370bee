//! Handles the broker's responses to the raw client.
//!
//! Invariants: every batch of an answered request counts as acknowledged or failed; a batch that the answer does not
//! mention has failed.

use anyhow::{Context, Result};
use bytes::Bytes;
use kafka_client::wire;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ProduceResponse, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion};

use super::Client;
use super::lane::{BrokerConnection, RequestKind, SentBatch};
use crate::client::connection::InFlightRequest;
use crate::clock::now_ns;
use crate::figures::{Counts, SharedRecorder};
use crate::sys::Ready;

impl Client {
    /// Reads from a connection and handles all complete answers.
    pub(super) fn receive(&mut self, connection_index: usize, ready: &Ready, recorder: &SharedRecorder) -> Result<()> {
        let read = self.connections[connection_index].connection.on_ready(ready, &mut self.read_buffer);
        let now_ns = now_ns();
        while let Some((request, answer)) = self.connections[connection_index].connection.next_answer()? {
            self.outstanding_records -= request.kind.record_count_or_one();
            match &request.kind {
                // Only the time of this answer matters, not its content.
                RequestKind::Probe => {
                    recorder.lock().on_probe(request.due_ns, now_ns);
                }
                RequestKind::Produce(parts) => {
                    self.on_produced(connection_index, &request, parts, answer, now_ns, recorder)?
                }
            }
        }
        read
    }

    fn on_produced(
        &mut self,
        connection_index: usize,
        request: &InFlightRequest<RequestKind>,
        parts: &[SentBatch],
        mut answer: Bytes,
        now_ns: u64,
        recorder: &SharedRecorder,
    ) -> Result<()> {
        let version = self.produce.version;
        ResponseHeader::decode(&mut answer, ProduceResponse::header_version(version))
            .context("not a response header")?;
        let response = ProduceResponse::decode(&mut answer, version).context("not an answer to Produce")?;
        self.traffic.on_throttled(response.throttle_time_ms);
        let results: Vec<&PartitionProduceResponse> =
            response.responses.iter().flat_map(|topic| &topic.partition_responses).collect();
        let mut failed = false;
        let mut recorder = recorder.lock();
        for (place_asked, part) in parts.iter().enumerate() {
            // Brokers usually answer in the order of the request, so the same index is tried first.
            let is_it = |result: &&&PartitionProduceResponse| result.index == part.partition as i32;
            let result = results.get(place_asked).filter(is_it).or_else(|| results.iter().find(is_it));
            match result {
                Some(result) if result.error_code == 0 => {
                    let counts = Counts { messages: part.record_count, bytes: part.value_bytes };
                    recorder.on_answer(request.due_ns, now_ns, counts);
                    if self.plan.options.audit {
                        let lane = self.connections[connection_index].audit_id;
                        let SentBatch { partition, first_audit_sequence: sequence, record_count, .. } = *part;
                        self.ledger.on_acknowledged(partition, result.base_offset, lane, sequence, record_count);
                    }
                }
                Some(result) => {
                    failed = true;
                    recorder.on_failure(&wire::error_name(result.error_code), part.record_count);
                }
                None => {
                    failed = true;
                    recorder.on_failure("MissingInAnswer", part.record_count);
                }
            }
        }
        drop(recorder);
        if failed {
            self.pause();
        } else if self.plan.options.probe {
            self.send_probe(connection_index);
        }
        Ok(())
    }

    /// With acks=0 there are no responses: counts written requests as done. Returns whether there were any.
    pub(super) fn take_written(&mut self, recorder: &SharedRecorder) -> bool {
        let now_ns = now_ns();
        let mut any = false;
        for BrokerConnection { connection, .. } in &mut self.connections {
            while let Some(request) = connection.pop_written_request() {
                any = true;
                self.outstanding_records -= request.kind.record_count_or_one();
                if let RequestKind::Produce(parts) = &request.kind {
                    for part in parts {
                        let counts = Counts { messages: part.record_count, bytes: part.value_bytes };
                        recorder.lock().on_answer(request.due_ns, now_ns, counts);
                    }
                }
            }
        }
        any
    }
}
