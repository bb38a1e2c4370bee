//! A consumer with a fetch session (KIP-227), on the wire. It sends only what a test has changed.

use harness::requests::topic_name;
use kafka_protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::records::RecordBatchDecoder;

use super::broker::Broker;
use super::wire::{FETCH_VERSION, Wire, fetch_request};

/// Longer than any test waits for a response, so a fetch that is held until its end fails the test.
pub(crate) const LONG_MS: i32 = 120_000;

pub(crate) struct Session {
    pub(crate) wire: Wire,
    /// The next request. Its one topic has the partitions that have changed.
    pub(crate) next: FetchRequest,
    sent: i32,
}

/// What a response says of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    /// The offset after the last record.
    Records(i64),
    /// The log start offset and the high watermark.
    Offsets(i64, i64),
    ReadFrom(i32),
    Error(i16),
}

impl Session {
    /// The first fetch opens the session, with these partitions at offset 0.
    pub(crate) fn new(wire: Wire, topic: &str, partitions: impl IntoIterator<Item = i32>) -> Session {
        let next = fetch_request(topic, partitions, 0, 1 << 20).with_min_bytes(1).with_session_epoch(0);
        Session { wire, next, sent: 0 }
    }

    pub(crate) fn seek(&mut self, partition: i32, offset: i64) {
        let wanted = FetchPartition::default().with_partition(partition).with_partition_max_bytes(1 << 20);
        self.next.topics[0].partitions.push(wanted.with_fetch_offset(offset));
    }

    pub(crate) fn forget(&mut self, partition: i32) {
        let topic = ForgottenTopic::default().with_topic(topic_name(&self.next.topics[0].topic));
        self.next.forgotten_topics_data.push(topic.with_partitions(vec![partition]));
    }

    pub(crate) fn send(&mut self, wait_ms: i32) {
        self.next.max_wait_ms = wait_ms;
        self.sent = self.wire.send(&self.next, FETCH_VERSION);
        self.next.topics[0].partitions.clear();
        self.next.forgotten_topics_data.clear();
    }

    /// The response to the last request, which must continue the session.
    pub(crate) fn response(&mut self) -> FetchResponse {
        let response = self.wire.receive::<FetchRequest>(FETCH_VERSION, self.sent);
        assert_eq!(response.error_code, 0);
        assert!(response.session_id > 0 && [0, response.session_id].contains(&self.next.session_id));
        (self.next.session_id, self.next.session_epoch) = (response.session_id, self.next.session_epoch + 1);
        response
    }

    /// Does not move the offsets.
    pub(crate) fn receive(&mut self) -> Vec<(i32, Told)> {
        let partitions = self.response().responses.into_iter().flat_map(|topic| topic.partitions);
        let told = partitions.map(|data| {
            let batches = RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default()).expect("batches");
            let last = batches.iter().flat_map(|batch| &batch.records).last();
            let told = match (data.error_code, data.preferred_read_replica.0, last) {
                (0, -1, Some(last)) => Told::Records(last.offset + 1),
                (0, -1, None) => Told::Offsets(data.log_start_offset, data.high_watermark),
                (0, node, _) => Told::ReadFrom(node),
                (code, _, _) => Told::Error(code),
            };
            (data.partition_index, told)
        });
        told.collect()
    }

    pub(crate) fn fetch(&mut self, wait_ms: i32) -> Vec<(i32, Told)> {
        self.send(wait_ms);
        self.receive()
    }
}

/// The sum over all shards of the series that begin with `prefix`.
pub(crate) fn total(broker: &Broker, prefix: &str) -> f64 {
    let is_wanted = |series: &str| series.strip_prefix(prefix).is_some_and(|rest| !rest.starts_with('_'));
    broker.scrape().into_iter().filter(|(series, _)| is_wanted(series)).map(|(_, value)| value).sum()
}
