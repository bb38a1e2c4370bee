//! Tests of replication with broker crashes and broken streams.

use std::time::Duration;

use metadata::image::Image;
use model::BrokerId;
use replication::Acks;
use replication::offsets::LogStartOffset;
use runtime::local;

use super::cluster::Cluster;
use super::rig::id;
use crate::limits;
use crate::message::ProduceError;
use crate::shard::follow::Truncation;

#[test]
fn acknowledged_records_are_flushed_by_every_in_sync_replica() {
    for seed in 0..10 {
        let cluster = Cluster::new(seed, &[1, 1, 1]);
        cluster.create_topic(1, 1, &[("min.insync.replicas", "2")]);
        cluster.until_led(1, 0);
        for number in 1..=20 {
            let acknowledged = cluster.produce(1, 0, &[number as u8; 300], Acks::All).expect("all are there");
            assert_eq!(acknowledged.base_offset, number - 1);
            for broker in 1..=3 {
                let [_, _, flushed_end, _] = cluster.offsets(broker, 0).expect("it is open");
                assert!(flushed_end >= number, "seed {seed}: broker {broker} has flushed up to {flushed_end}");
            }
        }
        cluster.wait_for_replicas(0);
        assert_eq!(cluster.committed(), Vec::<Vec<i32>>::new(), "nobody left");
        assert_eq!(cluster.produce(2, 0, b"", Acks::All), Err(ProduceError::NotLeader));
        cluster.pass(Duration::from_secs(30));
        assert_eq!(cluster.committed(), Vec::<Vec<i32>>::new(), "an idle partition stays in sync");
    }
}

/// The partition's leader, as a broker reports it to clients.
fn leader_told_by(cluster: &Cluster, broker: i32) -> local::OneshotReceiver<Option<BrokerId>> {
    let shard = cluster.shard(broker, 0).clone();
    let leader = |image: &Image| image.partition(id(0)).expect("it is there").leader;
    cluster.begin(async move {
        shard.followers.await_successors(|image, suspect| leader(image) == Some(suspect)).await;
        leader(&shard.cx.image())
    })
}

/// A client that is sent to the failed leader asks again only after a second.
#[test]
fn a_request_to_a_lost_leader_gets_the_next_one_or_times_out() {
    let mut cluster = Cluster::new(1, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[]);
    cluster.until_led(1, 0);
    cluster.produce(1, 0, b"all", Acks::All).expect("all are there");
    let begun_ns = cluster.now_ns();
    assert_eq!(cluster.run(leader_told_by(&cluster, 3)), Some(Some(BrokerId(1))));
    assert_eq!(cluster.now_ns(), begun_ns, "nobody is in doubt");

    cluster.crash(1, false, 1);
    cluster.pass(Duration::from_millis(10));
    let sent = leader_told_by(&cluster, 3);
    cluster.pass(Duration::from_millis(10));
    cluster.fence(1, 1);
    cluster.elect(0, 2);
    assert_eq!(cluster.run(sent), Some(Some(BrokerId(2))));

    cluster.until_led(2, 0);
    cluster.produce(2, 0, b"both", Acks::All).expect("two are there");
    cluster.crash(2, false, 2);
    cluster.pass(Duration::from_millis(10));
    let begun_ns = cluster.now_ns();
    assert_eq!(cluster.run(leader_told_by(&cluster, 3)), Some(Some(BrokerId(2))), "nobody else was elected");
    let waited = Duration::from_nanos(cluster.now_ns() - begun_ns);
    assert!(!waited.is_zero() && waited <= limits::LEADER_SUSPECTED_MAX, "{waited:?}");
}

