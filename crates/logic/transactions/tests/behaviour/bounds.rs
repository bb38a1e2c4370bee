//! The limits that are too large for a transcript.

use std::sync::Arc;

use model::transaction::{Outcome, Producer};
use model::{PartitionId, ProducerId, TopicId};
use transactions::{AddPartitions, EndTransaction, Error, InitProducer, Response, record};

use crate::broker::{Broker, Event, partition};

const PRODUCER: Producer = Producer { id: ProducerId(1), epoch: 0 };
const BATCH_BYTES_MAX: usize = 1_000_000;

fn response(broker: &mut Broker) -> Option<Response> {
    broker.events.drain(..).find_map(|event| if let Event::Answered(_, it) = event { Some(it) } else { None })
}

fn init(broker: &mut Broker, id: &str) -> Option<Response> {
    let spare_id = Some(PRODUCER.id);
    let request = InitProducer { transactional_id: id.into(), timeout_ms: 1_000, current: None, spare_id };
    broker.ask(|coordinator, now, ticket, effects| coordinator.init_producer(now, ticket, &request, effects));
    response(broker)
}

fn add(broker: &mut Broker, id: &str, partitions: Vec<PartitionId>) -> Option<Response> {
    let request = AddPartitions { transactional_id: id.into(), producer: PRODUCER, partitions };
    let longest = |_| Some(Arc::from("n".repeat(249)));
    broker
        .ask(|coordinator, now, ticket, effects| coordinator.add_partitions(now, ticket, &request, &longest, effects));
    response(broker)
}

#[test]
fn the_largest_transaction_fits_into_a_batch() {
    let (mut broker, id) = (Broker::new(), "t".repeat(16_000));
    assert_eq!(init(&mut broker, &format!("{id}t")), Some(Response::InitProducer(Err(Error::InvalidRequest))));
    init(&mut broker, &id);
    let of = |topic: i32, partition| PartitionId { topic_id: TopicId(uuid::Uuid::from_u128(topic as u128)), partition };
    let (added, refused) = (Ok(()), Err(Error::PolicyViolation));
    for (partitions, result) in [
        ((0..19_999).map(|index| of(index % 3_000, index)).collect(), added),
        (vec![of(3_000, 0)], refused),
        (vec![of(0, 1)], added),
        (vec![of(0, 2)], refused),
    ] {
        assert_eq!(add(&mut broker, &id, partitions), Some(Response::AddPartitions(result)));
    }
    let largest = broker.log.last().unwrap();
    assert!(largest.key.len() + largest.value.as_ref().unwrap().len() < BATCH_BYTES_MAX);
}

#[test]
fn a_full_partition_refuses_new_ids_and_serves_the_others() {
    let mut broker = Broker::new();
    init(&mut broker, "t");
    let value = broker.log[0].value.clone();
    for number in 1..100_000 {
        broker.coordinator.replay(0, &record::encode(&number.to_string(), None).key, value.as_deref()).unwrap();
    }
    assert_eq!(init(&mut broker, "new"), Some(Response::InitProducer(Err(Error::PolicyViolation))));
    assert_eq!(init(&mut broker, "t"), Some(Response::InitProducer(Ok(Producer { epoch: 1, ..PRODUCER }))));
}

#[test]
fn ids_expire_in_batches_that_the_log_accepts() {
    let mut broker = Broker::new();
    (0..120).for_each(|number| drop(init(&mut broker, &format!("{number:16000}"))));
    broker.now.wall_ms += 8 * 24 * 3_600_000;
    broker.call(|coordinator, now, effects| coordinator.on_timer(now, effects));
    let tombstone_bytes: usize = broker.log[120..].iter().map(|record| record.key.len()).sum();
    assert!((1..BATCH_BYTES_MAX).contains(&tombstone_bytes));
    broker.pass(0);
    assert_eq!(broker.coordinator.summary().ids, 0);
}

#[test]
fn only_so_many_requests_wait() {
    let mut broker = Broker::new();
    init(&mut broker, "t");
    add(&mut broker, "t", vec![partition(b'a', 0)]);
    let (transactional_id, outcome) = ("t".into(), Outcome::Commit);
    let commit = EndTransaction { transactional_id, producer: PRODUCER, outcome, is_v2: false, spare_id: None };
    broker.ask(|coordinator, now, ticket, effects| coordinator.end_transaction(now, ticket, &commit, effects));
    broker.events.clear();
    let refused = (0..2_000).find_map(|index| Some((index, add(&mut broker, "t", vec![partition(b'a', index)])?)));
    assert_eq!(refused, Some((1_024, Response::AddPartitions(Err(Error::ConcurrentTransactions)))));
}

#[test]
fn a_clock_that_is_set_back_delays_an_abort_by_one_timeout_at_most() {
    let mut broker = Broker::new();
    init(&mut broker, "t");
    add(&mut broker, "t", vec![partition(1, 0)]);
    broker.now.wall_ms -= 600_000;
    broker.pass(1_999);
    assert!(broker.markers.is_empty());
    broker.pass(1);
    assert_eq!(broker.markers.values().map(|(_, marker)| marker.outcome).collect::<Vec<_>>(), [Outcome::Abort]);
}
