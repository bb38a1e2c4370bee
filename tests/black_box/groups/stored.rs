//! Committed offsets in `__consumer_offsets`: compaction, loading, deleted topics, and too few replicas.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use ::groups::record::Key;
use harness::requests::{self, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DeleteTopicsRequest, ListGroupsRequest, TopicName};
use rdkafka::message::{Message, OwnedMessage};

use super::coordinator;
use crate::support::broker::{Broker, Options};
use crate::support::cluster::Cluster;
use crate::support::commits::{OFFSETS, commit};
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic, offsets, reader};
use crate::support::wire::Wire;

const ONE_PARTITION: &str = "offsets.topic.num.partitions=1";
/// Number of partitions whose offsets, with [`note`], take 400 kB.
const HUNDRED: i32 = 100;

fn note() -> String {
    "n".repeat(4_000)
}

/// A broker with a topic `t`, whose groups share one log with segments of 1 MiB.
fn start(cleaner_backoff_ms: u32) -> (Broker, Wire) {
    let backoff = format!("log.cleaner.backoff.ms={cleaner_backoff_ms}");
    let settings = [ONE_PARTITION, "offsets.topic.segment.bytes=1048576", &backoff];
    let broker = Broker::start_with(Options::with(&settings).shards(2));
    create_topic(&broker.bootstrap(), "t", 3 * HUNDRED, &[]);
    let wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    (broker, wire)
}

fn log_bytes(wire: &mut Wire) -> i64 {
    let response = wire.ask(&requests::describe_log_dirs_of(OFFSETS, &[0]), 2);
    response.results[0].topics[0].partitions[0].partition_size
}

#[test]
fn the_log_is_compacted_even_if_a_group_is_larger_than_a_batch() {
    let (mut broker, mut wire) = start(100);
    let mut store = |group, partitions, offset| {
        assert_eq!(wire.commit(&commit(group, "t", partitions, offset, &note())), 0);
    };
    store("idle", 0..1, 7);
    (0..3).for_each(|part| store("large", part * HUNDRED..(part + 1) * HUNDRED, 1));
    (2..=31).for_each(|offset| store("large", 0..HUNDRED, offset));
    assert_eq!(offsets(&broker.bootstrap(), OFFSETS, 0), (0, 3_301), "a commit appends its own offsets, and no others");
    eventually(LIMIT * 2, "13 MB are compacted", || (log_bytes(&mut wire) < 5_000_000).then_some(()));

    broker.kill();
    broker.launch();
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "large");
    assert_eq!([wire.committed("idle", "t"), wire.committed("large", "t")], [Ok(7), Ok(31)]);
    let all = wire.ask(&requests::fetch_all_offsets("large"), 5);
    let found: Vec<i64> = all.topics[0].partitions.iter().map(|partition| partition.committed_offset).collect();
    assert_eq!(found, [[31; 100], [1; 100], [1; 100]].concat());
}

#[test]
fn a_reader_of_the_log_keeps_its_place_and_finds_the_tombstones() {
    let (mut broker, mut wire) = start(100);
    ["idle", "deleted"].iter().for_each(|group| assert_eq!(wire.commit(&commit(group, "t", 0..1, 7, "")), 0));
    let (_, place) = offsets(&broker.bootstrap(), OFFSETS, 0);
    let delete = requests::delete_group("deleted");
    assert_eq!(wire.ask(&delete, 2).results[0].error_code, 0);
    (0..15).for_each(|offset| assert_eq!(wire.commit(&commit("busy", "t", 0..HUNDRED, offset, &note())), 0));
    eventually(LIMIT * 2, "6 MB are compacted", || (log_bytes(&mut wire) < 3_000_000).then_some(()));

    let (_, end) = offsets(&broker.bootstrap(), OFFSETS, 0);
    let (consumer, mut records) = (reader(&broker.bootstrap(), OFFSETS, 0, place), Vec::<OwnedMessage>::new());
    while records.last().is_none_or(|last| last.offset() + 1 < end) {
        records.push(consumer.poll(LIMIT).expect("a record").expect("the reader's place is in the log").detach());
    }
    let of_others = records.iter().filter_map(|record| match Key::read(record.key()?).expect("a key")? {
        Key::Offset { group_id: "busy", .. } => None,
        key => Some((key, record.payload().is_some())),
    });
    let tombstones =
        [Key::Offset { group_id: "deleted", topic: "t", partition: 0 }, Key::Group { group_id: "deleted" }];
    assert_eq!(of_others.collect::<Vec<_>>(), tombstones.map(|key| (key, false)));

    broker.kill();
    broker.launch();
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "idle");
    assert_eq!(["idle", "deleted", "busy"].map(|group| wire.committed(group, "t")), [Ok(7), Ok(-1), Ok(14)]);
}