/// An old leader restarts with records at its log's end that no other replica has.
#[test]
fn an_old_leader_truncates_its_tail_and_all_logs_match() {
    for seed in 0..6 {
        for loses_power in [false, true] {
            let mut cluster = Cluster::new(seed, &[1, 2, 3]);
            cluster.create_topic(2, 1, &[]);
            for partition in 0..2 {
                cluster.until_led(1, partition);
                for number in 0..10 {
                    cluster.produce(1, partition, &[number; 200], Acks::All).expect("all are there");
                }
            }
            // From now on, its followers do not get what it appends.
            cluster.net.power_off_host(cluster.ip(2));
            cluster.net.power_off_host(cluster.ip(3));
            for number in 0..10 {
                cluster.produce(1, 0, &[100 + number; 200], Acks::Leader).expect("it is flushed here");
            }
            drop(cluster.begin_produce(1, 1, b"perhaps", Acks::Leader));
            cluster.crash(1, loses_power, seed);
            for broker in [2, 3] {
                cluster.crash(broker, loses_power, seed);
                cluster.start(broker);
            }
            cluster.fence(1, 2);
            cluster.elect(0, 2);
            cluster.elect(1, 3);
            for (partition, leader) in [(0, 2), (1, 3)] {
                cluster.until_led(leader, partition);
                for number in 0..5 {
                    let acknowledged = cluster.produce(leader, partition, &[200 + number; 100], Acks::All);
                    assert_eq!(acknowledged.expect("two are there").base_offset, 10 + i64::from(number), "seed {seed}");
                }
            }
            cluster.start(1);
            cluster.wait_for_replicas(0);
            cluster.wait_for_replicas(1);
            assert_eq!(cluster.epochs(1, 0), cluster.epochs(2, 0), "seed {seed}");
        }
    }
}

/// The follower is too far behind to catch up from any in-memory buffer.
#[test]
fn a_follower_that_was_down_for_long_catches_up_and_rejoins_the_isr() {
    for seed in 0..3 {
        let mut cluster = Cluster::new(seed, &[1, 1, 2]);
        cluster.create_topic(1, 1, &[("segment.bytes", "1048576")]);
        cluster.until_led(1, 0);
        cluster.produce(1, 0, b"all", Acks::All).expect("all are there");
        cluster.crash(3, true, seed);
        for number in 0..40 {
            cluster.produce(1, 0, &vec![number; 300_000], Acks::Leader).expect("it is flushed here");
        }
        // The produce is acknowledged only after the missing replica has left the in-sync replicas.
        let waiting = cluster.begin_produce(1, 0, b"two", Acks::All);
        assert!(cluster.run(waiting).expect("it is answered")[0].is_ok());
        assert_eq!(cluster.isr(0), [1, 2]);
        let waited_ms = cluster.now_ns() / 1_000_000;
        assert!((2_500..4_000).contains(&waited_ms), "its stream times out, but it took {waited_ms} ms");
        cluster.start(3);
        cluster.wait_for_replicas(0);
        assert_eq!(cluster.committed(), [vec![1, 2], vec![1, 2, 3]]);
    }
}

#[test]
fn a_replaced_leader_answers_waiting_producers_with_not_leader() {
    let cluster = Cluster::new(1, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[]);
    cluster.until_led(1, 0);
    cluster.produce(1, 0, b"all", Acks::All).expect("all are there");
    cluster.net.cut(cluster.ip(1), cluster.ip(2));
    let waiting = cluster.begin_produce(1, 0, b"some", Acks::All);
    cluster.pass(Duration::from_millis(20));
    cluster.elect(0, 3);
    assert_eq!(cluster.run(waiting).expect("it is answered"), [Err(ProduceError::NotLeader)]);
    cluster.net.heal_all();
    cluster.wait_for_replicas(0);
    assert!(cluster.leads(3, 0) && !cluster.leads(1, 0));
}

/// The controller does not answer, as if it had lost its majority. The leader itself refuses produces that cannot be
/// acknowledged.
#[test]
fn a_leader_whose_followers_are_gone_refuses_and_resumes_when_they_return() {
    let mut cluster = Cluster::new(1, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[("min.insync.replicas", "2")]);
    cluster.until_led(1, 0);
    cluster.produce(1, 0, b"all", Acks::All).expect("all are there");
    cluster.set_answers(false);
    cluster.crash(2, false, 1);
    cluster.crash(3, false, 1);
    let outcome = cluster.produce(1, 0, b"alone", Acks::All);
    assert_eq!(outcome, Err(ProduceError::NotEnoughReplicasAfterAppend));
    assert_eq!(cluster.produce(1, 0, b"alone", Acks::All), Err(ProduceError::NotEnoughReplicas));
    cluster.produce(1, 0, b"alone", Acks::Leader).expect("it asks for no more");
    cluster.start(2);
    cluster.set_answers(true);
    cluster.until("two are enough", || cluster.produce(1, 0, b"two", Acks::All).is_ok());
    cluster.start(3);
    cluster.wait_for_replicas(0);
}

