//! A produce request counts against the memory budget for as long as the broker holds its batches or its response.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};
use records::batch::{BatchBuilder, Compression, NewRecord};

use super::replication::with_a_lone_leader;
use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::wire::Wire;
use crate::world::{Crash, MS, SECOND};

const VALUE_BYTES: usize = 200_000;
/// Each unknown partition adds an error message, so this many make a response larger than the socket's buffers.
const MANY: i32 = 20_000;

/// A cluster whose brokers have these numbers of `shards`. Broker 1 leads partition 0, and has flushed one record.
fn with_one_record(shards: &[usize], replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::ready(1, shards);
    cluster.create_topic(1, replicas, &[]);
    cluster.produce_batch(1, 0, 1);
    cluster
}

/// Sends broker 1 a batch for partition 0, together with partitions that do not exist. Reads no response.
fn send(cluster: &mut Cluster, acks: i16, unknown_partitions: i32) -> Wire {
    send_bytes(cluster, VALUE_BYTES, acks, unknown_partitions)
}

fn send_bytes(cluster: &mut Cluster, value_bytes: usize, acks: i16, unknown_partitions: i32) -> Wire {
    let batch = BatchBuilder::new(0).with(NewRecord::value(&vec![7; value_bytes])).build();
    let mut request = rpc::produce(TOPIC, 0, batch, acks);
    let unknown = (1..=unknown_partitions).map(|index| PartitionProduceData::default().with_index(index));
    request.topic_data[0].partition_data.extend(unknown);
    cluster.run(async move |console| {
        let mut wire = console.connect(1).await.expect("it listens");
        if acks == 0 {
            wire.send_without_response(&request, PRODUCE_VERSION).await.expect("it is open");
        } else {
            wire.send(&request, PRODUCE_VERSION).await.expect("it is open");
        }
        wire
    })
}

/// What requests held on broker 1 when it last looked, which it does every two seconds.
fn held_bytes(cluster: &Cluster) -> usize {
    cluster.metrics(1).expect("it runs").shards[0].request_memory.get() as usize
}

/// Otherwise, a producer that is faster than the disk would fill the broker's memory.
#[test]
fn a_batch_without_acks_counts_until_it_is_flushed_even_if_the_rest_of_its_request_is_refused() {
    for unknown_partitions in [0, 1] {
        let mut cluster = with_one_record(&[1], &[1]);
        cluster.disk(1).stall_until(cluster.now_ns() + 4 * SECOND);
        let _wire = send(&mut cluster, 0, unknown_partitions);
        cluster.pass(3 * SECOND);
        assert!(held_bytes(&cluster) >= VALUE_BYTES, "{unknown_partitions} unknown partitions");
        cluster.until("the memory is free", |it| held_bytes(it) == 0);
        assert_eq!(cluster.log(1, 0).end_offset, 2);
    }
}

/// A closed connection would lose the producer's records for other partitions.
#[test]
fn a_batch_without_acks_closes_no_connection_if_its_leader_moves_before_the_flush() {
    let mut cluster = with_one_record(&[1, 1, 1], &[1, 2]);
    cluster.disk(1).set_queue_ns_per_kib(7 * MS);
    let mut wire = send(&mut cluster, 0, 0);
    cluster.pass(50 * MS);
    cluster.elect(0, 2);
    cluster.until("the former leader knows", |it| !it.leads(1, 0));
    cluster.run(async move |_| wire.ask(&ApiVersionsRequest::default(), 0).await.expect("it is open"));
}

#[test]
fn requests_outlast_their_timeout_while_a_slow_disk_makes_progress() {
    let mut cluster = with_one_record(&[1], &[1]);
    // The disk takes 1 MB/s, so the whole backlog takes 40 s.
    cluster.disk(1).set_queue_ns_per_kib(MS);
    let _wires = Vec::from_iter((0..200).map(|_| send(&mut cluster, LEADER, 0)));
    cluster.pass(34 * SECOND);
    assert!(held_bytes(&cluster) >= 10 * VALUE_BYTES, "{}", held_bytes(&cluster));
    cluster.produce(1, 0, b"more", LEADER).expect("the disk makes progress");
    cluster.until("no request is lost", |it| it.offsets(1, 0).is_some_and(|[.., end_offset]| end_offset == 202));
}

/// The batches of requests that have timed out count against no budget, so no more must be added to them.
#[test]
fn a_log_takes_no_batches_after_a_stall_until_those_of_timed_out_requests_are_flushed() {
    let mut cluster = with_one_record(&[1], &[1]);
    cluster.disk(1).set_queue_ns_per_kib(MS);
    cluster.disk(1).stall_until(cluster.now_ns() + 35 * SECOND);
    // Larger requests would wait for the shard's inflow, and never reach the log.
    let _wires = Vec::from_iter((0..300).map(|_| send_bytes(&mut cluster, 60_000, LEADER, 0)));
    cluster.pass(40 * SECOND);
    assert_eq!(held_bytes(&cluster), 0);
    assert_eq!(cluster.produce(1, 0, b"more", LEADER), Err(ResponseError::KafkaStorageError));
    cluster.until("the log has caught up", |it| it.produce(1, 0, b"more", LEADER) == Ok(301));
}

