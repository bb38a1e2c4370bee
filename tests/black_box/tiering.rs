//! Tiered storage with real stores: what clients read, and what operators see.

mod campaign;
mod copies;
mod figures;
pub(crate) mod flow;
mod history;
mod losses;
mod mistakes;
mod operators;

use harness::requests::{self, EARLIEST, EARLIEST_LOCAL, LATEST};
use kafka_protocol::messages::ListOffsetsRequest;
use rdkafka::Message;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::wire::{batch, encode, frame};
use crate::support::{eventually, load};
use crate::transactions::PARTITIONS;

const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A topic whose segments leave the disks as soon as they are uploaded.
const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("retention.ms", "-1"),
    ("local.retention.bytes", "1"),
    ("segment.bytes", "1048576"),
];

/// Ten records of [`fill`] fit into a segment of [`TIERED`].
const RECORD_BYTES: usize = 100_000;

/// A broker that uploads and deletes promptly, with further settings.
fn prompt(settings: &[&str]) -> Options {
    let always = [
        "remote.log.manager.task.interval.ms=200",
        "log.retention.check.interval.ms=500",
        "delete.topic.undo.ms=0",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ];
    Options::with(&[&always, settings].concat())
}

/// Appends records to partition 0. Each begins with its offset, as `pump::audit` expects.
fn fill(leader: &Broker, topic: &str, records: i64) {
    let (mut wire, first) = (leader.connect(), offset(leader, topic, LATEST));
    for number in first..first + records {
        let value = [&number.to_be_bytes()[..], &vec![b'.'; RECORD_BYTES]].concat();
        let response = wire.produce(topic, 0, -1, batch(&[&value]));
        assert_eq!((response.error_code, response.base_offset), (0, number));
    }
}

fn offset(leader: &Broker, topic: &str, timestamp: i64) -> i64 {
    eventually(LIMIT, "the leader lists the offset", || try_offsets(leader, topic, 1, timestamp)[0])
}

/// An offset of each partition, from its leader.
fn offsets(cluster: &Cluster, topic: &str, timestamp: i64) -> Vec<i64> {
    eventually(LIMIT, "each partition has a leader", || {
        let answers = NODES.map(|node| try_offsets(&cluster[node], topic, PARTITIONS, timestamp));
        (0..PARTITIONS as usize).map(|index| answers.iter().find_map(|answer| answer[index])).collect()
    })
}

/// Asks for an offset of each of the first partitions. `None` stands for an error.
fn try_offsets(broker: &Broker, topic: &str, partitions: i32, timestamp: i64) -> Vec<Option<i64>> {
    let timestamps = (0..partitions).map(|partition| (partition, timestamp));
    let request = requests::list_offsets_of_partitions(topic, timestamps).with_timeout_ms(20_000);
    // The library lacks version 11, which has the fields of version 10.
    let mut bytes = encode(&request, 10, 0).to_vec();
    bytes[2..4].copy_from_slice(&11_i16.to_be_bytes());
    let mut wire = broker.connect();
    wire.send_raw(&frame(&bytes)).expect("the connection is open");
    let response = wire.receive::<ListOffsetsRequest>(10, 0);
    response.topics[0].partitions.iter().map(|it| (it.error_code == 0).then_some(it.offset)).collect()
}

/// Waits until only the store has the records of partition 0 below this offset.
pub(crate) fn await_local_start(leader: &Broker, topic: &str, at_least: i64) {
    eventually(2 * LIMIT, &format!("the local records begin at offset {at_least} or later"), || {
        (offset(leader, topic, EARLIEST_LOCAL) >= at_least).then_some(())
    });
}

/// The offsets of all records that librdkafka reads under `read_committed`.
fn committed_offsets(bootstrap: &str, topic: &str, partition: i32) -> Vec<i64> {
    let mut offsets = Vec::new();
    load::read_to_end(bootstrap, topic, partition, "read_committed", |message| offsets.push(message.offset()));
    offsets
}
