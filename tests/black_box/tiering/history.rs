//! Clients read records that only the store has, and a new disk does without them.

use extensions::{LAG_TAG, lag};
use harness::requests;
use rdkafka::Offset;
use rdkafka::consumer::Consumer;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::*;
use crate::support::commits::commit;
use crate::support::load::Record;
use crate::support::pump::audit;
use crate::support::store::{Store, await_reported};

#[test]
fn librdkafka_reads_the_history_from_a_directory() {
    read_history(&Store::directory());
}

#[test]
#[ignore = "needs SeaweedFS"]
fn librdkafka_reads_the_history_from_s3() {
    read_history(&Store::seaweedfs());
}

fn read_history(store: &Store) {
    const FIRST_MS: i64 = 1_700_000_000_000;
    let mut broker = Broker::start_with(store.attach(prompt(&[])).shards(2));
    let bootstrap = &broker.bootstrap();
    // An upload of such a segment has two parts.
    load::create_topic(bootstrap, "t", 1, &[&TIERED[..3], &[("segment.bytes", "10050000")]].concat());
    let special =
        |broker: &Broker| [EARLIEST, LATEST_TIERED, EARLIEST_PENDING_UPLOAD].map(|it| offset(broker, "t", it));
    assert_eq!(special(&broker), [0, -1, 0]);
    let record =
        |n: u8| Record { timestamp_ms: Some(FIRST_MS + 10 * i64::from(n)), ..Record::of(vec![n; RECORD_BYTES]) };
    let records = Vec::from_iter((0..110).map(record));
    load::produce(bootstrap, "t", 0, &[("enable.idempotence", "true"), ("batch.num.messages", "3")], &records);
    let committed = write_transactions(&broker);
    await_local_start(&broker, "t", 90);

    broker.kill();
    broker.launch();
    let local_start = offset(&broker, "t", EARLIEST_LOCAL);
    assert_eq!(special(&broker), [0, local_start - 1, local_start]);
    assert!(load::read_all(bootstrap, "t", 0) == records);
    let consumer = load::reader(bootstrap, "t", 0, 110);
    for wanted in [0, 1, 50, local_start - 1, local_start, 109] {
        let found = consumer.offsets_for_times(load::at_offset("t", 0, FIRST_MS + 10 * wanted - 5), LIMIT);
        assert_eq!(found.expect("an answer").elements()[0].offset(), Offset::Offset(wanted));
    }
    assert_eq!(committed_offsets(bootstrap, "orders", 0), committed);
}

/// Each transaction spans segments, and the last aborted one spans both tiers. Returns the committed offsets.
fn write_transactions(broker: &Broker) -> Vec<i64> {
    load::create_topic(&broker.bootstrap(), "orders", 1, &TIERED);
    let mut config = load::config(&broker.bootstrap());
    let producer: BaseProducer =
        config.set("transactional.id", "shop").set("batch.num.messages", "1").create().expect("valid");
    producer.init_transactions(LIMIT).expect("it gets its id");
    for commits in [true, false, true, false] {
        producer.begin_transaction().expect("none is open");
        for _ in 0..11 {
            producer.send(BaseRecord::<(), _>::to("orders").payload(&vec![7_u8; RECORD_BYTES])).expect("there is room");
        }
        producer.flush(LIMIT).expect("they are acknowledged");
        let ended = if commits { producer.commit_transaction(LIMIT) } else { producer.abort_transaction(LIMIT) };
        ended.expect("it ends");
    }
    await_local_start(broker, "orders", 37);
    (0..11).chain(24..35).collect()
}

#[test]
fn a_marker_in_the_store_is_no_record_at_which_a_group_could_stall() {
    let store = Store::directory();
    let broker = Broker::start_with(store.attach(prompt(&[])));
    let configs = [TIERED[0], ("local.retention.ms", "1"), ("segment.ms", "100")];
    load::create_topic(&broker.bootstrap(), "t", 1, &configs);
    let producer: BaseProducer = load::config(&broker.bootstrap()).set("transactional.id", "shop").create().unwrap();
    producer.init_transactions(LIMIT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("v")).unwrap();
    producer.commit_transaction(LIMIT).unwrap();
    await_local_start(&broker, "t", 2);

    let mut wire = broker.connect();
    eventually(LIMIT, "the offset is committed", || {
        wire.ask(&requests::find_group_coordinator("g"), 3);
        (wire.commit(&commit("g", "t", 0..1, 1, "")) == 0).then_some(())
    });
    let request = requests::describe_cluster_extension(LAG_TAG, r#"{"group":"g"}"#);
    let next = eventually(LIMIT, "the leader has searched", || {
        let answer = serde_json::from_slice::<lag::Answer>(wire.ask(&request, 0).unknown_tagged_fields.get(&LAG_TAG)?);
        answer.unwrap().get("g")?.partitions[0].next
    });
    assert!(!next.is_record);
}

#[test]
fn a_wiped_replica_copies_only_the_local_records_and_needs_no_store_for_that() {
    let mut store = Store::directory();
    let mut cluster = Cluster::new(3, &store.attach(prompt(&["balance.mode=off"]))).started();
    await_reported(&cluster[1]);
    cluster[1].connect().create_topic_on("t", &NODES, &TIERED);
    fill(&cluster[1], "t", 55);
    await_local_start(&cluster[1], "t", 50);

    store.stop();
    cluster.wipe(3);
    cluster.launch(&[3]);
    cluster.await_in_sync(&NODES);
    let files = cluster[3].partition_dir("t", 0).read_dir().unwrap();
    let bases = files.filter_map(|file| file.ok()?.file_name().to_str()?.strip_suffix(".log")?.parse::<i64>().ok());
    assert_eq!(bases.min(), Some(50));

    store.start();
    cluster.reassign(1, "t", 0, &[3]);
    cluster.await_reassigned(1);
    assert_eq!(offset(&cluster[3], "t", EARLIEST), 0);
    fill(&cluster[3], "t", 10);
    await_local_start(&cluster[3], "t", 60);
    audit(&cluster.bootstrap(), "t", 0, 0, 65);
}
