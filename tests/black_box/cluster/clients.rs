//! Tests third-party clients while brokers die: producers continue, consumers read everything in order, and tools show
//! the current state.

use crate::support::clients::{kafka_tool, python, run_tool, succeed};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::load::{create_topic, offsets};

const RECORDS: i64 = 6000;
/// The producer's rate in records per second, low enough to keep it running for several seconds.
const PER_SECOND: i64 = 1000;

/// Runs a client that produces to partition 0 of `t`, and kills the partition's leader meanwhile. Returns what the
/// client returned.
fn while_the_leader_dies<T: Send>(cluster: &mut Cluster, client: impl FnOnce(&str) -> T + Send) -> T {
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    std::thread::scope(|scope| {
        let said = scope.spawn(|| client(&bootstrap));
        let has_begun = || said.is_finished() || offsets(&bootstrap, "t", 0).1 > RECORDS / 6;
        eventually(LIMIT * 2, "the client is at work", || has_begun().then_some(()));
        let leader = cluster.await_leader("t", 0);
        cluster.kill(&[leader]);
        said.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_java_producer_keeps_every_record_in_order_when_the_leader_dies() {
    let mut cluster = Cluster::start();
    // The tool disables retries and idempotence, which producers enable by default. This config re-enables them.
    let config = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(config.path(), "retries=2147483647\nenable.idempotence=true\n").expect("written");
    let said = while_the_leader_dies(&mut cluster, |bootstrap| {
        let load = format!(
            "--bootstrap-server {bootstrap} --topic t --acks -1 --max-messages {RECORDS} --throughput {PER_SECOND}"
        );
        succeed(kafka_tool("VerifiableProducer", &load).arg("--command-config").arg(config.path()))
    });
    assert_eq!(said.matches("producer_send_success").count() as i64, RECORDS, "{said}");
    let bootstrap = cluster.bootstrap();
    let read = format!("--topic t --partition 0 --offset earliest --max-messages {RECORDS} --timeout-ms 30000");
    let values = run_tool("consumer.ConsoleConsumer", &bootstrap, &read);
    let values: Vec<i64> = values.lines().map(|line| line.parse().expect("a number")).collect();
    assert!(values == (0..RECORDS).collect::<Vec<_>>(), "all, once, in order");
    assert_eq!(offsets(&bootstrap, "t", 0), (0, RECORDS));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn python_clients_go_on_when_their_leader_dies() {
    for client in ["confluent", "kafka-python"] {
        let mut cluster = Cluster::start();
        let (records, pace) = (RECORDS.to_string(), PER_SECOND.to_string());
        let said = while_the_leader_dies(&mut cluster, |bootstrap| {
            python("failover.py", &[client, bootstrap, "t", &records, &pace])
        });
        assert_eq!(said.trim(), "ok");
    }
}

/// The in-sync replicas shrink and grow again, as Kafka's tools show them to an operator.
#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tools_show_the_current_isr_through_every_broker() {
    let mut cluster = Cluster::start();
    create_topic(&cluster.bootstrap(), "t", 1, &[]);
    cluster.await_in_sync(&[1, 2, 3]);
    let in_sync = |cluster: &Cluster, node: i32| {
        let described = run_tool("TopicCommand", &cluster[node].bootstrap(), "--describe --topic t");
        let listed = described.split("Isr: ").nth(1).expect("a partition").split_whitespace().next().expect("a list");
        let mut ids: Vec<i32> = listed.split(',').map(|id| id.parse().expect("a number")).collect();
        ids.sort_unstable();
        ids
    };
    cluster.kill(&[3]);
    for node in [1, 2] {
        eventually(LIMIT, "it tells that broker 3 is out", || (in_sync(&cluster, node) == [1, 2]).then_some(()));
    }
    cluster.launch(&[3]);
    for node in [1, 2, 3] {
        eventually(LIMIT, "it tells that broker 3 is back", || (in_sync(&cluster, node) == [1, 2, 3]).then_some(()));
    }
}
