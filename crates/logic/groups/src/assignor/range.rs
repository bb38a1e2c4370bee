//! The range assignor. It ignores what members own: a member's blocks depend only on its place among the subscribers,
//! so that topics with the same subscribers and partition count are co-partitioned.

use super::{Assignment, Member, pools};
use model::TopicId;
use std::collections::BTreeMap;

pub(super) fn assign(members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut assignments = vec![Assignment::new(); members.len()];
    for pool in pools(members, partition_counts) {
        let subscribers = i32::try_from(pool.subscribers.len()).unwrap_or(i32::MAX);
        for (topic, count) in pool.topics {
            let start = |place: i32| place * (count / subscribers) + place.min(count % subscribers);
            for (place, &member) in (0..count).zip(&pool.subscribers) {
                assignments[member].insert(topic, (start(place)..start(place + 1)).collect());
            }
        }
    }
    assignments
}
