//! Tests of idempotent producers whose batches are in flight while their partition gets a new leader.

use kafka_protocol::ResponseError::{NotLeaderOrFollower, OutOfOrderSequenceNumber};

use crate::script::Cluster;
use crate::world::{Crash, SECOND};

const KNOWN: i64 = 1;
const UNKNOWN: i64 = 2;

/// Broker 2 has just taken over a log with the sequence number 0 of the producer [`KNOWN`].
fn with_a_new_leader() -> Cluster {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    assert_eq!(cluster.produce_in_sequence(1, KNOWN, 0), Ok(0));
    cluster.elect(0, 2);
    cluster
}

#[test]
fn batches_that_overtake_an_earlier_one_are_sent_back_for_a_retry() {
    let mut cluster = with_a_new_leader();
    for (producer, first, offset) in [(KNOWN, 1, 1), (UNKNOWN, 0, 4)] {
        let answers = [1, 1, 0, 1, 2].map(|nth| cluster.produce_in_sequence(2, producer, first + nth));
        assert_eq!(
            answers,
            [Err(NotLeaderOrFollower), Err(NotLeaderOrFollower), Ok(offset), Ok(offset + 1), Ok(offset + 2)]
        );
    }
}

#[test]
fn a_gap_that_no_retry_fills_is_real() {
    let mut cluster = with_a_new_leader();
    let mut twice = |producer| [7, 7].map(|sequence| cluster.produce_in_sequence(2, producer, sequence));
    assert_eq!(twice(KNOWN), [Err(NotLeaderOrFollower); 2]);
    assert_eq!(twice(UNKNOWN), [Err(NotLeaderOrFollower); 2]);
    for error in [NotLeaderOrFollower, OutOfOrderSequenceNumber] {
        cluster.pass(SECOND);
        assert_eq!(cluster.produce_in_sequence(2, KNOWN, 7), Err(error));
    }
    assert_eq!(cluster.produce_in_sequence(2, UNKNOWN, 7), Ok(1), "the log may have forgotten this producer");
}

#[test]
fn a_new_replica_recognises_the_retries_of_batches_that_were_deleted_before_it_began() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1], &[]);
    let send = |cluster: &mut Cluster, broker| [0, 1, 2].map(|nth| cluster.produce_in_sequence(broker, KNOWN, nth));
    let answers = send(&mut cluster, 1);
    for (from, to, deleted_end) in [(1, 2, 2), (2, 3, 3)] {
        assert_eq!(cluster.delete_records(from, 0, deleted_end), Ok(deleted_end));
        cluster.move_to(to);
        assert_eq!(send(&mut cluster, to), answers);
    }
    cluster.pass(10 * SECOND);
    cluster.crash(3, Crash::Kill);
    cluster.start(3);
    cluster.until("it leads again", |it| it.produce_in_sequence(3, KNOWN, 2).is_ok());
    assert_eq!(send(&mut cluster, 3), answers);
    assert_eq!(cluster.produce_in_sequence(3, KNOWN, 3), Ok(3));
}
