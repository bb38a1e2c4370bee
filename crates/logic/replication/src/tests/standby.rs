//! Tests of what a failover would lose.

use std::time::Duration;

use model::injected::InjectedFaults;
use model::{BrokerEpoch, BrokerId, Monotonic, PartitionEpoch};

use crate::isr::{AssignedReplica, Assignment, Isr};
use crate::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};
use crate::replica::{LagLimits, Mode, ReplicationSession};

/// The loss of a leader with ten records, whose only follower is asynchronous, stands in another rack and has seven.
fn loss(is_in_other_site: bool) -> i64 {
    let leader = AssignedReplica {
        broker: BrokerId(1),
        in_sync: true,
        is_eligible_leader: false,
        is_adding: false,
        is_removing: false,
        mode: Mode::Local,
        fails_with_leader: false,
        is_in_other_site: false,
        live_as: Some(BrokerEpoch(1)),
    };
    let follower =
        AssignedReplica { broker: BrokerId(2), in_sync: false, mode: Mode::Asynchronous, is_in_other_site, ..leader };
    let assignment = Assignment {
        partition_epoch: PartitionEpoch(0),
        reassigned_epoch: PartitionEpoch(0),
        wants_standby: true,
        replicas: [leader, follower].into_iter().collect(),
    };
    let limits = LagLimits { time: Duration::from_secs(10), records: None, slow: None };
    let (start, now) = (LogStartOffset(0), Monotonic::default());
    let mut isr = Isr::new(leader.broker, &assignment, start, 1, limits, InjectedFaults::default(), now);
    let session = ReplicationSession { broker_epoch: BrokerEpoch(1), number: 1 };
    isr.on_session(follower.broker, (session, PartitionEpoch(0)), true);
    assert!(isr.on_flushed(follower.broker, session, FlushedEndOffset(7)));
    isr.status()
        .lacking_elsewhere(10, &ReplicaOffsets::new(start, HighWatermark(10), FlushedEndOffset(10), LogEndOffset(10)))
        .0
}

#[test]
fn only_a_replica_in_another_site_lowers_the_loss() {
    assert_eq!(loss(true), 3);
    assert_eq!(loss(false), 10);
}
