//! Tests of replication with broker crashes and broken streams.

use std::time::Duration;

use kafka_protocol::ResponseError::{
    NetworkException, NotEnoughReplicas, NotEnoughReplicasAfterAppend, NotLeaderOrFollower,
};
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};
use records::batch::{BatchBuilder, NewRecord};

use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::world::{Crash, DATA_DIRS, MS, SECOND};

const US: u64 = 1_000;
const MIN_TWO: (&str, &str) = ("min.insync.replicas", "2");

fn has_anybody_left(cluster: &Cluster) -> bool {
    cluster.isr_changes().iter().any(|changes| !changes.is_empty())
}

#[test]
fn acknowledged_records_are_flushed_by_every_in_sync_replica() {
    for seed in 0..3 {
        let mut cluster = Cluster::ready(seed, &[1, 1, 1]);
        cluster.create_topic(1, &[1, 2, 3], &[MIN_TWO]);
        // A flush then takes far longer than the answer's way to the client.
        cluster.disk(1 + seed as i32).slow_down(10);
        for number in 1..=10 {
            assert_eq!(cluster.produce(1, 0, &[number as u8; 300], ALL), Ok(number - 1));
            assert_eq!([1, 2, 3].map(|broker| cluster.log(broker, 0).end_offset), [number; 3]);
        }
        cluster.until_equal(0);
        assert_eq!(cluster.produce(2, 0, b"", ALL), Err(NotLeaderOrFollower));
        cluster.pass(12 * SECOND);
        assert!(!has_anybody_left(&cluster), "an idle partition stays in sync");
    }
}

/// A client that is sent to the failed leader asks again only after a second.
#[test]
fn a_request_to_a_lost_leader_gets_the_next_one_or_times_out() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, leader, follower] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, controller, follower], &[]);
    cluster.produce_batch(leader, 0, 1);
    let ask = |cluster: &mut Cluster| {
        let begun_ns = cluster.now_ns();
        (cluster.leader_told_by(follower), (cluster.now_ns() - begun_ns) / MS)
    };
    let (told, waited_ms) = ask(&mut cluster);
    assert!(told == leader && waited_ms < 5, "nobody is in doubt: {told} after {waited_ms} ms");

    cluster.cut(leader, follower);
    cluster.reset(leader, follower);
    cluster.pass(10 * MS);
    let (told, waited_ms) = ask(&mut cluster);
    assert!(told == leader && (5..=500).contains(&waited_ms), "nobody else was elected: {told} after {waited_ms} ms");

    cluster.heal();
    cluster.produce_batch(leader, 0, 1);
    cluster.until_equal(0);
    cluster.disk(controller).stall_until(cluster.now_ns() + 50 * MS);
    cluster.crash(leader, Crash::Kill);
    cluster.pass(10 * MS);
    assert_eq!(cluster.leader(0), Some(leader), "the controller is slow");
    assert_eq!(ask(&mut cluster).0, controller);
}

/// An old leader restarts with records at its log's end that no other replica has.
#[test]
fn an_old_leader_truncates_its_tail_and_all_logs_match() {
    for (seed, crash) in (0..4).zip([Crash::Kill, Crash::Power].into_iter().cycle()) {
        let mut cluster = Cluster::ready(seed, &[1, 2, 3]);
        cluster.create_topic(2, &[1, 2, 3], &[MIN_TWO]);
        for (partition, number) in (0..2).flat_map(|partition| (0..10).map(move |number| (partition, number))) {
            cluster.produce(1, partition, &[number; 200], ALL).expect("all are there");
        }
        [2, 3].into_iter().for_each(|follower| cluster.cut(1, follower));
        for number in 0..10 {
            cluster.produce(1, 0, &[100 + number; 200], LEADER).expect("it is flushed here");
        }
        cluster.begin_produce(1, 1, &[b"perhaps"], LEADER);
        cluster.pass(200 * US * seed);
        (1..=3).for_each(|broker| cluster.crash(broker, crash));
        cluster.heal();
        [2, 3].into_iter().for_each(|broker| cluster.start(broker));
        cluster.until_ready(&[2, 3]);
        for (partition, leader) in [(0, 2), (1, 3)] {
            cluster.until("two are in sync", |it| it.isr(partition) == [2, 3]);
            cluster.elect(partition, leader);
            cluster.until("the follower is back", |it| it.offsets(5 - leader, partition) == Some([0, 10, 10]));
            for number in 0..5 {
                assert_eq!(cluster.produce(leader, partition, &[200 + number; 100], ALL), Ok(10 + i64::from(number)));
            }
        }
        cluster.start(1);
        (0..2).for_each(|partition| cluster.until_equal(partition));
        let last_epoch = cluster.partition(0).leader_epoch.0;
        assert!(cluster.log(1, 0).recorded_epochs.is_superset(&[0, last_epoch].into()));
    }
}

