//! A broker that answers the controller but cannot serve hands over its leaderships, and a gap in the network changes none.

use kafka_client::requests;
use model::standing::Failure;

use crate::script::{ALL, Cluster, LEADER};
use crate::world::{Crash, MS, SECOND};

static LARGE: [u8; 20_000] = [7; 20_000];

/// Three brokers with a partition that the last one leads. The first is the controller.
fn cluster(seed: u64) -> (Cluster, [i32; 3]) {
    let mut cluster = Cluster::ready(seed, &[1, 2, 1]);
    let brokers @ [controller, sound, sick] = cluster.controller_and_others();
    cluster.create_topic(1, &[sick, sound, controller], &[("min.insync.replicas", "2")]);
    cluster.produce_batch(sick, 0, 1);
    (cluster, brokers)
}

fn drop_large(cluster: &Cluster, one: i32, other: i32) {
    let [one, other] = [one, other].map(|broker| cluster.world.ip(cluster.machine(broker)));
    cluster.world.net.drop_large(one, other);
    cluster.world.net.drop_large(other, one);
}

#[test]
fn followers_take_over_from_a_leader_whose_large_packets_are_dropped() {
    let (mut cluster, [controller, sound, sick]) = cluster(1);
    [controller, sound].into_iter().for_each(|other| drop_large(&cluster, sick, other));
    let begun_ns = cluster.now_ns();
    assert_eq!(cluster.produce(sick, 0, &LARGE, LEADER), Ok(1));
    cluster.until("another broker takes records", |it| {
        it.leader(0).is_some_and(|leader| leader != sick && it.produce(leader, 0, &LARGE, ALL).is_ok())
    });
    assert!(cluster.now_ns() - begun_ns < 8 * SECOND);
    cluster.pass(SECOND);
    let standings = cluster.metrics(controller).expect("it runs").metadata.standings.load_full();
    assert_eq!(Vec::from_iter(standings.iter().map(|it| (it.broker.0, it.latest))), [(sick, Failure::CutOff)]);

    cluster.heal();
    cluster.until_equal(0);
    assert_eq!(cluster.offsets_aside(sick, 0), [1], "the record with acks=1 is set aside");
    cluster.until("the broker leads again", |it| it.leader(0) == Some(sick));
    assert!(cluster.now_ns() - begun_ns > 30 * SECOND);
}

#[test]
fn followers_take_over_although_the_leaders_own_proposals_break_its_heartbeats() {
    const PARTITIONS: i32 = 100;
    for seed in 1..=4 {
        let mut cluster = Cluster::ready(seed, &[1, 1, 1]);
        let [controller, sound, sick] = cluster.controller_and_others();
        cluster.create_topic(PARTITIONS, &[sick, sound, controller], &[("min.insync.replicas", "2")]);
        (0..PARTITIONS).for_each(|partition| cluster.produce_batch(sick, partition, 1));
        [controller, sound].into_iter().for_each(|other| drop_large(&cluster, sick, other));
        let begun_ns = cluster.now_ns();
        let _unanswered = Vec::from_iter((0..PARTITIONS).map(|it| cluster.begin_produce(sick, it, &[&LARGE], ALL)));
        cluster.until("others lead", |it| (0..PARTITIONS).all(|index| it.leader(index).is_some_and(|id| id != sick)));
        assert!(cluster.now_ns() - begun_ns < 12 * SECOND);
    }
}

#[test]
fn a_leader_that_cannot_learn_of_its_successor_stops_confirming_records() {
    const PARTITIONS: i32 = 100;
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [controller, sound, sick] = cluster.controller_and_others();
    cluster.create_topic(PARTITIONS, &[sick, sound, controller], &[("min.insync.replicas", "2")]);
    (0..PARTITIONS).for_each(|partition| cluster.produce_batch(sick, partition, 1));
    [controller, sound].into_iter().for_each(|other| drop_large(&cluster, sick, other));
    assert_eq!(cluster.produce(sick, 0, &LARGE, LEADER), Ok(1));
    cluster.until("another broker leads", |it| it.leader(0).is_some_and(|id| id != sick));
    cluster.pass(6 * SECOND);
    let image = cluster.image_of(sick).expect("it runs");
    assert!(image.leader_counts().contains_key(&model::BrokerId(sick)), "the change is too large to arrive");
    assert!(cluster.produce(sick, 0, b"lost", LEADER).is_err());

    cluster.heal();
    cluster.until("the broker leads again", |it| it.leader(0) == Some(sick));
    cluster.until("it confirms records again", |it| it.produce(sick, 0, b"kept", LEADER).is_ok());
}