/// Each request grows by more than a shard's whole budget, and at least two of them share a shard. If they waited for
/// memory while they held batches that no shard has yet, they would never be answered.
#[test]
fn recompressed_batches_wait_for_their_memory_and_keep_their_order() {
    const BATCHES: i64 = 70;
    let mut cluster = Cluster::ready(1, &[2]);
    cluster.create_topic(2, &[1], &[("compression.type", "uncompressed")]);
    (0..2).for_each(|partition| cluster.produce_batch(1, partition, 1));
    cluster.disk(1).stall_until(cluster.now_ns() + 6 * SECOND);
    let batch = BatchBuilder::new(0).compression(Compression::Zstd).with(NewRecord::value(&vec![7; 1_000_000])).build();
    let mut requests = [0, 1].map(|partition| rpc::produce(TOPIC, partition, batch.clone(), ALL));
    for request in &mut requests {
        let partitions = &mut request.topic_data[0].partition_data;
        *partitions = vec![partitions[0].clone(); BATCHES as usize];
    }
    let mut wires = Vec::new();
    for request in [0, 0, 1, 1].map(|partition| requests[partition].clone()) {
        wires.push(cluster.run(async move |console| {
            let mut wire = console.connect(1).await.expect("it listens");
            wire.send(&request, PRODUCE_VERSION).await.expect("it is open");
            wire
        }));
    }
    cluster.pass(5 * SECOND);
    let shards = &cluster.metrics(1).expect("it runs").shards;
    let budget: i64 = shards.iter().map(|shard| shard.recompression_memory_max.get()).sum();
    let records_in = |partition| cluster.partition_metrics(1, partition).expect("it is open").counters.records_in.get();
    let appended = (records_in(0) + records_in(1) - 2).cast_signed();
    assert!((budget / 4..=budget).contains(&(appended * 1_000_000)), "{appended} batches in {budget} bytes");
    for mut wire in wires {
        let response = cluster.run(async move |_| wire.receive::<ProduceRequest>(PRODUCE_VERSION).await);
        let answers = &response.expect("it answers").responses[0].partition_responses;
        assert!(answers.iter().all(|it| it.error_code == 0) && answers.is_sorted_by_key(|it| it.base_offset));
    }
    assert_eq!([0, 1].map(|partition| cluster.log(1, partition).end_offset), [1 + 2 * BATCHES; 2]);
    cluster.until("the memory is free", |_| shards.iter().all(|shard| shard.recompression_memory.get() == 0));
}

/// Without a controller, acks=-1 gives up on the followers after a second, but must not give up on the leader's disk.
#[test]
fn a_request_outlasts_a_slow_flush_without_a_controller() {
    let mut cluster = with_one_record(&[1, 1, 1], &[1]);
    [2, 3].into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    cluster.pass(5 * SECOND);
    cluster.disk(1).stall_until(cluster.now_ns() + 3 * SECOND);
    assert_eq!(cluster.produce(1, 0, b"slow", ALL), Ok(1));
}

/// Otherwise, clients that never read would fill the broker's memory.
#[test]
fn a_delayed_refusal_counts_until_the_client_reads_it() {
    let mut cluster = with_a_lone_leader();
    let mut wire = send(&mut cluster, ALL, MANY);
    cluster.pass(5 * SECOND);
    assert!(held_bytes(&cluster) > 500_000, "{}", held_bytes(&cluster));
    cluster.run(async move |_| wire.receive::<ProduceRequest>(PRODUCE_VERSION).await.expect("it answers"));
    cluster.until("the memory is free", |it| held_bytes(it) == 0);
}

/// Otherwise, refused producers would make those of other topics wait for memory.
#[test]
fn a_refused_batch_does_not_count_while_its_refusal_is_delayed() {
    let mut cluster = with_a_lone_leader();
    let mut wires = Vec::new();
    for _ in 0..10 {
        wires.push(send(&mut cluster, ALL, 0));
        cluster.pass(500 * MS);
    }
    assert!((1..1_000).contains(&held_bytes(&cluster)), "{}", held_bytes(&cluster));
}

/// The broker first waits in vain to hand its leaderships over. The process is ended 9.5 s after the signal.
#[test]
fn an_unread_response_leaves_a_stopping_broker_time_for_its_checkpoints() {
    let mut cluster = with_a_lone_leader();
    let _wire = send(&mut cluster, ALL, MANY);
    cluster.pass(2 * SECOND);
    let begun_ns = cluster.now_ns();
    cluster.begin_stop(1);
    cluster.until_stopped(1);
    assert_eq!((cluster.now_ns() - begun_ns) / SECOND, 6);
}