#[test]
fn commits_that_race_with_the_deletion_of_a_topic_do_not_apply_to_its_successor() {
    let (mut broker, mut wire) = start(100);
    let bootstrap = broker.bootstrap();
    for round in 0..5 {
        // Closing several topics takes long enough for commits to arrive meanwhile.
        let names: Vec<String> = (0..4).map(|number| format!("t{round}-{number}")).collect();
        names.iter().for_each(|name| create_topic(&bootstrap, name, 4, &[]));
        let (request, is_deleted) = (commit("g", &names[0], 0..1, 500, ""), AtomicBool::new(false));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let mut wire = Wire::connect(&bootstrap);
                    while wire.commit(&request) == 0 && !is_deleted.load(Ordering::Relaxed) {}
                });
            }
            eventually(LIMIT, "commits flow", || (wire.committed("g", &names[0]) == Ok(500)).then_some(()));
            let topics = names.iter().map(|name| TopicName(text(name))).collect();
            let deleted = wire.ask(&DeleteTopicsRequest::default().with_topic_names(topics).with_timeout_ms(20_000), 5);
            is_deleted.store(true, Ordering::Relaxed);
            assert!(deleted.responses.iter().all(|topic| topic.error_code == 0), "{deleted:?}");
        });
        create_topic(&bootstrap, &names[0], 4, &[]);
        assert_eq!(wire.committed("g", &names[0]), Ok(-1), "round {round}");
    }
    broker.kill();
    broker.launch();
    let mut wire = Wire::to_coordinator(&bootstrap, "g");
    (0..5).for_each(|round| assert_eq!(wire.committed("g", &format!("t{round}-0")), Ok(-1), "round {round}"));
}

#[test]
fn a_load_that_fails_is_repeated_until_the_log_can_be_read() {
    let (mut broker, mut wire) = start(3_600_000);
    (0..8).for_each(|offset| assert_eq!(wire.commit(&commit("g", "t", 0..HUNDRED, offset, &note())), 0));
    let path = broker.partition_dir(OFFSETS, 0).join(format!("{:020}.log", 0));
    // Otherwise recovery would find the damage before the coordinator does.
    eventually(LIMIT * 2, "recovery skips the first segment", || {
        assert!(broker.stop(LIMIT).success());
        broker.launch();
        (broker.scrape()["chronik_recovery_scanned_bytes_total"] < 2e6).then_some(())
    });
    assert!(broker.stop(LIMIT).success());
    let segment = File::options().read(true).write(true).open(path).expect("the first segment");
    let flip = || {
        let mut byte = [0];
        segment.read_exact_at(&mut byte, 200_000).expect("within the first batch");
        segment.write_all_at(&[!byte[0]], 200_000).and_then(|()| segment.sync_all()).expect("it is writable");
    };
    flip();
    broker.launch();
    broker.await_logged("cannot load the consumer groups");
    let mut wire = broker.connect();
    assert_eq!(wire.committed("g", "t"), Err(ResponseError::CoordinatorLoadInProgress.code()));
    flip();
    assert_eq!(eventually(LIMIT * 2, "the group is loaded", || wire.committed("g", "t").ok()), 7);
}

#[test]
fn groups_can_be_read_while_too_few_replicas_are_in_sync() {
    // The stopped follower stays in sync for long enough that the commit is appended.
    let settings = [ONE_PARTITION, "min.insync.replicas=3", "broker.session.timeout.ms=20000"];
    let mut cluster = Cluster::with(&settings);
    create_topic(&cluster.bootstrap(), "t", 1, &[]);
    let node = coordinator(&cluster, "g");
    cluster.await_in_sync(&[1, 2, 3]);
    let mut wire = Wire::to_coordinator(&cluster[node].bootstrap(), "g");
    eventually(LIMIT, "it is committed", || (wire.commit(&commit("g", "t", 0..1, 7, "")) == 0).then_some(()));
    let controller = cluster.controller(&[1, 2, 3]);
    let follower = (1..=3).find(|other| ![node, controller].contains(other)).expect("three brokers");
    cluster[follower].signal(libc::SIGSTOP);
    assert_eq!(wire.commit(&commit("g", "t", 0..1, 8, "")), ResponseError::CoordinatorNotAvailable.code());

    assert_eq!([wire.committed("g", "t"), wire.committed("new", "t")], [Ok(7), Ok(-1)]);
    let listed = wire.ask(&ListGroupsRequest::default(), 4);
    assert_eq!((listed.error_code, listed.groups.len()), (0, 1));
    let described = wire.ask(&requests::describe_group("g"), 5);
    assert_eq!((described.groups[0].error_code, described.groups[0].group_state.as_str()), (0, "Empty"));

    cluster[follower].signal(libc::SIGCONT);
    eventually(LIMIT, "the commit is replicated after all", || (wire.committed("g", "t") == Ok(8)).then_some(()));
}
