//! Transactions with real clients: librdkafka speaks version 1 of the protocol, Java version 2.

pub(crate) mod steady;

use std::time::Duration;

use harness::process::Process;
use harness::requests;
use kafka_protocol::messages::ProduceRequest;
use rdkafka::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::support::broker::Options;
use crate::support::clients::kafka_tool;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::{self, Record};
use crate::support::{eventually, temporary_folder};

pub(crate) const PARTITIONS: i32 = 3;

/// Three brokers with different numbers of shards, and these topics.
fn start(topics: &[&str]) -> Cluster {
    let options = Options::with(&["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"]);
    let cluster = Cluster::build(&[2, 1, 2], |_| options.clone()).started();
    topics.iter().for_each(|topic| assert_eq!(cluster.create_topic_with(1, topic, PARTITIONS, 3), 0));
    cluster
}

/// The values of a topic up to the last stable offsets, or up to the high watermarks; sorted.
fn values(cluster: &Cluster, topic: &str, isolation: &str) -> Vec<String> {
    let mut values = Vec::new();
    for partition in 0..PARTITIONS {
        load::read_to_end(&cluster.bootstrap(), topic, partition, isolation, |message| {
            values.extend(message.payload().map(|it| String::from_utf8_lossy(it).into_owned()));
        });
    }
    values.sort();
    values
}

/// Commits one transaction and aborts another in a new topic. The result waits until exactly the first is read.
pub(crate) fn commit_and_abort(cluster: &Cluster) -> impl Fn(&Cluster) + use<> {
    assert_eq!(cluster.create_topic_with(1, "t", PARTITIONS, 3), 0);
    let producer = producer(cluster);
    begin(&producer, "aborted");
    producer.abort_transaction(LIMIT).expect("it aborts");
    begin(&producer, "committed");
    producer.commit_transaction(LIMIT).expect("it commits");
    |cluster| {
        let is_read = || values(cluster, "t", "read_committed") == ["committed"; PARTITIONS as usize];
        eventually(LIMIT, "only the commit is read", || is_read().then_some(()));
    }
}

fn producer(cluster: &Cluster) -> BaseProducer {
    producer_of(cluster, "shop")
}

fn producer_of(cluster: &Cluster, id: &str) -> BaseProducer {
    let mut config = load::config(&cluster.bootstrap());
    config.set("transactional.id", id).set("transaction.timeout.ms", "600000");
    let producer: BaseProducer = config.create().expect("valid");
    producer.init_transactions(LIMIT).expect("it gets its id");
    producer
}

fn begin(producer: &BaseProducer, value: &str) {
    begin_in(producer, "t", value);
}

/// Begins a transaction, and writes a value to each partition.
fn begin_in(producer: &BaseProducer, topic: &str, value: &str) {
    producer.begin_transaction().expect("none is open");
    for partition in 0..PARTITIONS {
        producer.send(BaseRecord::<(), _>::to(topic).partition(partition).payload(value)).expect("there is room");
    }
    producer.flush(LIMIT).expect("they are acknowledged");
}

#[test]
fn only_committed_records_are_read_also_after_a_fence_and_a_restart() {
    let mut cluster = start(&["t"]);
    let thrice = |values: &[&str]| values.iter().flat_map(|it| [*it; 3]).map(str::to_owned).collect::<Vec<_>>();
    let first = producer(&cluster);
    begin(&first, "a");
    first.commit_transaction(LIMIT).expect("it commits");
    begin(&first, "b");
    first.abort_transaction(LIMIT).expect("it aborts");
    begin(&first, "c");
    eventually(LIMIT, "the commit is read", || {
        (values(&cluster, "t", "read_committed") == thrice(&["a"])).then_some(())
    });
    assert_eq!(values(&cluster, "t", "read_uncommitted"), thrice(&["a", "b", "c"]));

    let second = producer(&cluster);
    assert!(first.commit_transaction(LIMIT).is_err(), "it is fenced");
    begin(&second, "d");
    cluster.kill(&NODES);
    cluster.launch(&NODES);
    second.commit_transaction(LIMIT).expect("its transaction has outlived the brokers");
    eventually(LIMIT, "the second commit is read", || {
        (values(&cluster, "t", "read_committed") == thrice(&["a", "d"])).then_some(())
    });
}

#[test]
fn a_first_batch_waits_for_a_slow_coordinator_as_long_as_its_request_allows() {
    const STALL: Duration = Duration::from_millis(3500);
    let state = ["transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1"];
    let cluster = Cluster::with(&[&state[..], &["broker.session.timeout.ms=30000"]].concat());
    let find = requests::find_transaction_coordinator("shop");
    let coordinator = eventually(LIMIT, "the id has a coordinator", || {
        let found = cluster[1].connect().ask(&find, 3);
        (found.error_code == 0).then_some(found.node_id.0)
    });
    let instance = cluster[coordinator].connect().start_instance("shop", 60_000);
    let leader = coordinator % 3 + 1;
    let mut wire = cluster[leader].connect();
    wire.create_topic_on("t", &[leader], &[]);
    cluster.produce(leader, "t", 0, -1, b"plain");

    cluster[coordinator].signal(libc::SIGSTOP);
    let request = wire.send(&instance.produce("t", 0, b"first").with_timeout_ms(30_000), 12);
    std::thread::sleep(STALL);
    cluster[coordinator].signal(libc::SIGCONT);
    let response = wire.receive::<ProduceRequest>(12, request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// `cargo xtask exactly-once` also kills the copier and the brokers.
#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_copier_copies_each_record_once_although_it_aborts_transactions() {
    let (cluster, logs) = (start(&["in", "out"]), temporary_folder("copier-"));
    let written: Vec<String> = (0..200).map(|number| format!("{number:03}")).collect();
    let records: Vec<Record> = written.iter().map(|value| Record::of(value.as_str())).collect();
    load::produce(&cluster.bootstrap(), "in", 0, &[("enable.idempotence", "true")], &records);
    let arguments = format!(
        "--broker-list {} --input-topic in --input-partition 0 --output-topic out --consumer-group copiers \
         --use-group-metadata --transactional-id copier --transaction-size 5 --enable-random-aborts",
        cluster.bootstrap()
    );
    let mut copier =
        Process::new(kafka_tool("TransactionalMessageCopier", &arguments), logs.path().join("log")).expect("a log");
    copier.start().expect("it starts");
    assert!(copier.wait(4 * LIMIT).is_ok_and(|status| status.success()), "{}", copier.log_tail());
    let copied = eventually(LIMIT, "all records are copied", || {
        Some(values(&cluster, "out", "read_committed")).filter(|copied| copied.len() >= written.len())
    });
    assert_eq!(copied, written);
    // The log need not show an abort: Java drops the records that it has not sent yet.
    let aborts = |node| cluster[node].scrape()[r#"chronik_transactions_total{outcome="aborted"}"#];
    assert!(NODES.into_iter().map(aborts).sum::<f64>() > 0.0, "no transaction was aborted");
}
