//! Fetch sessions on a follower, and on a leader that is replaced.

use harness::requests::text;
use kafka_protocol::ResponseError::NotLeaderOrFollower;

use super::{FAR, LEADER, NEAR, TOPIC, rack};
use crate::support::cluster::Cluster;
use crate::support::session::Told::{Error, ReadFrom, Records};
use crate::support::session::{LONG_MS, Session};

/// A session that has read the partition's `records`, and has found nothing more since.
fn caught_up(cluster: &Cluster, node: i32, rack: &str, records: i64) -> Session {
    let mut session = Session::new(cluster[node].connect(), TOPIC, [0]);
    session.next.rack_id = text(rack);
    assert_eq!(session.fetch(LONG_MS), [(0, Records(records))]);
    session.seek(0, records);
    assert_eq!(session.fetch(10), []);
    session
}

/// Adds two records.
pub(super) fn assert_follower_wakes(cluster: &Cluster, records: i64, is_safe: bool) -> Session {
    let mut session = caught_up(cluster, NEAR, &rack(NEAR), records);
    session.send(LONG_MS);
    cluster.produce(LEADER, TOPIC, 0, -1, b"awaited");
    assert_eq!(session.receive(), [(0, Records(records + 1))]);
    session.seek(0, records + 1);
    assert_eq!(session.fetch(10), []);
    cluster.produce(LEADER, TOPIC, 0, -1, b"acknowledged");
    assert_eq!(session.fetch(if is_safe { 0 } else { LONG_MS }), [(0, Records(records + 2))]);
    session.seek(0, records + 2);
    assert_eq!(session.fetch(10), []);
    session
}

/// The follower of this session has been removed.
pub(super) fn assert_sent_back(mut session: Session) {
    assert_eq!(session.fetch(LONG_MS), [(0, ReadFrom(LEADER))]);
}

pub(super) fn assert_former_leader_refuses(cluster: &Cluster, records: i64) {
    let mut session = caught_up(cluster, LEADER, "", records);
    session.send(LONG_MS);
    cluster.reassign(LEADER, TOPIC, 0, &[FAR, LEADER]);
    cluster.elect_preferred(FAR, TOPIC);
    assert_eq!(session.receive(), [(0, Error(NotLeaderOrFollower.code()))]);
}
