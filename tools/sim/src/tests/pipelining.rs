//! Tests of requests that a client sends without awaiting the responses: they share flushes, and keep their order.

use anyhow::Result;
use kafka_client::requests;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::{
    EndTxnRequest, HeartbeatRequest, OffsetCommitRequest, ShareAcknowledgeRequest, TxnOffsetCommitRequest,
};

use super::transactions::init_producer;
use crate::client::queue::protocol::Ack;
use crate::client::rpc::{self, OFFSET_COMMIT_VERSION};
use crate::console::Console;
use crate::script::{Cluster, TOPIC};
use crate::world::SECOND;

const GROUP: &str = "readers";
const PIPELINED_REQUESTS: i64 = 200;

fn with_a_coordinator() -> Cluster {
    let mut cluster = Cluster::ready(1, &[2]);
    cluster.create_topic(1, &[1], &[]);
    cluster.coordinator();
    cluster.until("the coordinator has loaded", |it| {
        let commit = requests::commit_offsets(GROUP, TOPIC, [(0, 0)]);
        it.ask(1, commit, OFFSET_COMMIT_VERSION).topics[0].partitions[0].error_code == 0
    });
    cluster
}

/// Runs `work` on a slowed disk, and asserts that all its requests together take at most ten flush cycles.
#[track_caller]
fn assert_shares_flushes(cluster: &mut Cluster, work: impl AsyncFnOnce(Console) -> Result<()> + 'static) {
    let metrics = cluster.metrics(1).expect("it runs");
    let cycles =
        || metrics.shards.iter().map(|it| it.flush_turns_barrier.get() + it.flush_turns_files.get()).sum::<u64>();
    let before = cycles();
    cluster.disk(1).slow_down(20);
    cluster.run(work).expect("all requests are answered");
    assert!(cycles() - before <= 10, "{} flush cycles", cycles() - before);
}

async fn commit_between_heartbeats(console: Console) -> Result<()> {
    let mut wire = console.connect(1).await?;
    for offset in 1..=PIPELINED_REQUESTS {
        wire.send(&requests::commit_offsets(GROUP, TOPIC, [(0, offset)]), OFFSET_COMMIT_VERSION).await?;
        wire.send(&requests::heartbeat(GROUP, "", 0), 4).await?;
    }
    rpc::send_offset_fetch(&mut wire, GROUP, TOPIC, &[0]).await?;
    // The OffsetFetch that was sent before this commit must not see it.
    wire.send(&requests::commit_offsets(GROUP, TOPIC, [(0, 0)]), OFFSET_COMMIT_VERSION).await?;
    for _ in 1..=PIPELINED_REQUESTS {
        let answer = wire.receive::<OffsetCommitRequest>(OFFSET_COMMIT_VERSION).await?;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
        wire.receive::<HeartbeatRequest>(4).await?;
    }
    assert_eq!(rpc::receive_committed(&mut wire).await?, [(0, PIPELINED_REQUESTS)]);
    wire.receive::<OffsetCommitRequest>(OFFSET_COMMIT_VERSION).await.map(drop)
}

#[test]
fn commits_share_flushes_also_under_a_quota() {
    let mut cluster = with_a_coordinator();
    assert_shares_flushes(&mut cluster, commit_between_heartbeats);
    let quota = requests::alter_quota(&[("client-id", None)], "request_percentage", Some(50.0));
    assert_eq!(cluster.ask(1, quota, 1).entries[0].error_code, 0);
    assert_shares_flushes(&mut cluster, commit_between_heartbeats);
}

#[test]
fn waiting_commits_take_a_part_of_the_budget_which_outlasts_their_connection() {
    let mut cluster = with_a_coordinator();
    let metrics = cluster.metrics(1).expect("it runs");
    let used = || metrics.shards.iter().map(|it| it.decoded_memory.get()).sum::<i64>();
    cluster.disk(1).stall_until(cluster.now_ns() + 4 * SECOND);
    let sent = cluster.run(async |console| {
        let mut wire = console.connect(1).await?;
        let request = requests::commit_offsets(GROUP, TOPIC, [(0, 1); 1_000]);
        for _ in 0..40 {
            wire.send(&request, OFFSET_COMMIT_VERSION).await?;
        }
        anyhow::Ok(wire)
    });
    cluster.pass(SECOND);
    drop(sent.expect("the broker reads them"));
    cluster.pass(2 * SECOND);
    let part = metrics.shards[0].decoded_memory_max.get() / 8;
    assert!((part / 2..=part).contains(&used()), "{} of {part} bytes", used());
    cluster.until("the memory is free", |_| used() == 0);
}

#[test]
fn commits_in_a_transaction_share_flushes() {
    let mut cluster = with_a_coordinator();
    let (producer, _) = init_producer(&mut cluster, "id", 60_000);
    assert_shares_flushes(&mut cluster, async move |console| {
        let mut wire = console.connect(1).await?;
        for offset in 1..=PIPELINED_REQUESTS {
            let request = requests::txn_offset_commit("id", producer.id.0, producer.epoch, GROUP, TOPIC, 0, offset);
            wire.send(&request, 5).await?;
        }
        wire.send(&requests::end_txn("id", producer.id.0, producer.epoch, true), 5).await?;
        for _ in 1..=PIPELINED_REQUESTS {
            assert_eq!(wire.receive::<TxnOffsetCommitRequest>(5).await?.topics[0].partitions[0].error_code, 0);
        }
        assert_eq!(wire.receive::<EndTxnRequest>(5).await?.error_code, 0);
        Ok(())
    });
    cluster.until("the last offset counts", |it| {
        let fetched = it.run(async |console| rpc::committed(&mut console.connect(1).await?, GROUP, TOPIC, &[0]).await);
        fetched.is_ok_and(|offsets| offsets == [(0, PIPELINED_REQUESTS)])
    });
}

#[test]
fn acknowledgements_of_shared_records_share_flushes() {
    let mut cluster = with_a_coordinator();
    cluster.configure_group(&[("share.auto.offset.reset", "earliest")]);
    cluster.produce_batch(1, 0, PIPELINED_REQUESTS as usize);
    cluster.join(0);
    let worker = cluster.worker(1, 0);
    assert_eq!(
        cluster.take(&worker, PIPELINED_REQUESTS as i32).map(|taken| taken.len()),
        Ok(PIPELINED_REQUESTS as usize)
    );
    let mut session = worker.session.take().expect("it is idle");
    assert_shares_flushes(&mut cluster, async move |_| {
        for (offset, session_epoch) in (0..PIPELINED_REQUESTS).zip(session.session_epoch..) {
            let batch = AcknowledgementBatch::default().with_first_offset(offset).with_last_offset(offset);
            let batches = vec![batch.with_acknowledge_types(vec![Ack::Accept as i8])];
            let partition = AcknowledgePartition::default().with_acknowledgement_batches(batches);
            let topic = AcknowledgeTopic::default().with_topic_id(session.topic_id.0).with_partitions(vec![partition]);
            let request =
                requests::share_acknowledge(&session.group, &session.member, session_epoch).with_topics(vec![topic]);
            session.wire.send(&request, 2).await?;
        }
        for _ in 0..PIPELINED_REQUESTS {
            let answer = session.wire.receive::<ShareAcknowledgeRequest>(2).await?;
            assert_eq!(answer.responses[0].partitions[0].error_code, 0);
        }
        Ok(())
    });
    assert_eq!(cluster.progress(0), Ok((PIPELINED_REQUESTS, 0)));
}
