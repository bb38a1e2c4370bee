//! Transactions with real clients: librdkafka speaks version 1 of the protocol, Java version 2.

use std::time::{Duration, Instant};

use harness::process::Process;
use rdkafka::Message;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::support::broker::Options;
use crate::support::clients::{kafka_tool, run_tool};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::{self, Record};
use crate::support::{eventually, temporary_folder};

const PARTITIONS: i32 = 3;

/// Three brokers with different numbers of shards, and these topics.
fn start(topics: &[&str]) -> Cluster {
    let options = Options::with(&["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"]);
    let cluster = Cluster::build(&[2, 1, 2], |_| options.clone()).started();
    topics.iter().for_each(|topic| assert_eq!(cluster.create_topic_with(1, topic, PARTITIONS, 3), 0));
    cluster
}

/// The values of a topic up to the last stable offsets, or up to the high watermarks; sorted.
fn values(cluster: &Cluster, topic: &str, isolation: &str) -> Vec<String> {
    let (mut values, settings) = (Vec::new(), [("isolation.level", isolation), ("enable.partition.eof", "true")]);
    for partition in 0..PARTITIONS {
        let (consumer, begun) =
            (load::reader_with(&cluster.bootstrap(), topic, partition, 0, &settings), Instant::now());
        loop {
            match consumer.poll(LIMIT) {
                Some(Ok(message)) => {
                    values.extend(message.payload().map(|it| String::from_utf8_lossy(it).into_owned()))
                }
                Some(Err(KafkaError::PartitionEOF(_))) => break,
                other => assert!(begun.elapsed() < LIMIT, "{topic}-{partition}: {other:?}"),
            }
        }
    }
    values.sort();
    values
}

fn producer(cluster: &Cluster) -> BaseProducer {
    let producer: BaseProducer =
        load::config(&cluster.bootstrap()).set("transactional.id", "shop").create().expect("valid");
    producer.init_transactions(LIMIT).expect("it gets its id");
    producer
}

/// Begins a transaction, and writes a value to each partition.
fn begin(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().expect("none is open");
    for partition in 0..PARTITIONS {
        producer.send(BaseRecord::<(), _>::to("t").partition(partition).payload(value)).expect("there is room");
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

/// The copier ends when it has copied what was there at its start.
fn keep_running(copier: &mut Process) {
    if !copier.is_running() {
        copier.start().expect("it starts");
    }
}

/// `CHRONIK_TEST_KILLS` makes this test longer.
#[test]
fn kafkas_copier_copies_each_record_once_through_kills_of_brokers_and_of_itself() {
    let kills: i32 = std::env::var("CHRONIK_TEST_KILLS").map_or(2, |kills| kills.parse().expect("a number"));
    let (mut cluster, logs) = (start(&["in", "out"]), temporary_folder("copier-"));
    let arguments = format!(
        "--broker-list {} --input-topic in --input-partition -1 --output-topic out --consumer-group copiers --group-mode \
         --use-group-metadata --transactional-id copier --transaction-size 7 --enable-random-aborts",
        cluster.bootstrap()
    );
    let mut copier =
        Process::new(kafka_tool("TransactionalMessageCopier", &arguments), logs.path().join("log")).expect("it starts");
    let mut written = Vec::new();
    for round in 0..=kills {
        let commits = |copier: &Process| copier.log().matches("ProcessLoop").count();
        let before = commits(&copier);
        for partition in 0..PARTITIONS {
            let values: Vec<String> = (0..300).map(|number| format!("{round}-{partition}-{number}")).collect();
            let records: Vec<Record> = values.iter().map(|value| Record::of(value.as_str())).collect();
            load::produce(&cluster.bootstrap(), "in", partition, &[("enable.idempotence", "true")], &records);
            written.extend(values);
        }
        eventually(4 * LIMIT, "the copier is at work", || {
            keep_running(&mut copier);
            (commits(&copier) > before).then_some(())
        });
        match round % 2 {
            _ if round == kills => {}
            0 => {
                cluster.kill(&[1 + round / 2 % 3]);
                cluster.launch(&[1 + round / 2 % 3]);
            }
            _ => copier.kill_if_running(),
        }
    }
    let copied = eventually(4 * LIMIT, "all records are copied", || {
        keep_running(&mut copier);
        Some(values(&cluster, "out", "read_committed")).filter(|copied| copied.len() >= written.len())
    });
    written.sort();
    assert!(copied == written, "{} of {} records: {}", copied.len(), written.len(), copier.log_tail());
    assert!(values(&cluster, "out", "read_uncommitted").len() > written.len(), "no transaction was aborted");
    copier.shut_down();
    let bootstrap = cluster.bootstrap();
    harness::poll(3 * LIMIT, Duration::from_secs(1), "no transaction is open", || {
        let listed = run_tool("TransactionsCommand", &bootstrap, "list");
        Ok((listed.contains("Complete") || listed.contains("Empty")).then_some(()))
    })
    .expect("the copier has ended its transaction");
}
