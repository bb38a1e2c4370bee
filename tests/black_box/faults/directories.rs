//! Data directories that are added, missing, empty or swapped, and the directories that an operator chooses for replicas.

use std::fs;
use std::time::Instant;

use harness::requests;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::commits::commit;
use crate::support::manual::Manual;
use crate::support::wire::{BROKER, SET, TOPIC, Wire, batch};
use crate::support::{eventually, log_dirs};

const PARTITIONS: i32 = 4;
const META: &str = "meta.properties";

/// Produces a record to each partition. Returns their offsets; `None` for an error.
fn produce(broker: &Broker, topic: &str) -> Vec<Option<i64>> {
    let responses = (0..PARTITIONS).map(|partition| broker.connect().produce(topic, partition, -1, batch(&[b"value"])));
    responses.map(|response| (response.error_code == 0).then_some(response.base_offset)).collect()
}

#[test]
fn a_directory_is_added_and_its_replicas_never_begin_empty_by_themselves() {
    let mut broker = Broker::start_with(Options::default().shards(2));
    let (first, second) = (broker.data_dir(), broker.second_dir());
    assert_eq!(broker.connect().create_topic("old", PARTITIONS, 1).error_code, 0);
    assert_eq!(produce(&broker, "old"), [Some(0); 4]);
    broker.kill();
    assert!(!first.join("replica-directories").exists(), "one directory is stored as ever");

    broker.set_log_dirs(&[&second, &first]);
    broker.launch();
    assert_eq!(broker.connect().create_topic("new", PARTITIONS, 1).error_code, 0);
    assert_eq!((produce(&broker, "old"), produce(&broker, "new")), (vec![Some(1); 4], vec![Some(0); 4]));
    let held = broker.log_dir(&second).replicas;
    assert_eq!(held.iter().map(|(topic, _)| topic).collect::<Vec<_>>(), ["new", "new"]);
    assert_eq!(broker.move_replica("old", 0, &second), 19, "no other replica has its records");
    let expected = |of_first, of_second| -> Vec<Option<i64>> {
        (0..PARTITIONS)
            .map(|index| if held.contains(&("new".into(), index)) { of_second } else { Some(of_first) })
            .collect()
    };
    broker.kill();

    let unmounted = second.with_file_name("unmounted");
    fs::rename(&second, &unmounted).expect("ours");
    broker.set_log_dirs(&[&first, &second]);
    broker.launch();
    assert_eq!((broker.log_dir(&second).error_code, second.exists()), (56, false));
    assert_eq!(produce(&broker, "new"), expected(1, None));
    broker.kill();

    fs::create_dir(&second).expect("ours");
    broker.launch();
    broker.await_logged("stays offline until the directory is back");
    assert_eq!(produce(&broker, "new"), expected(2, None));
    broker.kill();

    fs::remove_dir_all(&second).and_then(|()| fs::rename(&unmounted, &second)).expect("ours");
    let (home, by_hand) = (broker.partition_dir("old", 0), second.join("partitions/old-0"));
    fs::rename(&home, &by_hand).expect("ours");
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success() && broker.log_tail().contains("move it back"), "{}", broker.log_tail());
    fs::rename(&by_hand, &home).expect("ours");
    broker.launch();
    assert_eq!(produce(&broker, "new"), expected(3, Some(1)));

    fs::remove_dir_all(&second).expect("ours");
    // The watch of the directories may notice it first, or a write.
    broker.await_logged("second has failed: ");
    eventually(LIMIT, "its replicas are offline", || (broker.log_dir(&second).error_code == 56).then_some(()));
    assert_eq!(produce(&broker, "old"), [Some(2); 4]);
    let allowed = broker.connect().alter_config((TOPIC, "new"), SET, "unclean.leader.election.enable", "true");
    assert_eq!(allowed.0, 0);
    assert!(broker.stop(LIMIT).success());
    fs::create_dir(&second).expect("ours");
    broker.launch();
    assert_eq!(produce(&broker, "new"), expected(4, Some(0)));

    broker.kill();
    fs::remove_dir_all(&first).expect("ours");
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success());
    broker.await_logged("lacks its metadata");
}

#[test]
fn an_unclean_election_gives_up_the_replicas_of_a_replaced_disk_also_in_internal_topics() {
    let mut broker = Broker::new(Options::default().shards(2));
    let (first, second) = (broker.data_dir(), broker.second_dir());
    broker.set_log_dirs(&[&first, &second]);
    broker.launch();
    assert_eq!(broker.connect().create_topic("t", PARTITIONS, 1).error_code, 0);
    assert_eq!(produce(&broker, "t"), [Some(0); 4]);
    assert_eq!(Wire::to_coordinator(&broker.bootstrap(), "g").commit(&commit("g", "t", 0..1, 1, "")), 0);
    broker.connect().start_instance("application", 10_000);
    let held = broker.log_dir(&second).replicas;
    for topic in ["t", "__consumer_offsets", "__transaction_state"] {
        assert!(held.iter().any(|(name, _)| name == topic), "{topic}");
    }
    broker.kill();

    fs::remove_dir_all(&second).expect("ours");
    broker.launch();
    let unclean = requests::elect_unclean_leaders();
    let results = broker.connect().ask(&unclean, 2).replica_election_results;
    let codes = Vec::from_iter(results.iter().flat_map(|it| &it.partition_result).map(|it| it.error_code));
    assert_eq!(codes, vec![83; held.len()], "the disk may only be unmounted");
    broker.kill();

    fs::create_dir(&second).expect("ours");
    broker.launch();
    let page = Manual::open(&broker.bootstrap()).confirming("elect --unclean");
    page.run("Unclean elections");
    for round in 0..2 {
        assert!(page.shell("chronik partition list -b $BROKERS").status.success(), "all partitions have leaders");
        let expected = (0..PARTITIONS).map(|index| Some(round + i64::from(!held.contains(&("t".into(), index)))));
        assert_eq!(produce(&broker, "t"), Vec::from_iter(expected));
        broker.kill();
        broker.launch();
    }
}

