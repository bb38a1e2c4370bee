//! The state of replication streams at their two ends: what must be sent next. Replicas queue work here, and the
//! tasks in `lead` and `follow` carry it out.

pub(super) mod to_follower;
pub(super) mod to_leader;

pub(super) use to_follower::StreamToFollower;
pub(super) use to_leader::StreamToLeader;