/// Connections break at random points, also inside a frame. Every answer must be true, and in the end all logs must be
/// the same.
#[test]
fn streams_that_break_at_any_point_lose_nothing() {
    for seed in 0..12 {
        let cluster = Cluster::new(seed, &[2, 1, 2]);
        cluster.create_topic(3, 1, &[]);
        for partition in 0..3 {
            cluster.until_led(1, partition);
        }
        let mut waiting = Vec::new();
        for number in 0..60_u8 {
            for partition in 0..3 {
                waiting.push(cluster.begin_produce(1, partition, &vec![number; 40 * usize::from(number)], Acks::All));
            }
            cluster.pass(Duration::from_micros(u64::from(number) * (seed + 17) % 700));
            let peer = 2 + i32::from(number % 2);
            cluster.net.reset_between(cluster.ip(1), cluster.ip(peer));
        }
        for answer in waiting {
            assert!(cluster.run(answer).expect("it is answered")[0].is_ok(), "seed {seed}");
        }
        (0..3).for_each(|partition| cluster.wait_for_replicas(partition));
        assert_eq!(cluster.committed(), Vec::<Vec<i32>>::new(), "seed {seed}: a broken stream alone puts nobody out");
    }
}

/// A follower may learn of a leadership before the leader does. It must ask again soon, however many messages it has
/// for other partitions.
#[test]
fn a_busy_stream_does_not_delay_new_replication_sessions() {
    let cluster = Cluster::new(1, &[1, 1]);
    cluster.create_topic(2, 1, &[]);
    (0..2).for_each(|partition| cluster.until_led(1, partition));
    for leadership in 0..40 {
        cluster.elect(1, 1 + leadership % 2);
        for number in 0..40_u8 {
            assert!(cluster.produce(1, 0, &[number], Acks::All).is_ok());
            cluster.pass(Duration::from_millis(5));
        }
        let before = cluster.now_ns();
        assert!(cluster.produce(1 + leadership % 2, 1, b"value", Acks::All).is_ok());
        let took = Duration::from_nanos(cluster.now_ns() - before);
        assert!(took < Duration::from_millis(50), "leadership {leadership}: {took:?}");
    }
}

/// An ack that was sent before a truncation must not count for the log after it.
#[test]
fn logs_are_identical_after_leader_changes_under_load() {
    for seed in 0..10 {
        let cluster = Cluster::new(seed, &[1, 2, 1]);
        cluster.create_topic(2, 1, &[]);
        let (mut acknowledged, mut late) = (vec![Vec::new(); 2], Vec::new());
        for leadership in 0..12 {
            for partition in 0..2 {
                let leader = 1 + (leadership + partition) % 3;
                cluster.elect(partition, leader);
                cluster.until_led(leader, partition);
                for number in 0..10_u8 {
                    let value = [leadership as u8, number];
                    let acks = if number % 3 == 0 { Acks::Leader } else { Acks::All };
                    late.push((partition, value, acks, cluster.begin_produce(leader, partition, &value, acks)));
                    cluster.pass(Duration::from_micros(50 * (seed + u64::from(number) % 7)));
                }
                // In every other leadership, the next election follows immediately, so that records are still in
                // flight.
                if (seed + leadership as u64).is_multiple_of(2) {
                    cluster.pass(Duration::from_millis(20));
                }
            }
        }
        for (partition, value, acks, answer) in late {
            let outcome = cluster.run(answer).expect("it is answered").pop().expect("one");
            if let (Ok(at), Acks::All) = (outcome, acks) {
                acknowledged[partition as usize].push((at.base_offset, value));
            }
        }
        for partition in 0..2 {
            cluster.wait_for_replicas(partition);
            let log = cluster.log(1, partition);
            let batches: Vec<_> = storage::batch::batches(&log).map(|batch| batch.expect("it is whole")).collect();
            for (offset, value) in &acknowledged[partition as usize] {
                let (_, bytes) = &batches[*offset as usize];
                assert!(bytes.windows(2).any(|two| two == value), "seed {seed}: {value:?} is not at {offset}");
            }
        }
        assert!(acknowledged.iter().all(|of_one| !of_one.is_empty()), "seed {seed}: some were acknowledged");
    }
}

