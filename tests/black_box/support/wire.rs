//! The harness's Kafka client for tests: an unexpected error panics. Frames and requests are available as bytes, so
//! that tests can corrupt them.

mod build;

use std::io::ErrorKind;
use std::ops::{Deref, DerefMut};

use bytes::{BufMut, Bytes, BytesMut};
use harness::requests::{self, ConfigResource};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::protocol::Request;

pub(crate) use self::build::*;

const CLIENT_ID: &str = "black-box";

/// The first versions with the flexible encoding. They identify topics by name.
pub(crate) const PRODUCE_VERSION: i16 = 9;
pub(crate) const FETCH_VERSION: i16 = 12;

pub(crate) struct Wire(harness::wire::Wire);

impl Wire {
    pub(crate) fn connect(bootstrap: &str) -> Self {
        Self::connect_as(bootstrap, CLIENT_ID)
    }

    /// Connects with TLS, and trusts the authority in this file.
    pub(crate) fn connect_securely(bootstrap: &str, authority: &std::path::Path) -> Self {
        let pairs = [("security.protocol", "SSL"), ("ssl.ca.location", authority.to_str().expect("it is text"))];
        let settings = kafka_client::Settings::from_pairs(pairs).expect("they are valid");
        Self(harness::wire::Wire::open_with(bootstrap, CLIENT_ID, &settings).expect("the broker listens"))
    }

    pub(crate) fn connect_as(bootstrap: &str, client_id: &'static str) -> Self {
        Self(harness::wire::Wire::open(bootstrap, client_id).expect("the broker listens"))
    }

    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) -> i32 {
        self.0.send(request, version).expect("the connection is open")
    }

    /// The next response, which must be the answer to an `R` with this correlation id.
    pub(crate) fn receive<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        decode::<R>(self.receive_raw().expect("a response"), version, correlation_id)
    }

    pub(crate) fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let id = self.send(request, version);
        self.receive::<R>(version, id)
    }

    /// Sends a request and returns its response. `None`: the broker closed the connection, as it does while its disk
    /// stalls or it knows no controller.
    pub(crate) fn try_ask<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        let id = self.0.send(request, version).ok()?;
        Some(decode::<R>(self.receive_raw().ok()?, version, id))
    }

    /// Whether the broker has closed this connection, or closes it within the read timeout. Discards any responses that
    /// arrive first.
    pub(crate) fn is_closed(&mut self) -> bool {
        loop {
            if let Err(error) = self.receive_raw() {
                return !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::InvalidData);
            }
        }
    }

    /// Produces one batch. `None`: as for [`Self::try_ask`].
    pub(crate) fn try_produce(
        &mut self,
        topic: &str,
        partition: i32,
        acks: i16,
        batch: Bytes,
    ) -> Option<PartitionProduceResponse> {
        let mut response = self.try_ask(&requests::produce(topic, partition, acks, batch), PRODUCE_VERSION)?;
        Some(response.responses.remove(0).partition_responses.remove(0))
    }

    pub(crate) fn produce(&mut self, topic: &str, partition: i32, acks: i16, batch: Bytes) -> PartitionProduceResponse {
        self.try_produce(topic, partition, acks, batch).expect("a response")
    }

    /// Produces the same batch to the first `partitions` partitions with acks=-1. Returns how many have taken it.
    /// `None`: as for [`Self::try_ask`].
    pub(crate) fn produce_to_all(&mut self, topic: &str, partitions: i32, batch: &Bytes) -> Option<i32> {
        let response =
            self.try_ask(&requests::produce_to_partitions(topic, 0..partitions, -1, batch), PRODUCE_VERSION)?;
        Some(response.responses[0].partition_responses.iter().map(|part| i32::from(part.error_code == 0)).sum())
    }

    /// For `replicas`, -1 means the broker's default.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32, replicas: i16) -> CreatableTopicResult {
        self.ask(&requests::create_topic(name, partitions, replicas, &[]), 7).topics.remove(0)
    }

    /// Creates a topic of one partition on these brokers.
    pub(crate) fn create_topic_on(&mut self, name: &str, replicas: &[i32], configs: &[(&str, &str)]) {
        let request = requests::create_topic_on(name, 1, replicas, configs);
        assert_eq!(self.ask(&request, 7).topics[0].error_code, 0);
    }

    /// Deletes the records below these offsets, one for each of the first partitions. Returns the first error code, or
    /// 0.
    pub(crate) fn delete_records(&mut self, topic: &str, offsets: &[i64]) -> i16 {
        let response = self.ask(&requests::delete_records(topic, (0..).zip(offsets.iter().copied())), 2);
        response.topics[0].partitions.iter().map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
    }

    /// Changes one config. Returns the error code and the error message.
    pub(crate) fn alter_config(&mut self, of: ConfigResource, operation: i8, name: &str, value: &str) -> (i16, String) {
        let response = self.ask(&requests::alter_config(of, operation, name, Some(value)), 1).responses.remove(0);
        (response.error_code, response.error_message.unwrap_or_default().to_string())
    }

    /// These configs, or all of them, with their synonyms.
    pub(crate) fn describe_configs(&mut self, of: ConfigResource, names: Option<&[&str]>) -> DescribeConfigsResult {
        self.ask(&requests::describe_configs(of, names).with_include_synonyms(true), 4).results.remove(0)
    }

    pub(crate) fn config(&mut self, of: ConfigResource, name: &str) -> String {
        self.describe_configs(of, Some(&[name])).configs[0].value.as_ref().expect("a value").to_string()
    }
}

impl Deref for Wire {
    type Target = harness::wire::Wire;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Wire {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

fn decode<R: Request>(mut body: Bytes, version: i16, correlation_id: i32) -> R::Response {
    let response = harness::wire::decode::<R>(&mut body, version, correlation_id).expect("the response to the request");
    assert!(body.is_empty(), "{} bytes too many", body.len());
    response
}

/// Encodes a request with its header but without the size prefix.
pub(crate) fn encode<R: Request>(request: &R, version: i16, correlation_id: i32) -> Bytes {
    let frame = harness::wire::encode(request, version, correlation_id, CLIENT_ID);
    frame.expect("a request of that version").freeze().split_off(4)
}

/// Adds the size prefix to a request.
pub(crate) fn frame(body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i32(i32::try_from(body.len()).expect("a small request"));
    bytes.put_slice(body);
    bytes.freeze()
}

/// The first MiB of a partition's batches, as they are stored.
pub(crate) fn stored(bootstrap: &str, topic: &str, partition: i32) -> Bytes {
    let response = Wire::connect(bootstrap).ask(&fetch_request(topic, [partition], 0, 1 << 20), FETCH_VERSION);
    response.responses[0].partitions[0].records.clone().expect("records")
}

/// The codecs of a partition's batches, as they are stored: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
pub(crate) fn stored_codecs(bootstrap: &str, topic: &str, partition: i32) -> Vec<i32> {
    let stored = stored(bootstrap, topic, partition);
    let (mut rest, mut codecs) = (&stored[..], Vec::new());
    while let Some(length) = rest.get(8..12) {
        codecs.push(i32::from(rest[22] & 7));
        let length = u32::from_be_bytes(length.try_into().expect("four bytes")) as usize;
        rest = rest.get(12 + length..).unwrap_or_default();
    }
    codecs
}
