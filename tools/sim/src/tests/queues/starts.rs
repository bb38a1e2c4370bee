//! Tests of the offset at which a share group begins, and of that offset surviving failures.

use std::time::Duration;

use model::injected::ShareFaults;
use remote_store::sim::Faults;

use super::logs::tiered;
use super::{alone, apart, nth};
use crate::client::queue::protocol::LAST_EPOCH;
use crate::script::Cluster;
use crate::tests::transactions::init_producer;
use crate::world::Crash;

/// Makes the member leave, sets `share.auto.offset.reset` to `first_offset`, and joins again. The member has not
/// fetched yet, so the group's start offset is still undecided when it leaves.
fn rejoin_with(cluster: &mut Cluster, first_offset: &str) {
    let coordinator = cluster.coordinator();
    cluster.heartbeat(coordinator, LAST_EPOCH);
    cluster.configure_group(&[("share.auto.offset.reset", first_offset)]);
    cluster.join(0);
}

#[test]
fn records_after_the_assignment_arrive_although_the_leader_moves_while_the_coordinator_is_away() {
    for (assign_before_start, expected) in [(false, 10..30), (true, 0..0)] {
        let (mut cluster, [leader, follower, coordinator]) =
            apart(ShareFaults { assign_before_start: assign_before_start.into(), ..ShareFaults::default() });
        rejoin_with(&mut cluster, "latest");
        cluster.crash(coordinator, Crash::Power);
        let worker = cluster.worker(leader, 0);
        assert_eq!(cluster.take(&worker, 1).unwrap_or_default(), []);
        cluster.produce_batch(leader, 0, 20);
        cluster.elect(0, follower);
        cluster.start(coordinator);
        cluster.until_ready(&[coordinator]);
        assert_eq!(cluster.drain(follower, 0), nth(1, expected));
    }
}

#[test]
fn the_start_follows_the_groups_configs() {
    for (first_offset, level, start) in [
        ("latest", "read_uncommitted", 4),
        ("latest", "read_committed", 3),
        ("by_duration:P36500D", "read_committed", 0),
    ] {
        let mut cluster = alone(&[]);
        cluster.produce_batch(1, 0, 3);
        let producer = init_producer(&mut cluster, "id", 60_000).0;
        assert_eq!(cluster.finish(cluster.begin_transaction(1, "id", producer)), Ok(3));
        cluster.configure_group(&[("share.isolation.level", level)]);
        rejoin_with(&mut cluster, first_offset);
        assert_eq!(cluster.progress(0), Ok((start, 4 - start)));
    }
}

#[test]
fn a_start_that_takes_long_to_find_in_the_store_is_stored_before_the_assignment() {
    let mut cluster = tiered();
    cluster.world.store.set_faults(Faults { slow_by: Duration::from_secs(3), ..Faults::default() });
    rejoin_with(&mut cluster, "by_duration:P36500D");
    assert_eq!(cluster.progress(0), Ok((0, 10)));
}

#[test]
fn a_broker_that_has_not_yet_heard_of_earliest_skips_nothing() {
    for leader_lags in [false, true] {
        let (mut cluster, [leader, controller, coordinator]) = apart(ShareFaults::default());
        cluster.heartbeat(coordinator, LAST_EPOCH);
        cluster.configure_group(&[("share.auto.offset.reset", "latest")]);
        cluster.cut(controller, if leader_lags { leader } else { coordinator });
        cluster.alter_group(&[("share.auto.offset.reset", "earliest")]);
        if leader_lags {
            // A coordinator that lagged too would catch up and store the start itself, and the leader would not choose one.
            let version = cluster.image().version();
            cluster.until("the coordinator has heard", |it| {
                it.image_of(coordinator).is_some_and(|it| it.version() >= version)
            });
        }
        cluster.heartbeat(coordinator, 0);
        if leader_lags {
            let worker = cluster.worker(leader, 0);
            assert_eq!(cluster.take(&worker, 1).unwrap_or_default(), []);
        }
        cluster.heal();
        cluster.join(0);
        assert_eq!(cluster.drain(leader, 0), nth(1, 0..10));
    }
}
