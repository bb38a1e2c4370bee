//! A standalone broker with several data directories, which are added, missing or empty at a start.

use std::fs;

use kafka_protocol::messages::ElectLeadersRequest;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::LIMIT;
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::page::Page;
use crate::support::wire::{SET, TOPIC, Wire, batch};

const PARTITIONS: i32 = 4;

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
    broker.await_further_dirs();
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
    broker.await_logged("it was unmounted, emptied or replaced");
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
    broker.await_further_dirs();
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
    let unclean = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    let results = broker.connect().ask(&unclean, 2).replica_election_results;
    let codes = Vec::from_iter(results.iter().flat_map(|it| &it.partition_result).map(|it| it.error_code));
    assert_eq!(codes, vec![83; held.len()], "the disk may only be unmounted");
    broker.kill();

    fs::create_dir(&second).expect("ours");
    broker.launch();
    let page = Page::open("disks.md", &broker.bootstrap());
    page.run("The last replica was on the disk");
    for round in 0..2 {
        assert!(page.shell("chronik-server partitions -b $BROKERS").status.success(), "all partitions have leaders");
        let expected = (0..PARTITIONS).map(|index| Some(round + i64::from(!held.contains(&("t".into(), index)))));
        assert_eq!(produce(&broker, "t"), Vec::from_iter(expected));
        broker.kill();
        broker.launch();
    }
}
