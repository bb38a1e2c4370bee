//! A minimal Kafka protocol client. It exposes frames and requests as bytes, so that tests can corrupt them.
//!
//! Invariants: a read waits no longer than its limit.
//! Not here: the behaviour of a real client. Nothing is retried, and no error is hidden.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{ApiKey, FetchRequest, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// How long a connect, a read or a write may take before it fails.
const LIMIT: Duration = Duration::from_secs(30);

/// The first version with the flexible encoding. It identifies topics by name.
pub(crate) const PRODUCE_VERSION: i16 = 9;

pub(crate) struct Wire {
    stream: TcpStream,
    next_correlation_id: i32,
}

impl Wire {
    pub(crate) fn connect(bootstrap: &str) -> Self {
        let address: SocketAddr = bootstrap.parse().expect("an address and a port");
        let stream = TcpStream::connect_timeout(&address, LIMIT).expect("the broker listens");
        stream.set_nodelay(true).expect("a socket option");
        stream.set_read_timeout(Some(LIMIT)).expect("a socket option");
        stream.set_write_timeout(Some(LIMIT)).expect("a socket option");
        Self { stream, next_correlation_id: 1 }
    }

    /// Changes how long a read may wait.
    pub(crate) fn set_limit(&self, limit: Duration) {
        self.stream.set_read_timeout(Some(limit)).expect("a socket option");
    }

    /// Sends bytes unchanged. The broker may close the connection at any time, which the next read shows.
    pub(crate) fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends a request; returns its correlation id.
    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) -> i32 {
        self.try_send(request, version).expect("the connection is open")
    }

    fn try_send<R: Request>(&mut self, request: &R, version: i16) -> io::Result<i32> {
        let id = self.next_correlation_id;
        self.next_correlation_id += 1;
        self.send_raw(&frame(&encode(request, version, id)))?;
        Ok(id)
    }

    /// Reads the next response and strips its size prefix. Fails if the connection was closed, or no response came in
    /// time.
    pub(crate) fn receive_raw(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let mut body = vec![0; usize::try_from(i32::from_be_bytes(size)).expect("a size that is not negative")];
        self.stream.read_exact(&mut body)?;
        Ok(body.into())
    }

    /// The next response, which must be the answer to an `R` with this correlation id.
    pub(crate) fn receive<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        read_answer::<R>(self.receive_raw().expect("a response"), version, correlation_id)
    }

    /// Sends a request and returns its response.
    pub(crate) fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let id = self.send(request, version);
        self.receive::<R>(version, id)
    }

    /// Sends a request and returns its response. `None`: the broker closed the connection, as it does while its disk
    /// stalls or it knows no controller.
    pub(crate) fn try_ask<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        let id = self.try_send(request, version).ok()?;
        Some(read_answer::<R>(self.receive_raw().ok()?, version, id))
    }

    /// Whether the broker has closed this connection, or closes it within the read timeout. Discards any responses that
    /// arrive first.
    pub(crate) fn is_closed(&mut self) -> bool {
        loop {
            match self.receive_raw() {
                Ok(_) => {}
                Err(error) => return !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut),
            }
        }
    }
}

/// Decodes a response whose size prefix has been removed.
pub(crate) fn read_answer<R: Request>(mut body: Bytes, version: i16, correlation_id: i32) -> R::Response {
    let header = ResponseHeader::decode(&mut body, R::Response::header_version(version)).expect("a header");
    assert_eq!(header.correlation_id, correlation_id, "responses leave in request order");
    let response = R::Response::decode(&mut body, codec_version::<R>(version)).expect("a body");
    assert!(body.is_empty(), "{} bytes too many", body.len());
    response
}

/// Encodes a request with its header but without the size prefix.
pub(crate) fn encode<R: Request>(request: &R, version: i16, correlation_id: i32) -> Bytes {
    let api = ApiKey::try_from(R::KEY).expect("a key of Kafka's");
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str("black-box")));
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes, api.request_header_version(version)).expect("a header");
    request.encode(&mut bytes, codec_version::<R>(version)).expect("a request of that version");
    bytes.freeze()
}

/// The version with which the codec encodes a request. The codec lacks the newest versions of some requests, which have
/// the same fields as the version before.
fn codec_version<R: Request>(version: i16) -> i16 {
    version.min(R::VERSIONS.max)
}

/// Adds the size prefix to a request.
pub(crate) fn frame(body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i32(i32::try_from(body.len()).expect("a small request"));
    bytes.put_slice(body);
    bytes.freeze()
}

/// A batch with these values and without a producer id.
pub(crate) fn batch(values: &[&[u8]], compression: Compression) -> Bytes {
    let records: Vec<Record> = (0..).zip(values).map(|(offset, value)| record(offset, value)).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression };
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("a batch");
    bytes.freeze()
}

fn record(offset: i64, value: &[u8]) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        sequence: i32::try_from(offset).expect("few records") - 1,
        timestamp: 1_690_000_000_000 + offset,
        key: None,
        value: Some(Bytes::copy_from_slice(value)),
        // The header makes the record end with a non-zero byte. Otherwise, a test that zeroes only the last byte of a
        // batch would change nothing.
        headers: [(StrBytes::from_static_str("h"), Some(Bytes::from_static(b"h")))].into_iter().collect(),
    }
}

/// Corrects the checksum of a batch that was changed.
pub(crate) fn with_right_crc(mut batch: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// The first MiB of a partition's batches, as they are stored.
pub(crate) fn stored(bootstrap: &str, topic: &str, partition: i32) -> Bytes {
    let partition = FetchPartition::default().with_partition(partition).with_partition_max_bytes(1 << 20);
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let wanted = FetchTopic::default().with_topic(name).with_partitions(vec![partition]);
    let fetch = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![wanted]);
    let response = Wire::connect(bootstrap).ask(&fetch, 12);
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

/// A produce request with one batch for one partition.
pub(crate) fn produce_request(topic: &str, partition: i32, acks: i16, batch: Bytes) -> ProduceRequest {
    produce(topic, partition..partition + 1, acks, &batch)
}

/// A produce request with acks=-1 that has the same batch for each of the first `partitions` partitions.
pub(crate) fn produce_to_all(topic: &str, partitions: i32, batch: &Bytes) -> ProduceRequest {
    produce(topic, 0..partitions, -1, batch)
}

fn produce(topic: &str, partitions: Range<i32>, acks: i16, batch: &Bytes) -> ProduceRequest {
    let part = |index| PartitionProduceData::default().with_index(index).with_records(Some(batch.clone()));
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let topic = TopicProduceData::default().with_name(name).with_partition_data(partitions.map(part).collect());
    ProduceRequest::default().with_acks(acks).with_timeout_ms(25_000).with_topic_data(vec![topic])
}
