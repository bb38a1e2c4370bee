//! Tests of a failover to another site.

use kafka_client::requests;

use crate::script::{ALL, Cluster};
use crate::world::{Crash, SECOND};

/// Broker 3 is the asynchronous site.
fn two_sites() -> Cluster {
    let site = |number| if number == 3 { "west" } else { "east" };
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.rack = Some(site(broker.number).to_owned()));
    cluster.create_topic(1, &[1, 2, 3], &[("replica.placement", "east:2,west:1:async"), ("min.insync.replicas", "2")]);
    cluster
}

#[test]
fn the_first_record_of_a_new_topic_counts_at_once_as_lost_in_a_failover() {
    let mut cluster = two_sites();
    cluster.cut(1, 3);
    assert_eq!(cluster.produce(1, 0, b"east", ALL), Ok(0));
    assert_eq!(cluster.partition_metrics(1, 0).map(|it| it.leader.failover_loss.get()), Some(1));
}

#[test]
fn all_records_count_as_lost_while_a_partition_has_no_replica_in_the_standby_site() {
    let site = |number| if number == 3 { "west" } else { "east" };
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.rack = Some(site(broker.number).to_owned()));
    cluster.create_topic(1, &[1, 2], &[("replica.placement", "east:2")]);
    cluster.produce_batch(1, 0, 5);
    cluster.crash(3, Crash::Kill);
    cluster.until("west is fenced", |it| it.image_of(1).is_some_and(|image| image.live_brokers().count() == 2));
    let loss = |it: &Cluster| it.partition_metrics(1, 0).map(|it| it.leader.failover_loss.get());
    assert_eq!(loss(&cluster), Some(0));
    let placement = requests::set_configs((2, crate::script::TOPIC), &[("replica.placement", "east:2,west:1:async")]);
    assert_eq!(cluster.ask(1, placement, 1).responses[0].error_code, 0);
    cluster.until("all records count", |it| loss(it) == Some(5));
    cluster.start(3);
    cluster.until("west has them", |it| loss(it) == Some(0));
}

#[test]
fn a_first_copy_lasts_until_it_has_the_records_that_were_written_just_before_it() {
    let site = |number| if number == 3 { "west" } else { "east" };
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.rack = Some(site(broker.number).to_owned()));
    cluster.create_topic(1, &[1, 2], &[("replica.placement", "east:2")]);
    let throttle = |rate| [("leader.replication.throttled.rate", rate)];
    cluster.alter((4, ""), &throttle("1000"));
    for _ in 0..8 {
        assert!(cluster.produce(1, 0, &vec![0; 100_000], ALL).is_ok());
    }
    cluster.configure(&[("replica.placement", "east:2,west:1:async")]);
    cluster.until("west has a replica", |it| it.partition(0).replicas.len() == 3);
    cluster.pass(5 * SECOND);
    assert!(cluster.log(3, 0).end_offset < 8);
    assert_eq!(cluster.partition(0).adding.len(), 1);
    cluster.alter((4, ""), &throttle("100000000"));
    cluster.until("the copy is complete", |it| it.partition(0).adding.is_empty());
    assert_eq!(cluster.log(3, 0).end_offset, 8);
}

#[test]
fn records_above_a_high_watermark_that_stands_still_count_as_lost() {
    let mut cluster = two_sites();
    cluster.crash(2, Crash::Kill);
    cluster.until("the ISR is too small", |it| it.isr(0) == [1]);
    assert_eq!(cluster.produce(1, 0, b"east", 1), Ok(0));
    cluster.pass(SECOND);
    assert_eq!(cluster.partition_metrics(1, 0).map(|it| it.leader.failover_loss.get()), Some(1));
}

#[test]
fn a_site_without_its_link_gives_out_producer_ids() {
    let mut cluster = two_sites();
    cluster.pass(SECOND / 2);
    [1, 2].into_iter().for_each(|east| cluster.cut(east, 3));
    cluster.pass(20 * SECOND);
    let request = kafka_protocol::messages::InitProducerIdRequest::default().with_transactional_id(None);
    assert_eq!(cluster.ask(3, request, 4).error_code, 0);
}

#[test]
fn the_only_broker_of_an_asynchronous_site_takes_writes_after_a_failover() {
    let mut cluster = two_sites();
    assert_eq!(cluster.produce(1, 0, b"east", ALL), Ok(0));
    cluster.until("west has the record", |it| it.log(3, 0).end_offset == 1);
    cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    cluster.recover_metadata(3, &[1, 2]);
    cluster.start(3);
    cluster.until("west is live", |it| it.image_of(3).is_some_and(|image| image.live_brokers().count() == 1));
    cluster.pass(5 * SECOND);

    let activate_west = requests::set_configs((4, ""), &[("active.site", "west")]);
    assert_eq!(cluster.ask(3, activate_west, 1).responses[0].error_code, 0);
    cluster.ask(3, requests::elect_unclean_leaders(), 2);
    cluster.until_led(3, 0);
    cluster.until("east is asynchronous", |it| it.partition(0).asynchronous.len() == 2);
    cluster.until("west takes a record", |it| it.produce(3, 0, b"west", ALL).is_ok());
    assert_eq!(cluster.read(3, 0).expect("it leads"), ["east", "west"]);
}
