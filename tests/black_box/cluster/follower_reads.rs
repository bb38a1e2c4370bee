//! Consumers that name their rack read from a follower in that rack (KIP-392).
//!
//! Each broker has a rack of its own. The topic has one partition.

mod clients;
mod committed;
mod figures;
mod routing;
mod sessions;
mod stale;

use harness::requests::text;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::wire::{FETCH_VERSION, fetch_request};

const TOPIC: &str = "t";
const LEADER: i32 = 1;
/// The follower in the consumers' rack.
const NEAR: i32 = 2;
const FAR: i32 = 3;

/// Longer than any test waits for a response, so a fetch that is held until its end fails the test.
const WAIT_MS: i32 = 120_000;

/// What a broker does with a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Records { high_watermark: i64 },
    Empty { high_watermark: i64 },
    ReadFrom(i32),
    Error(i16),
}

impl Answer {
    fn of(data: &PartitionData) -> Answer {
        let has_records = data.records.as_ref().is_some_and(|records| !records.is_empty());
        match (data.error_code, data.preferred_read_replica.0, has_records) {
            (0, -1, true) => Answer::Records { high_watermark: data.high_watermark },
            (0, -1, false) => Answer::Empty { high_watermark: data.high_watermark },
            (0, node, false) => Answer::ReadFrom(node),
            (code, -1, false) => Answer::Error(code),
            _ => panic!("a contradictory response: {data:?}"),
        }
    }
}

fn rack(node: i32) -> String {
    format!("rack-{node}")
}

fn options(node: i32, policy: &str) -> Options {
    Options::with(&[&format!("broker.rack={}", rack(node)), &format!("follower.read.policy={policy}")])
}

/// Starts three brokers, and creates the topic. [`FAR`] is the leader's successor.
fn start(policy: &str) -> Cluster {
    let cluster = Cluster::build(&[1; 3], |node| options(node, policy)).started();
    cluster[LEADER].connect().create_topic_on(TOPIC, &[LEADER, FAR, NEAR], &[]);
    cluster.await_alike(&NODES, 1);
    cluster
}

/// A fetch that waits for a record. An empty rack means none.
fn request(rack: &str, offset: i64, wait_ms: i32) -> FetchRequest {
    fetch_request(TOPIC, [0], offset, 1 << 20).with_min_bytes(1).with_max_wait_ms(wait_ms).with_rack_id(text(rack))
}

fn fetch(broker: &Broker, rack: &str, offset: i64, wait_ms: i32) -> Answer {
    let response = broker.connect().ask(&request(rack, offset, wait_ms), FETCH_VERSION);
    Answer::of(&response.responses[0].partitions[0])
}

/// Waits until a follower serves its rack all records below `high_watermark`.
fn await_serving(cluster: &Cluster, node: i32, high_watermark: i64) {
    eventually(LIMIT, "the follower serves its rack", || {
        (fetch(&cluster[node], &rack(node), 0, 0) == Answer::Records { high_watermark }).then_some(())
    });
}
