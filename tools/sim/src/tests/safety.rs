//! Tests that a planned move, a hung thread or a wrong disk costs no record that a producer holds for stored.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use kafka_protocol::ResponseError::NotLeaderOrFollower;
use records::batch::{BatchBuilder, NewRecord};

use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::world::{Crash, MS, SECOND};

/// Four producers repeat each record until it is acknowledged, while `disturb` runs. Each must be stored once.
fn stores_each_record_once(acks: i16, seed: u64, disturb: fn(&mut Cluster)) {
    let mut cluster = Cluster::ready(seed, &[1, 2, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    let is_over = Rc::new(Cell::new(false));
    let producers = [0, 1, 2, 3].map(|producer| {
        let is_over = is_over.clone();
        cluster.begin(async move |console| {
            let (mut broker, mut stored) = (1, Vec::new());
            while !is_over.get() {
                let value = format!("{producer}-{}", stored.len());
                let batch = BatchBuilder::new(console.rt.wall_ms()).with(NewRecord::value(value.as_bytes())).build();
                let answer = console.ask(broker, &rpc::produce(TOPIC, 0, batch, acks), PRODUCE_VERSION).await;
                match answer.map(|it| rpc::produced(it).expect("it has one").error_code) {
                    Ok(0) => stored.push(value),
                    Ok(code) if code != NotLeaderOrFollower.code() => panic!("error {code}"),
                    Ok(_) | Err(_) => broker = broker % 3 + 1,
                }
            }
            stored
        })
    });
    cluster.pass(20 * MS);
    disturb(&mut cluster);
    cluster.pass(20 * MS);
    is_over.set(true);
    let mut acknowledged = producers.map(|producer| cluster.finish(producer)).concat();
    cluster.pass(SECOND);
    let leader = cluster.leader(0).expect("it has one");
    let mut stored = cluster.read(leader, 0).expect("it leads");
    acknowledged.sort();
    stored.sort();
    assert!(stored == acknowledged, "{} stored, {} acknowledged", stored.len(), acknowledged.len());
}

#[test]
fn elections_and_a_clean_stop_neither_lose_nor_repeat_a_record() {
    for (acks, seed) in [ALL, LEADER, LEADER, LEADER].into_iter().zip(1..) {
        stores_each_record_once(acks, seed, |cluster| {
            for leader in [2, 3, 1] {
                cluster.elect(0, leader);
                // A successor can copy only from a leader that it already follows.
                let end = cluster.offsets(leader, 0).map(|[.., end]| end);
                let follows = |it: &Cluster, broker| it.offsets(broker, 0).map(|[.., end]| end) > end;
                cluster.until("all follow it", |it| (1..=3).all(|broker| follows(it, broker)));
            }
            cluster.begin_stop(1);
            cluster.until_stopped(1);
        });
    }
}

#[test]
fn a_successor_that_is_behind_gets_all_records_with_acks_1() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, leader, successor] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, successor, controller], &[]);
    cluster.produce_batch(leader, 0, 1);
    cluster.disk(successor).set_queue_ns_per_kib(20_000);
    for offset in 1..=60 {
        assert_eq!(cluster.produce(leader, 0, &vec![7; 500_000], LEADER), Ok(offset));
    }
    assert!(cluster.offsets(successor, 0).is_some_and(|[.., end]| end < 61), "it is behind");
    cluster.elect(0, successor);
    assert_eq!(cluster.produce(successor, 0, b"next", ALL), Ok(61));
}

#[test]
fn a_leader_that_was_cut_off_stops_serving_as_soon_as_it_learns_of_its_successor() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, stale, other] = cluster.controller_and_others();
    cluster.create_topic(1, &[stale, controller, other], &[]);
    cluster.produce_batch(stale, 0, 1);
    [controller, other].into_iter().for_each(|broker| cluster.cut(stale, broker));
    assert_eq!(cluster.produce(stale, 0, b"alone", LEADER), Ok(1));
    cluster.until("another broker leads", |it| it.leader(0).is_some_and(|leader| leader != stale));
    let replaced_in = cluster.image().version();
    cluster.heal();
    cluster.until("it knows that", |it| it.image_of(stale).is_some_and(|image| image.version() >= replaced_in));
    cluster.pass(50 * MS);
    assert!(!cluster.leads(stale, 0));
}

#[test]
fn a_move_to_other_replicas_repeats_no_record() {
    stores_each_record_once(ALL, 3, |cluster| cluster.move_to(3));
}

#[test]
fn a_broker_whose_metadata_thread_hangs_confirms_nothing_once_it_is_replaced() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, hung, other] = cluster.controller_and_others();
    cluster.create_topic(1, &[hung, controller, other], &[]);
    assert_eq!(cluster.produce(hung, 0, b"before", LEADER), Ok(0));
    // The first lease comes within this time.
    cluster.pass(2 * SECOND);
    let metadata_core = cluster.world.executors(cluster.machine(hung))[0];
    cluster.world.runtime.stall_executor(metadata_core, cluster.now_ns() + 600 * SECOND);
    cluster.until("another broker leads", |it| it.leader(0).is_some_and(|leader| leader != hung));
    cluster.pass(5 * SECOND);
    assert!(cluster.produce(hung, 0, b"after", LEADER).is_err());
}

#[test]
fn a_drive_is_welcome_back_after_its_broker_has_run_without_it() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, broker, other] = cluster.controller_and_others();
    cluster.create_topic(1, &[broker, controller, other], &[]);
    cluster.produce_batch(broker, 0, 3);
    cluster.crash(broker, Crash::Power);
    let drive = cluster.copy(broker);
    cluster.restore(broker, &BTreeMap::new());
    cluster.start(broker);
    cluster.until_ready(&[broker]);
    cluster.until("it is rebuilt", |it| it.isr(0).contains(&broker) && it.offsets(broker, 0) == Some([0, 3, 3]));

    cluster.crash(broker, Crash::Power);
    cluster.restore(broker, &drive);
    cluster.world.may_exit.insert(cluster.machine(broker));
    cluster.start(broker);
    cluster.until("it has learnt that it was replaced", |it| !it.is_up(broker));
    cluster.world.may_exit.clear();
    cluster.start(broker);
    cluster.until_ready(&[broker]);
    cluster.elect(0, broker);
    assert_eq!(cluster.read(broker, 0).map(|values| values.len()), Ok(3));
}
