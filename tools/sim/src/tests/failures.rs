//! Tests of replicas whose logs fail.

use kafka_protocol::ResponseError::KafkaStorageError;
use model::BrokerId;
use storage::disk::{Fault, FaultOn};

use crate::script::{ALL, Cluster};
use crate::world::{Crash, MS, SECOND};

const MIN_TWO: (&str, &str) = ("min.insync.replicas", "2");

/// The failure is reported to the controller, although the first reports get lost. The broker's other partitions are
/// not affected.
#[test]
fn a_leader_whose_log_fails_is_replaced_and_follows_after_its_next_start() {
    for (seed, crash) in [(0, Crash::Power), (1, Crash::Kill)] {
        let mut cluster = Cluster::ready(seed, &[1, 2, 1, 1]);
        let [controller, failing, next, third] = cluster.controller_and_others();
        cluster.create_topic(2, &[failing, next, third], &[MIN_TWO]);
        cluster.produce_batch(failing, 0, 1);
        cluster.cut_one_way(failing, controller);
        cluster.disk(failing).fail(Fault::next(FaultOn::Write, "topic-0/"));
        let refused = (0..20).find_map(|number| cluster.produce(failing, 0, &[number; 300], ALL).err());
        assert_eq!(refused, Some(KafkaStorageError));
        assert!(!cluster.leads(failing, 0));
        for _ in 0..3 {
            cluster.pass(100 * MS);
            cluster.reset(failing, controller);
        }
        assert_eq!(cluster.leader(0), Some(failing), "the controller has heard nothing");
        cluster.heal();
        cluster.until_led(next, 0);
        assert_eq!(cluster.partition(0).offline.to_vec(), [BrokerId(failing)]);
        assert_eq!((cluster.isr(0), cluster.isr(1)), (vec![next, third], vec![failing, next, third]));
        cluster.produce_batch(next, 0, 1);
        cluster.until("the other log takes records", |it| {
            it.leader(1).is_some_and(|leader| it.produce(leader, 1, b"other", ALL).is_ok())
        });
        assert!(!cluster.log(failing, 1).records.is_empty());
        assert_eq!(cluster.produce(failing, 0, &[2; 300], ALL), Err(KafkaStorageError));
        cluster.pass(12 * SECOND);
        assert_eq!(cluster.isr(0), [next, third], "it does not come back by itself");
        cluster.crash(failing, crash);
        cluster.start(failing);
        (0..2).for_each(|partition| cluster.until_equal(partition));
    }
}

#[test]
fn a_follower_whose_log_fails_leaves_the_isr_without_delay() {
    for seed in 0..2 {
        let mut cluster = Cluster::ready(seed, &[1, 1, 2]);
        cluster.create_topic(1, &[1, 2, 3], &[MIN_TWO]);
        cluster.produce_batch(1, 0, 1);
        cluster.disk(3).fail(Fault::every(FaultOn::Write, "topic-0/"));
        let begun_ns = cluster.now_ns();
        (0..20).for_each(|_| cluster.produce_batch(1, 0, 1));
        assert_eq!(cluster.isr(0), [1, 2]);
        assert!(cluster.now_ns() - begun_ns < 5 * SECOND, "before it would have been put out for its lag");
        cluster.disk(3).heal();
        cluster.crash(3, Crash::Kill);
        cluster.start(3);
        cluster.until_equal(0);
    }
}

#[test]
fn a_log_that_does_not_open_is_offline_and_the_next_start_may_open_it() {
    for seed in 0..2 {
        let mut cluster = Cluster::ready(seed, &[1, 1, 1]);
        cluster.create_topic(1, &[1, 2, 3], &[]);
        cluster.produce_batch(1, 0, 1);
        cluster.crash(1, Crash::Power);
        cluster.disk(1).fail(Fault::every(FaultOn::Read, "topic-0/00000000000000000000.log"));
        cluster.start(1);
        cluster.until_led(2, 0);
        cluster.until("it refuses", |it| it.produce(1, 0, &[2; 300], ALL) == Err(KafkaStorageError));
        cluster.produce_batch(2, 0, 1);
        cluster.until("the controller knows", |it| it.partition(0).offline.to_vec() == [BrokerId(1)]);
        assert_eq!(cluster.isr(0), [2, 3]);
        cluster.disk(1).heal();
        cluster.pass(5 * SECOND);
        assert_eq!(cluster.offsets(1, 0), None, "it is not tried again");
        cluster.crash(1, Crash::Kill);
        cluster.start(1);
        cluster.until_equal(0);
    }
}