#[test]
fn a_follower_whose_log_ends_before_the_leaders_log_start_starts_over() {
    let mut cluster = Cluster::new(3, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[("segment.bytes", "1048576"), ("retention.bytes", "2097152")]);
    cluster.until_led(1, 0);
    cluster.produce(1, 0, b"all", Acks::All).expect("all are there");
    cluster.crash(3, true, 3);
    for number in 0..30 {
        cluster.produce(1, 0, &vec![number; 300_000], Acks::Leader).expect("it is flushed here");
    }
    // Retention checks all logs every five minutes.
    cluster.pass(Duration::from_secs(301));
    cluster.until("old segments go", || cluster.offsets(1, 0).is_some_and(|offsets| offsets[0] > 5));
    cluster.start(3);
    cluster.wait_for_replicas(0);
    // The follower still has its new log after a crash.
    cluster.crash(3, true, 4);
    cluster.produce(1, 0, b"more", Acks::Leader).expect("it is flushed here");
    cluster.start(3);
    cluster.wait_for_replicas(0);
}

/// More logs need truncating than may be truncated concurrently. While some truncations are queued, the status of other
/// replicas changes.
#[test]
fn a_waiting_truncation_is_not_lost_when_other_replicas_change() {
    const PARTITIONS: i32 = 150;
    let cluster = Cluster::new(3, &[1, 1, 1]);
    cluster.create_topic(PARTITIONS, 3, &[]);
    (0..PARTITIONS).for_each(|partition| cluster.until_led(3, partition));
    // Broker 3 wrote nothing during its leadership, so it first removes that leader epoch from its logs.
    (0..PARTITIONS).for_each(|partition| cluster.elect(partition, 1));
    let is_truncating = || cluster.shard(3, 0).replicas.table().iter().any(|replica| replica.is_truncating);
    cluster.until("broker 3 cuts", is_truncating);
    cluster.fence(2, PARTITIONS);
    for partition in 0..PARTITIONS {
        cluster.until_led(1, partition);
        cluster.produce(1, partition, b"record", Acks::All).expect("broker 3 follows");
    }
    assert_eq!(cluster.committed(), Vec::<Vec<i32>>::new(), "broker 3 never left");
}

#[test]
fn a_follower_keeps_its_log_if_starting_over_is_cancelled_at_once() {
    let cluster = Cluster::new(1, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[]);
    cluster.until_led(1, 0);
    cluster.produce_all(1, 0, 3);
    let shard = cluster.shard(2, 0).clone();
    cluster.run(async move {
        shard.followers.truncate(id(0), Truncation::BeginAt(LogStartOffset(100)));
        shard.followers.cancel_truncation(id(0)).await;
    });
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.offsets(2, 0), Some([0, 3, 3, 3]));
}

#[test]
fn new_records_do_not_queue_behind_those_of_a_follower_that_catches_up() {
    let mut cluster = Cluster::new(1, &[1, 1, 1]);
    cluster.create_topic(2, 1, &[]);
    (0..2).for_each(|partition| cluster.until_led(1, partition));
    cluster.crash(3, false, 1);
    for _ in 0..100 {
        cluster.produce(1, 0, &[7; 200_000], Acks::All).expect("two replicas are left");
    }
    cluster.start(3);
    cluster.wait_for_replicas(1);
    let flushed = |cluster: &Cluster| cluster.offsets(3, 0).map_or(0, |[_, _, flushed_end, _]| flushed_end);
    let mut overtaken_by = Vec::new();
    // The leader has the last 20 records in memory.
    while flushed(&cluster) < 70 {
        let before = flushed(&cluster);
        cluster.produce(1, 1, b"new", Acks::All).expect("all are there");
        overtaken_by.push(flushed(&cluster) - before);
    }
    overtaken_by.sort_unstable();
    assert!(overtaken_by.len() > 20 && overtaken_by[overtaken_by.len() / 2] <= 1, "{overtaken_by:?}");
    cluster.wait_for_replicas(0);
}
