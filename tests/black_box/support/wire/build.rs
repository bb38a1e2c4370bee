//! Builds record batches, and the requests that several tests send.

use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use bytes::{Bytes, BytesMut};
use harness::requests::{self, text};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// Resource types of configs.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
/// Operations of IncrementalAlterConfigs.
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
pub(crate) const APPEND: i8 = 2;
pub(crate) const SUBTRACT: i8 = 3;

/// A short retention deletes records of this time at once, and the default one does not.
static YESTERDAY_MS: LazyLock<i64> =
    LazyLock::new(|| UNIX_EPOCH.elapsed().expect("it is past").as_millis() as i64 - 86_400_000);

/// An uncompressed batch with these values and without a producer id.
pub(crate) fn batch(values: &[&[u8]]) -> Bytes {
    let records: Vec<Record> = (0..).zip(values).map(|(offset, value)| record(offset, value)).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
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
        timestamp: *YESTERDAY_MS + offset,
        key: None,
        value: Some(Bytes::copy_from_slice(value)),
        // The header makes the record end with a non-zero byte. Otherwise, a test that zeroes only the last byte of a
        // batch would change nothing.
        headers: [(StrBytes::from_static_str("h"), Some(Bytes::from_static(b"h")))].into_iter().collect(),
    }
}

pub(crate) fn with_right_crc(mut batch: Vec<u8>) -> Vec<u8> {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// A fetch that does not wait, with a limit of `bytes_max` for the response and for each partition.
pub(crate) fn fetch_request(
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    offset: i64,
    bytes_max: i32,
) -> FetchRequest {
    let offsets = partitions.into_iter().map(|partition| (partition, offset));
    requests::fetch_partitions(topic, offsets, bytes_max).with_max_bytes(bytes_max)
}

/// A fetch from the first offset that waits for a record.
pub(crate) fn long_poll(topic: &str, partitions: impl IntoIterator<Item = i32>, wait_ms: i32) -> FetchRequest {
    fetch_request(topic, partitions, 0, 1 << 20).with_min_bytes(1).with_max_wait_ms(wait_ms)
}

/// Sets one config, and resets all others to their defaults.
pub(crate) fn replace_configs_request(topic: &str, name: &str, value: &str) -> AlterConfigsRequest {
    let config = alter_configs_request::AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = alter_configs_request::AlterConfigsResource::default().with_resource_type(TOPIC);
    AlterConfigsRequest::default()
        .with_resources(vec![resource.with_resource_name(text(topic)).with_configs(vec![config])])
}