/// The follower is too far behind to catch up from any in-memory buffer.
#[test]
fn a_follower_that_was_down_for_long_catches_up_and_rejoins_the_isr() {
    // The leader must notice the absence before the controller does.
    let mut cluster = Cluster::ready_with(1, &[1, 1, 2], |it| it.settings.push(("broker.session.timeout.ms", "9000")));
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.produce_batch(1, 0, 1);
    cluster.crash(3, Crash::Power);
    let begun_ns = cluster.now_ns();
    for number in 0..40 {
        cluster.produce(1, 0, &vec![number; 300_000], LEADER).expect("it is flushed here");
    }
    // The produce is acknowledged only after the missing replica has left the in-sync replicas.
    cluster.produce_batch(1, 0, 1);
    assert_eq!(cluster.isr(0), [1, 2]);
    let waited_ms = (cluster.now_ns() - begun_ns) / MS;
    assert!((2_500..4_000).contains(&waited_ms), "its stream times out, but it took {waited_ms} ms");
    cluster.start(3);
    cluster.until_equal(0);
    assert_eq!(cluster.isr_changes()[0], [vec![1, 2], vec![1, 2, 3]]);
}

#[test]
fn a_replaced_leader_acknowledges_only_what_its_successor_has() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [next, leader, follower] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, follower, next], &[]);
    cluster.produce_batch(leader, 0, 1);
    cluster.cut_one_way(leader, follower);
    let inherited = cluster.begin_produce(leader, 0, &[b"some"], ALL);
    cluster.pass(20 * MS);
    cluster.elect(0, next);
    assert_eq!(cluster.finish(inherited), Ok(1));
    cluster.heal();
    cluster.until_equal(0);

    cluster.elect(0, leader);
    cluster.cut_one_way(leader, follower);
    let lacking = cluster.begin_produce(leader, 0, &[b"other"], ALL);
    cluster.pass(20 * MS);
    cluster.elect(0, follower);
    cluster.heal();
    assert_eq!(cluster.finish(lacking), Err(NotLeaderOrFollower));
    cluster.elect(0, next);
    cluster.until_equal(0);
    assert!(cluster.leads(next, 0) && !cluster.leads(leader, 0));
}

/// The controller has lost its majority. The leader itself refuses produces that cannot be acknowledged.
#[test]
fn a_leader_whose_followers_are_gone_refuses_and_resumes_when_they_return() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[MIN_TWO]);
    cluster.produce_batch(1, 0, 1);
    [2, 3].into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    assert_eq!(cluster.produce(1, 0, b"alone", ALL), Err(NotEnoughReplicasAfterAppend));
    // A broker without a controller may close the connection, so that the client looks for another one.
    let mut produce =
        |acks| (0..2).map(|_| cluster.produce(1, 0, b"alone", acks)).find(|it| *it != Err(NetworkException));
    assert_eq!(produce(ALL), Some(Err(NotEnoughReplicas)));
    assert_eq!(produce(LEADER), Some(Ok(2)), "it asks for no more");
    cluster.start(2);
    cluster.until("two are enough", |it| it.produce(1, 0, b"two", ALL).is_ok());
    cluster.start(3);
    cluster.until_equal(0);
}

/// Broker 1 leads, and has had neither followers nor a controller for long enough to delay its refusals by a second.
pub(super) fn with_a_lone_leader() -> Cluster {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[MIN_TWO]);
    cluster.produce_batch(1, 0, 1);
    [2, 3].into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    assert_eq!(cluster.produce(1, 0, b"alone", ALL), Err(NotEnoughReplicasAfterAppend));
    cluster.pass(5 * SECOND);
    cluster
}

