//! `read_committed` on the wire: on a leader and on a follower, with and without a fetch session.

use harness::requests::{self, text};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::records::RecordBatchDecoder;
use rdkafka::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{LEADER, NEAR, TOPIC, WAIT_MS, await_serving, rack, request, start};
use crate::support::broker::Broker;
use crate::support::cluster::LIMIT;
use crate::support::session::{Session, total};
use crate::support::wire::FETCH_VERSION;
use crate::support::{eventually, load};

const READ_COMMITTED: i8 = 1;

/// The offsets of the records, the last stable offset, and the first offsets of the aborted transactions.
fn seen(response: &FetchResponse) -> (Vec<i64>, i64, Vec<i64>) {
    let data = &response.responses[0].partitions[0];
    assert_eq!((data.error_code, data.preferred_read_replica.0), (0, -1));
    let batches = RecordBatchDecoder::decode_all(&mut data.records.clone().unwrap_or_default()).expect("batches");
    let offsets = batches.iter().flat_map(|batch| &batch.records).map(|record| record.offset);
    let aborted = data.aborted_transactions.iter().flatten().map(|aborted| aborted.first_offset);
    (offsets.collect(), data.last_stable_offset, aborted.collect())
}

fn committed(node: i32, offset: i64, wait_ms: i32) -> FetchRequest {
    request(&rack(node), offset, wait_ms).with_isolation_level(READ_COMMITTED)
}

/// The latest offset, and the first one whose record was written by the transactional producer.
fn listed(broker: &Broker, isolation_level: i8) -> [i64; 2] {
    let hour_ago_ms = std::time::UNIX_EPOCH.elapsed().expect("it is past").as_millis() as i64 - 3_600_000;
    [-1, hour_ago_ms].map(|timestamp| {
        let request =
            requests::list_offsets(TOPIC, 0, timestamp).with_replica_id(0.into()).with_isolation_level(isolation_level);
        broker.connect().ask(&request, 6).topics[0].partitions[0].offset
    })
}

fn begin(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().expect("none is open");
    producer.send(BaseRecord::<(), _>::to(TOPIC).partition(0).payload(value)).expect("there is room");
    producer.flush(LIMIT).expect("it is acknowledged");
}

#[test]
fn consumers_wait_behind_an_open_transaction_and_get_past_aborted_records() {
    let cluster = start("unsafe");
    let producer: BaseProducer =
        load::config(&cluster.bootstrap()).set("transactional.id", "shop").create().expect("valid");
    producer.init_transactions(LIMIT).expect("it gets its id");
    cluster.produce(LEADER, TOPIC, 0, -1, b"before");
    begin(&producer, "aborted");
    cluster.produce(LEADER, TOPIC, 0, -1, b"behind");
    await_serving(&cluster, NEAR, 3);
    assert_eq!([0, READ_COMMITTED].map(|level| listed(&cluster[LEADER], level)), [[3, 1], [1, -1]]);

    let waiting = [LEADER, NEAR].map(|node| {
        let (broker, mut wire) = (&cluster[node], cluster[node].connect());
        assert_eq!(seen(&wire.ask(&request(&rack(node), 0, 0), FETCH_VERSION)), (vec![0, 1, 2], 1, vec![]));
        assert_eq!(seen(&wire.ask(&committed(node, 0, WAIT_MS), FETCH_VERSION)), (vec![0], 1, vec![]));
        let mut session = Session::new(broker.connect(), TOPIC, []);
        (session.next.rack_id, session.next.isolation_level) = (text(&rack(node)), READ_COMMITTED);
        session.seek(0, 1);
        let before = total(broker, "chronik_fetch_partitions_total");
        session.send(100);
        assert_eq!(seen(&wire.ask(&committed(node, 1, 100), FETCH_VERSION)), (vec![], 1, vec![]));
        assert_eq!(seen(&session.response()), (vec![], 1, vec![]));
        let reads = total(broker, "chronik_fetch_partitions_total") - before;
        assert!((1.0..=4.0).contains(&reads), "two fetches that wait until their end have read {reads} times");
        session.send(WAIT_MS);
        (wire.send(&committed(node, 1, WAIT_MS), FETCH_VERSION), wire, session)
    });
    cluster.produce(LEADER, TOPIC, 0, -1, b"wakes nobody");
    producer.abort_transaction(LIMIT).expect("it aborts");
    for (id, mut wire, mut session) in waiting {
        for response in [wire.receive::<FetchRequest>(FETCH_VERSION, id), session.response()] {
            assert_eq!(seen(&response), (vec![1, 2, 3, 4], 5, vec![1]));
        }
    }

    // Each fetch has room for one batch, so several in a row return nothing that the application sees.
    begin(&producer, &"aborted".repeat(200));
    producer.abort_transaction(LIMIT).expect("it aborts");
    begin(&producer, "committed");
    producer.commit_transaction(LIMIT).expect("it commits");
    eventually(LIMIT, "the marker is written", || (listed(&cluster[LEADER], READ_COMMITTED)[0] == 9).then_some(()));
    let one_batch = cluster[LEADER].connect().ask(&committed(LEADER, 1, 0).with_max_bytes(1), FETCH_VERSION);
    assert_eq!(seen(&one_batch), (vec![1], 9, vec![1]), "later transactions are not listed");
    let settings = [("isolation.level", "read_committed"), ("max.partition.fetch.bytes", "1")];
    let consumer = load::reader_with(&cluster.bootstrap(), TOPIC, 0, 4, &settings);
    let message = eventually(LIMIT, "a record is delivered", || consumer.poll(LIMIT)?.ok());
    assert_eq!((message.offset(), message.payload()), (7, Some(&b"committed"[..])));
}
