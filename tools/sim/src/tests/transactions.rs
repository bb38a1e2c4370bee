//! Tests of transactions that their coordinator or a leader cannot serve.

use kafka_client::requests;
use kafka_protocol::ResponseError::{NotCoordinator, NotEnoughReplicas, TransactionAbortable, UnknownTopicOrPartition};
use model::ProducerId;
use model::transaction::Producer;

use crate::script::{Cluster, TOPIC};
use crate::world::{Crash, SECOND};

const ID: &str = "shop";

/// Returns the producer and its coordinator.
pub(super) fn init_producer(cluster: &mut Cluster, id: &str, timeout_ms: i32) -> (Producer, i32) {
    let (mut coordinator, mut producer) = (-1, None);
    cluster.until("the id has a coordinator", |it| {
        coordinator = it.ask(1, requests::find_transaction_coordinator(id), 3).node_id.0;
        coordinator > 0
    });
    cluster.until("the producer has an id", |it| {
        let answer = it.ask(coordinator, requests::init_transactional_producer(id, timeout_ms), 4);
        producer = Some(Producer { id: ProducerId(answer.producer_id.0), epoch: answer.producer_epoch });
        answer.error_code == 0
    });
    (producer.expect("it was answered"), coordinator)
}

/// Returns a producer, its coordinator, which no other broker can replace, and another broker that leads the topic.
fn with_a_producer() -> (Cluster, Producer, i32, i32) {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| {
        broker.settings.extend([
            ("transaction.state.log.num.partitions", "1"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.max.timeout.ms", "3000"),
            ("delete.topic.undo.ms", "0"),
        ]);
    });
    let (producer, coordinator) = init_producer(&mut cluster, ID, 3_000);
    let leader = coordinator % 3 + 1;
    cluster.create_topic(1, &[leader], &[]);
    (cluster, producer, coordinator, leader)
}

#[test]
fn a_leader_reports_a_transaction_that_outlasts_every_timeout_until_it_ends() {
    let (mut cluster, producer, coordinator, leader) = with_a_producer();
    let begun = cluster.begin_transaction(leader, ID, producer);
    assert_eq!(cluster.finish(begun), Ok(0));
    cluster.crash(coordinator, Crash::Kill);
    let late = |it: &Cluster| it.partition_metrics(leader, 0)?.leader.late_transaction_offset();
    cluster.pass(3 * SECOND);
    assert_eq!(late(&cluster), None);
    cluster.until("it is reported", |it| late(it) == Some(0));
    cluster.start(coordinator);
    cluster.until("it has ended", |it| late(it).is_none());
}

#[test]
fn a_request_stops_waiting_for_the_coordinator_when_its_topic_is_deleted() {
    let (mut cluster, producer, coordinator, leader) = with_a_producer();
    cluster.crash(coordinator, Crash::Kill);
    let waiting = cluster.begin_transaction(leader, ID, producer);
    cluster.pass(3 * SECOND);
    let request = requests::delete_topic(TOPIC).with_timeout_ms(30_000);
    assert_eq!(cluster.ask(leader, request, 4).responses[0].error_code, 0);
    let deleted_ns = cluster.world.now_ns();
    assert_eq!(cluster.finish(waiting), Err(NotEnoughReplicas));
    assert!(cluster.world.now_ns() - deleted_ns < SECOND);
}

#[test]
fn a_log_that_is_full_of_aborts_across_segments_takes_only_64_transactions_at_once() {
    let mut cluster = Cluster::ready_with(1, &[1], |broker| {
        broker.has_tiny_log_limits = true;
        broker.settings.push(("transaction.state.log.num.partitions", "1"));
    });
    cluster.create_topic(1, &[1], &[("internal.segment.bytes", "2000")]);
    let ids = Vec::from_iter((0..70).map(|number| format!("id-{number}")));
    let errors = [(); 2].map(|()| {
        // A new instance aborts the transaction of the one before.
        let producers = Vec::from_iter(ids.iter().map(|id| (id, init_producer(&mut cluster, id, 600_000).0)));
        Vec::from_iter(producers.into_iter().filter_map(|(id, producer)| {
            let begun = cluster.begin_transaction(1, id, producer);
            cluster.finish(begun).err()
        }))
    });
    assert_eq!(errors, [vec![], vec![TransactionAbortable; 6]]);
}

#[test]
fn only_the_coordinator_refuses_to_add_an_unknown_topic() {
    let (mut cluster, producer, coordinator, other) = with_a_producer();
    let add = requests::add_partitions_to_txn(ID, producer.id.0, 0, "gone", &[0]);
    for (broker, error) in [(other, NotCoordinator), (coordinator, UnknownTopicOrPartition)] {
        let topics = cluster.ask(broker, add.clone(), 3).results_by_topic_v3_and_below;
        assert_eq!(topics[0].results_by_partition[0].partition_error_code, error.code());
    }
}
