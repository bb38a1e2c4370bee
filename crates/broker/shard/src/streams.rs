//! The send queues of the replication streams, on the leader's end and on the follower's. Replicas queue work here, and
//! the tasks in `lead` and `follow` carry it out.

pub(super) mod send_window;
pub(super) mod to_follower;
pub(super) mod to_leader;
pub(crate) mod traffic;
pub(super) mod window_pool;

pub(super) use to_follower::StreamToFollower;
pub(super) use to_leader::StreamToLeader;