/// After a gap in the network, a client with few retries may be back before the followers.
#[test]
fn a_leader_without_a_controller_takes_a_second_to_refuse_and_stores_nothing_behind() {
    let mut cluster = with_a_lone_leader();
    for (timeout_ms, expected_ms) in [(30_000, 1_000), (300, 300)] {
        let begun_ns = cluster.now_ns();
        let error_code = cluster.run(async move |console| {
            let batch = || BatchBuilder::new(0).with(NewRecord::value(b"record")).build();
            let request = |acks| rpc::produce(TOPIC, 0, batch(), acks).with_timeout_ms(timeout_ms);
            let mut wire = console.connect(1).await.expect("it listens");
            wire.send(&request(ALL), PRODUCE_VERSION).await.expect("it is open");
            console.rt.sleep(Duration::from_millis(100)).await;
            wire.send_without_response(&request(0), PRODUCE_VERSION).await.expect("it is open");
            let response = wire.receive::<ProduceRequest>(PRODUCE_VERSION).await.expect("it answers");
            rpc::produced(response).expect("it has one").error_code
        });
        assert_eq!(error_code, NotEnoughReplicas.code());
        assert_eq!((cluster.now_ns() - begun_ns) / (100 * MS), expected_ms / 100);
    }
    cluster.pass(SECOND);
    assert_eq!(cluster.log(1, 0).end_offset, 2);
}

/// Connections break at random points, also inside a frame. Every answer must be true, and in the end all logs must be
/// the same.
#[test]
fn streams_that_break_at_any_point_lose_nothing() {
    for seed in 0..4 {
        let mut cluster = Cluster::ready(seed, &[2, 1, 2]);
        cluster.create_topic(3, &[1, 2, 3], &[("min.insync.replicas", "1")]);
        let mut waiting = Vec::new();
        for number in 0..60_u8 {
            let value = vec![number; 40 * usize::from(number)];
            waiting.extend((0..3).map(|partition| cluster.begin_produce(1, partition, &[&value], ALL)));
            cluster.pass(u64::from(number) * (seed + 17) % 700 * US);
            cluster.reset(1, 2 + i32::from(number % 2));
        }
        waiting.into_iter().for_each(|answer| _ = cluster.finish(answer).expect("it is acknowledged"));
        (0..3).for_each(|partition| cluster.until_equal(partition));
        assert!(!has_anybody_left(&cluster), "a broken stream alone puts nobody out");
    }
}

/// A follower may learn of a leadership before the leader does: the controller always does. It must ask again soon,
/// however many messages it has for other partitions.
#[test]
fn a_busy_stream_does_not_delay_new_replication_sessions() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, busy, _] = cluster.controller_and_others();
    cluster.create_topic(2, &[busy, controller], &[]);
    for leader in [controller, busy].into_iter().cycle().take(10) {
        let election = cluster.begin_election(1..2, leader);
        for number in 0..40 {
            cluster.produce(busy, 0, &[number], ALL).expect("both are there");
            cluster.pass(5 * MS);
        }
        cluster.finish(election);
        let before_ns = cluster.now_ns();
        cluster.produce_batch(leader, 1, 1);
        assert!(cluster.now_ns() - before_ns < 50 * MS);
    }
}

/// An ack that was sent before a truncation must not count for the log after it.
#[test]
fn logs_are_identical_after_leader_changes_under_load() {
    for seed in 0..4 {
        let mut cluster = Cluster::ready(seed, &[1, 2, 1]);
        cluster.create_topic(2, &[1, 2, 3], &[("min.insync.replicas", "1")]);
        let mut sent = Vec::new();
        for (leadership, partition) in (0..12).flat_map(|leadership| [(leadership, 0), (leadership, 1)]) {
            let leader = 1 + leadership % 3;
            cluster.until_led(leader, partition);
            // Records are in flight when the next leader is elected. The load begins earlier, or the election could
            // overtake all of them.
            let (mut election, mut number) = (None, 0);
            while number < 10
                || !election
                    .get_or_insert_with(|| cluster.begin_election(partition..partition + 1, leader % 3 + 1))
                    .is_done()
            {
                let (value, acks) = (format!("{leadership}-{number}"), if number % 3 == 0 { LEADER } else { ALL });
                let answer = cluster.begin_produce(leader, partition, &[value.as_bytes()], acks);
                sent.extend((acks == ALL).then_some((partition, value, answer)));
                cluster.pass(100 * US * (2 + seed + number % 7));
                number += 1;
            }
        }
        let answers = Vec::from_iter(sent.into_iter().map(|(index, value, it)| (index, value, cluster.finish(it))));
        for partition in 0..2 {
            cluster.until_equal(partition);
            let values = cluster.read(1, partition).expect("broker 1 leads again");
            let acknowledged = answers.iter().filter(|(index, ..)| *index == partition);
            let acknowledged = Vec::from_iter(acknowledged.filter_map(|(_, value, it)| Some((it.ok()?, value))));
            assert!(!acknowledged.is_empty());
            acknowledged.into_iter().for_each(|(offset, value)| assert_eq!(values[offset as usize], *value));
        }
    }
}