#[test]
fn a_deposed_leader_does_not_hold_up_the_first_writes_of_its_successor() {
    let (mut cluster, [controller, sound, sick]) = cluster(6);
    [controller, sound].into_iter().for_each(|other| drop_large(&cluster, sick, other));
    assert_eq!(cluster.produce(sick, 0, &LARGE, LEADER), Ok(1));
    cluster.until("another broker leads", |it| it.leader(0) == Some(sound));
    // By now the former leader has truncated its log, and lacks nothing.
    cluster.pass(3 * SECOND);
    let begun_ns = cluster.now_ns();
    assert_eq!(cluster.produce(sound, 0, &LARGE, ALL), Ok(1));
    assert!(cluster.now_ns() - begun_ns < SECOND);
}

#[test]
fn a_leader_drops_a_follower_that_gets_no_large_packets_and_keeps_leading() {
    let (mut cluster, [controller, follower, leader]) = cluster(2);
    drop_large(&cluster, leader, follower);
    let begun_ns = cluster.now_ns();
    cluster.until("the leader takes records", |it| it.produce(leader, 0, &LARGE, ALL).is_ok());
    assert!(cluster.now_ns() - begun_ns < 7 * SECOND, "it does not wait for replica.lag.time.max.ms");
    cluster.pass(20 * SECOND);
    assert_eq!((cluster.leader(0), cluster.isr(0).contains(&controller)), (Some(leader), true));
}

#[test]
fn followers_that_are_only_slow_cost_no_record_with_acks_1() {
    let (mut cluster, [controller, sound, leader]) = cluster(3);
    [controller, sound].into_iter().for_each(|broker| cluster.disk(broker).slow_down(300));
    for offset in 1..200 {
        assert_eq!(cluster.produce(leader, 0, &LARGE, LEADER), Ok(offset));
        cluster.pass(100 * MS);
    }
    assert_eq!(cluster.partition(0).leader_epoch.0, 0);
}

#[test]
fn a_gap_in_the_whole_network_changes_no_leader_and_no_isr() {
    let (mut cluster, [one, two, leader]) = cluster(4);
    let before = cluster.partition(0);
    for gap_ms in [500, 1_200, 1_900, 2_500, 3_100, 4_000, 7_000] {
        [(one, two), (one, leader), (two, leader)].into_iter().for_each(|(one, other)| cluster.cut(one, other));
        let waiting = cluster.begin_produce(leader, 0, &[b"record"], ALL);
        cluster.pass(gap_ms * MS);
        cluster.heal();
        cluster.pass(8 * SECOND);
        assert!(waiting.is_done());
        assert_eq!(cluster.partition(0), before, "after a gap of {gap_ms} ms");
    }
}

#[test]
fn a_demoted_broker_leads_only_while_no_other_can_even_after_restarts() {
    let (mut cluster, [controller, sound, demoted]) = cluster(5);
    let set = |cluster: &mut Cluster, value| {
        let request = requests::set_configs((4, &demoted.to_string()), &[("broker.demoted", value)]);
        assert_eq!(cluster.ask(demoted, request, 1).responses[0].error_code, 0);
    };
    set(&mut cluster, "true");
    cluster.until("another broker leads", |it| it.leader(0) == Some(sound));
    cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    cluster.brokers().into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[controller, sound, demoted]);
    cluster.pass(25 * SECOND);
    assert!(cluster.leader(0).is_some_and(|leader| leader != demoted) && cluster.isr(0).len() == 3);

    set(&mut cluster, "false");
    cluster.until("the broker leads again", |it| it.leader(0) == Some(demoted));
}
