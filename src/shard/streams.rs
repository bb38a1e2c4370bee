//! The state of replication streams at their two ends: what must be sent next. Replicas queue work here, and the
//! tasks in `lead` and `follow` carry it out.

pub(super) mod follower_stream;
pub(super) mod leader_stream;

pub(super) use follower_stream::FollowerStream;
pub(super) use leader_stream::LeaderStream;