#[test]
fn a_follower_whose_log_ends_before_the_leaders_log_start_starts_over() {
    let mut cluster = Cluster::ready(3, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[("internal.segment.bytes", "10000"), ("retention.bytes", "20000")]);
    cluster.produce_batch(1, 0, 1);
    cluster.crash(3, Crash::Power);
    for number in 0..30 {
        cluster.produce(1, 0, &[number; 3_000], LEADER).expect("it is flushed here");
    }
    cluster.until("old segments go", |it| it.offsets(1, 0).is_some_and(|[start, ..]| start > 5));
    cluster.start(3);
    cluster.until_equal(0);
    // The follower still has its new log after a crash.
    cluster.crash(3, Crash::Power);
    cluster.produce(1, 0, b"more", LEADER).expect("it is flushed here");
    cluster.start(3);
    cluster.until_equal(0);
}

/// More logs need truncating than may be truncated concurrently. While some truncations are queued, the status of other
/// replicas changes.
#[test]
fn a_waiting_truncation_is_not_lost_when_other_replicas_change() {
    const PARTITIONS: i32 = 80;
    let mut cluster = Cluster::ready_with(3, &[1, 1, 1], |it| it.settings.push(("log.dirs", DATA_DIRS[1])));
    let [next, old, victim] = cluster.controller_and_others();
    cluster.create_topic(PARTITIONS, &[old, next, victim], &[("internal.segment.bytes", "10000")]);
    // The old leader wrote nothing, so it first removes its leader epoch from its logs. That waits for the disk.
    let disk = cluster.world.disk_at(cluster.machine(old), DATA_DIRS[1]);
    disk.stall_until(cluster.now_ns() + SECOND);
    let election = cluster.begin_election(0..PARTITIONS, next);
    cluster.finish(election);
    cluster.pass(100 * MS);
    cluster.crash(victim, Crash::Kill);
    cluster.until("the victim is fenced", |it| !it.isr(0).contains(&victim));
    cluster.pass(20 * MS);
    disk.stall_until(0);
    for partition in 0..PARTITIONS {
        cluster.until_led(next, partition);
        cluster.produce(next, partition, b"record", ALL).expect("the old leader follows");
    }
    assert!(cluster.isr_changes().iter().flatten().all(|isr| isr.contains(&old)), "the old leader never left");
}

#[test]
fn new_records_do_not_queue_behind_those_of_a_follower_that_catches_up() {
    const RECORD_BYTES: usize = 200_000;
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [other, leader, late] = cluster.controller_and_others();
    cluster.create_topic(2, &[leader, other, late], &[]);
    cluster.crash(late, Crash::Kill);
    for _ in 0..100 {
        cluster.produce(leader, 0, &vec![7; RECORD_BYTES], ALL).expect("two replicas are left");
    }
    cluster.start(late);
    let metrics = cluster.metrics(late).expect("it runs");
    let copied = || metrics.shard(0).replicated_in.get() / RECORD_BYTES as u64;
    cluster.until("the copy begins", |_| copied() > 0);
    let wait_ns = |cluster: &mut Cluster| {
        let sent_ns = cluster.now_ns();
        cluster.produce_batch(leader, 1, 1);
        cluster.now_ns() - sent_ns
    };
    // The leader has the last 20 records in memory.
    let mut during_ns = Vec::from_iter(std::iter::from_fn(|| (copied() < 70).then(|| wait_ns(&mut cluster))));
    assert!(cluster.isr(1).contains(&late), "the new records have waited for it");
    cluster.until_equal(0);
    let mut after_ns = Vec::from_iter(during_ns.iter().map(|_| wait_ns(&mut cluster)));
    during_ns.sort_unstable();
    after_ns.sort_unstable();
    let median = during_ns.len() / 2;
    assert!(median >= 10 && 4 * during_ns[median] <= 5 * after_ns[median], "{during_ns:?} and {after_ns:?}");
}

