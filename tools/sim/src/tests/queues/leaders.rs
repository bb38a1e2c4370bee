//! Share groups whose leader or coordinator changes.

use kafka_protocol::ResponseError::{InvalidRecordState, NotLeaderOrFollower};
use model::injected::ShareFaults;

use super::{apart, holding, nth};
use crate::client::queue::protocol::Ack::{Accept, Reject, Release};
use crate::client::queue::protocol::Then;
use crate::world::{Crash, MS, SECOND};

/// KAFKA-19954.
#[test]
fn a_new_leader_hands_out_each_unfinished_record_of_a_batch_once() {
    let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
    let worker = holding(&mut cluster, leader, 0..8);
    assert_eq!(cluster.ack(&worker, [0, 1, 4], Accept), Ok(()));
    assert_eq!(cluster.ack(&worker, [6], Reject), Ok(()));
    assert_eq!(cluster.ack(&worker, [3], Release), Ok(()));
    cluster.elect(0, follower);
    let workers = [(); 6].map(|()| cluster.worker(follower, 0));
    let taken = Vec::from_iter(workers.iter().flat_map(|worker| cluster.take(worker, 2).expect("it leads")));
    assert_eq!(taken, [(2, 1), (3, 2), (5, 1), (7, 1), (8, 1), (9, 1)]);
    assert_eq!(cluster.ack(&worker, [2], Accept), Err(NotLeaderOrFollower));
    cluster.elect(0, leader);
    assert!(cluster.ack(&worker, [2], Accept).is_err(), "the lock has ended with the first leadership");
}

/// KAFKA-19567.
#[test]
fn a_waiting_fetch_learns_of_the_new_leader_at_once() {
    for keeps_replica in [true, false] {
        let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
        let worker = holding(&mut cluster, leader, 0..10);
        let waiting = cluster.begin_take(&worker, 10, 25_000);
        cluster.pass(SECOND);
        assert!(!waiting.is_done());
        if keeps_replica {
            cluster.elect(0, follower)
        } else {
            cluster.move_to(follower)
        }
        let (moved_ns, part) = (cluster.now_ns(), cluster.finish(waiting));
        assert!(cluster.now_ns() - moved_ns < 200 * MS);
        assert_eq!((part.error_code, part.current_leader.leader_id), (NotLeaderOrFollower.code(), follower));
        assert_eq!(cluster.drain(follower, 0), nth(1, 0..10));
    }
}

/// KAFKA-19476.
#[test]
fn locks_expire_and_the_log_start_moves_while_a_write_waits_for_the_coordinator() {
    let (mut cluster, [leader, follower, coordinator]) = apart(ShareFaults::default());
    let worker = holding(&mut cluster, leader, 0..10);
    cluster.pass(29 * SECOND);
    cluster.crash(coordinator, Crash::Power);
    let accepting = cluster.begin_ack(&worker, [1, 5], Accept);
    assert_eq!(cluster.delete_records(leader, 0, 3), Ok(3));
    cluster.pass(3 * SECOND / 2);
    assert!(!accepting.is_done(), "nothing is stored");
    cluster.start(coordinator);
    assert_eq!(cluster.finish(accepting).acknowledge_error_code, 0);
    assert_eq!(cluster.ack(&worker, [4], Accept), Err(InvalidRecordState));
    assert_eq!(cluster.take(&worker, 1), Ok(nth(2, [3])));
    assert_eq!(cluster.ack(&worker, [3], Accept), Ok(()));
    cluster.elect(0, follower);
    assert_eq!(cluster.drain(follower, 0), nth(2, [4, 6, 7, 8, 9]));
}

#[test]
fn a_replaced_leader_confirms_no_record_that_its_successor_has_delivered() {
    for accept_old_leader in [false, true] {
        let (mut cluster, [leader, follower, _]) =
            apart(ShareFaults { accept_old_leader: accept_old_leader.into(), ..ShareFaults::default() });
        let old = holding(&mut cluster, leader, 0..10);
        cluster.cut(leader, follower);
        cluster.until_led(follower, 0);
        let _new = holding(&mut cluster, follower, 0..10);
        assert_eq!(cluster.ack(&old, 0..10, Accept).is_ok(), accept_old_leader);
    }
}

#[test]
fn a_fetch_holds_no_records_while_its_acknowledgements_wait_for_the_coordinator() {
    let (mut cluster, [leader, _, coordinator]) = apart(ShareFaults::default());
    let waiting = holding(&mut cluster, leader, 0..1);
    let other = holding(&mut cluster, leader, 1..2);
    cluster.cut(leader, coordinator);
    let acks = [(0, [(0, Accept)].into())].into();
    let fetch =
        cluster.begin_call(&waiting, acks, Then::Fetch { records: 9, is_exact: true, bytes: 1 << 20, wait_ms: 0 });
    cluster.pass(SECOND);
    assert_eq!(cluster.take(&other, 9), Ok(nth(1, 2..10)));
    cluster.heal();
    assert_eq!(cluster.finish(fetch).acknowledge_error_code, 0);
}
