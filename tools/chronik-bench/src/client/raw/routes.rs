//! Chooses the partitions for the next request. Partitions are grouped by leader, and the groups are used round-robin.
//!
//! Invariants: pure; every partition is in exactly one group; the rotation advances only when a request is sent.

use std::collections::BTreeMap;

/// Partitions with the same leader, which one request can carry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    /// Broker id of the leader.
    pub broker: i32,
    pub partitions: Vec<u32>,
}

/// All groups, and the index of the next one.
#[derive(Clone, Debug)]
pub(crate) struct Routes {
    groups: Vec<Group>,
    next: usize,
}

impl Routes {
    /// Forms groups of up to `per_request` partitions with the same leader.
    pub(crate) fn new(leaders: &[i32], per_request: u32) -> Self {
        let mut led: BTreeMap<i32, Vec<u32>> = BTreeMap::new();
        for (partition, leader) in (0..).zip(leaders) {
            led.entry(*leader).or_default().push(partition);
        }
        let mut groups: Vec<Group> = led
            .iter()
            .flat_map(|(broker, partitions)| partitions.chunks(per_request as usize).map(|chunk| (*broker, chunk)))
            .map(|(broker, chunk)| Group { broker, partitions: chunk.to_vec() })
            .collect();
        // Sorts by first partition. If the partitions' leaders alternate, consecutive requests then go to different
        // brokers.
        groups.sort_by_key(|group| group.partitions[0]);
        Self { groups, next: 0 }
    }

    /// Sets the first group to use, so that different threads can start with different groups.
    pub(crate) fn start_at(&mut self, turn: usize) {
        self.next = turn % self.groups.len().max(1);
    }

    /// Returns the index of the next group whose leader can take a request, according to `has_room`.
    pub(crate) fn peek(&self, mut has_room: impl FnMut(i32) -> bool) -> Option<usize> {
        let count = self.groups.len();
        (0..count).map(|step| (self.next + step) % count).find(|index| has_room(self.groups[*index].broker))
    }

    pub(crate) fn group(&self, index: usize) -> &Group {
        &self.groups[index]
    }

    /// Moves to the group after `index`, for which a request was sent.
    pub(crate) fn on_sent(&mut self, index: usize) {
        self.next = (index + 1) % self.groups.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_take_turns() {
        let mut routes = Routes::new(&[1, 2, 1, 2, 1], 1);
        let mut order = Vec::new();
        for _ in 0..6 {
            let index = routes.peek(|_| true).unwrap();
            order.push(routes.group(index).partitions[0]);
            routes.on_sent(index);
        }
        assert_eq!(order, [0, 1, 2, 3, 4, 0]);
    }

    #[test]
    fn a_full_broker_is_passed_over() {
        let routes = Routes::new(&[1, 2, 1, 2], 1);
        assert_eq!(routes.group(routes.peek(|broker| broker == 2).unwrap()).partitions, [1]);
        assert_eq!(routes.peek(|_| false), None);
    }

    #[test]
    fn groups_share_a_leader_and_cover_every_partition_once() {
        let routes = Routes::new(&[1, 2, 1, 1, 2], 2);
        let groups: Vec<(i32, Vec<u32>)> =
            (0..3).map(|index| (routes.group(index).broker, routes.group(index).partitions.clone())).collect();
        assert_eq!(groups, [(1, vec![0, 2]), (2, vec![1, 4]), (1, vec![3])]);
    }
}