/// A leader agrees to a session, and answers "not yet" to the request of a later leader epoch. Both answers come late.
#[test]
fn a_follower_ignores_an_answer_from_an_earlier_leader_epoch() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, leader, follower] = cluster.controller_and_others();
    // The second partition keeps the stream open.
    cluster.create_topic(2, &[leader, controller, follower], &[]);
    (0..2).for_each(|partition| cluster.produce_batch(leader, partition, 1));
    cluster.elect(0, controller);
    let elect = |cluster: &mut Cluster, next| {
        let election = cluster.begin_election(0..1, next);
        cluster.finish(election);
        cluster.pass(50 * MS);
    };
    cluster.cut_one_way(controller, follower);
    elect(&mut cluster, leader);
    cluster.heal();
    cluster.cut_one_way(leader, follower);
    cluster.until("the follower knows", |it| it.leader_told_by(follower) == leader);
    elect(&mut cluster, controller);
    cluster.cut_one_way(controller, leader);
    elect(&mut cluster, leader);
    cluster.heal();
    cluster.until_led(leader, 0);
    cluster.produce_batch(leader, 0, 1);
    cluster.until_equal(0);
    let page = metrics::Renderer::new(cluster.metrics(follower).unwrap(), false, 1 << 20).render();
    let errors = page.lines().find(|line| line.starts_with("chronik_replication_errors_total"));
    assert_eq!(errors, Some("chronik_replication_errors_total 0"));
}

/// With acks=0, a closed connection is the producer's only sign of a new leader. Without it, the producer would lose
/// every record until it next reads the metadata, which may take five minutes.
#[test]
fn a_former_leader_closes_the_connection_of_a_producer_without_acks() {
    let mut cluster = Cluster::ready(1, &[2, 2, 2]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    let stays_open = |cluster: &mut Cluster| {
        cluster.run(async |console| {
            let mut wire = console.connect(1).await.expect("it listens");
            let batch = BatchBuilder::new(0).with(NewRecord::value(b"record")).build();
            wire.send_without_response(&rpc::produce(TOPIC, 0, batch, 0), PRODUCE_VERSION).await.expect("it is open");
            wire.ask(&ApiVersionsRequest::default(), 0).await.is_ok()
        })
    };
    assert!(stays_open(&mut cluster));
    cluster.elect(0, 2);
    cluster.until("the former leader knows", |it| !it.leads(1, 0));
    assert!(!stays_open(&mut cluster));
}

#[test]
fn a_new_leader_with_too_few_replicas_in_sync_serves_what_was_acknowledged_shortly_before() {
    // The racks of the replicas, how many of them fail together with the first, and `min.insync.replicas`.
    let cases: [(&[&str], usize, &str); 4] = [
        (&["a", "a"], 1, "2"),
        (&["a", "a", "b"], 2, "2"),
        (&["a", "a", "b", "b"], 2, "3"),
        (&["east/a", "east/b", "west/a"], 2, "2"),
    ];
    for (racks, lost_count, min_insync) in cases {
        let rack = |number: usize| racks.get(number - 1).map(|rack| (*rack).to_owned());
        let mut cluster = Cluster::ready_with(1, &[1; 5], |broker| broker.rack = rack(broker.number));
        let replicas = Vec::from_iter(1..=racks.len() as i32);
        let (lost, left) = replicas.split_at(lost_count);
        cluster.create_topic(1, &replicas, &[("min.insync.replicas", min_insync)]);
        assert_eq!(cluster.produce(lost[0], 0, b"last", ALL), Ok(0));
        cluster.pass(50 * MS);
        lost.iter().for_each(|broker| cluster.crash(*broker, Crash::Kill));
        cluster.until_led(left[0], 0);
        assert_eq!(cluster.read(left[0], 0).expect("it leads"), ["last"], "{racks:?}");
    }
}