#[test]
fn a_broker_ends_when_its_metadata_is_swapped_and_writes_only_to_the_directory_that_it_opened() {
    let mut broker = Broker::start_with(Options::default().shards(2));
    let (path, mut wire) = (broker.data_dir(), broker.connect());
    let (away, other) = (path.with_file_name("away"), path.with_file_name("other"));
    assert_eq!(wire.create_topic("t", PARTITIONS, 1).error_code, 0);
    // It has the same ids, as a copy would.
    fs::create_dir(&other).and_then(|()| fs::copy(path.join(META), other.join(META))).expect("ours");

    fs::rename(&path, &away).and_then(|()| fs::rename(&other, &path)).expect("ours");
    // Each partition's first record creates files.
    let mut is_acknowledged =
        |index| wire.try_produce("t", index, -1, batch(&[b"v"])).is_some_and(|it| it.error_code == 0);
    let acknowledged = (0..PARTITIONS).take_while(|index| is_acknowledged(*index)).count();
    assert!(!broker.wait(LIMIT).success());
    broker.await_logged("was unmounted, emptied or replaced while the broker ran");
    assert_eq!(fs::read_dir(&path).expect("ours").count(), 1, "the other directory is untouched");

    fs::remove_dir_all(&path).and_then(|()| fs::rename(&away, &path)).expect("ours");
    broker.launch();
    assert_eq!(produce(&broker, "t")[..acknowledged], vec![Some(1); acknowledged]);
}

#[test]
fn an_added_replica_goes_to_the_directory_that_is_named_after_its_move_has_begun() {
    const REPLICA_NOT_AVAILABLE: i16 = 9;
    let mut cluster = Cluster::new(3, &Options::with(&["balance.mode=off"]));
    let (first, second) = (cluster[3].data_dir(), cluster[3].second_dir());
    // The first then gets a replica only if it is named.
    cluster[3].set_log_dirs(&[&second]);
    let cluster = cluster.started();
    let holds = |dir, topic: &str| cluster[3].log_dir(dir).replicas.contains(&(topic.to_owned(), 0));
    let choose_first = |topic: &str| {
        let ask = || Some(cluster[3].move_replica(topic, 0, &first)).filter(|code| *code != REPLICA_NOT_AVAILABLE);
        assert_eq!(eventually(LIMIT, "the broker has the replica", ask), 0, "{topic}");
    };
    let await_in_first = |topic: &str| {
        eventually(LIMIT, "the replica has moved", || holds(&first, topic).then_some(()));
        cluster.await_reassigned(3);
        assert!(cluster[3].partition_dir(topic, 0).exists() && !second.join(format!("partitions/{topic}-0")).exists());
    };

    // It would be in sync at once, and as the only replica it could never move again.
    cluster[1].connect().create_topic_on("small", &[1], &[]);
    cluster.produce(1, "small", 0, -1, b"value");
    cluster.reassign(1, "small", 0, &[3]);
    eventually(LIMIT, "the replica is open", || holds(&second, "small").then_some(()));
    choose_first("small");
    await_in_first("small");
    assert_eq!(cluster[3].connect().produce("small", 0, -1, batch(&[b"value"])).base_offset, 1);

    let limit_copies = |rate| {
        let name = "replica.catch.up.bytes.per.second.max";
        assert_eq!(cluster[1].connect().alter_config((BROKER, ""), SET, name, rate).0, 0);
    };
    cluster[1].connect().create_topic_on("large", &[1, 2], &[("segment.bytes", "1048576")]);
    (0..80).for_each(|_| cluster.produce(1, "large", 0, -1, &vec![7; 250_000]));
    limit_copies("500000");
    cluster.reassign(1, "large", 0, &[1, 3]);
    eventually(LIMIT, "the copy has begun", || second.join("partitions/large-0").exists().then_some(()));
    choose_first("large");
    cluster[3].await_logged("large-0 moves to");
    limit_copies("1000000000");
    await_in_first("large");
}

#[test]
fn a_replica_is_listed_at_every_moment_of_its_move() {
    const REPLICAS: i32 = 12;
    let mut cluster = Cluster::new(3, &Options::with(&["balance.mode=off"]));
    let (first, second) = (cluster[3].data_dir(), cluster[3].second_dir());
    cluster[3].set_log_dirs(&[&first, &second]);
    let cluster = cluster.started();
    assert_eq!(cluster.create_topic_with(1, "t", REPLICAS, 3), 0);
    (0..REPLICAS).for_each(|index| cluster.produce(1, "t", index, -1, b"value"));
    let mut wire = cluster[3].connect();
    let mut counts = || Vec::from_iter(log_dirs::describe(&mut wire).iter().map(|dir| dir.replicas.len() as i32));
    eventually(LIMIT, "the replicas are spread", || (counts() == [REPLICAS / 2; 2]).then_some(()));

    (0..REPLICAS).for_each(|index| assert_eq!(cluster[3].move_replica("t", index, &second), 0));
    // Without a pause: a replica's log is closed only for some milliseconds.
    let begun = Instant::now();
    for counts in std::iter::repeat_with(counts).take_while(|counts| counts != &[0, REPLICAS]) {
        assert_eq!(counts.iter().sum::<i32>(), REPLICAS, "{counts:?}");
        assert!(begun.elapsed() < 2 * LIMIT, "the moves do not end: {counts:?}");
    }
}
