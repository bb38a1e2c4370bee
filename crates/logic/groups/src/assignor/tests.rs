//! Properties of the assignors, over random groups and over large ones.

use super::*;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

fn topic(number: usize) -> TopicId {
    TopicId(format!("{number:032x}").parse().unwrap())
}

#[derive(Clone, Debug)]
struct Group {
    counts: BTreeMap<TopicId, i32>,
    subscriptions: Vec<BTreeSet<TopicId>>,
    owned: Vec<Assignment>,
}

impl Group {
    fn run(&self, assignor: Assignor, is_reversed: bool) -> Vec<Assignment> {
        let ids: Vec<String> = (0..self.subscriptions.len()).map(|at| format!("{at:04}")).collect();
        let mut members: Vec<Member> = (ids.iter().zip(&self.subscriptions).zip(&self.owned))
            .map(|((id, topics), owned)| Member { id, instance_id: None, topics, owned })
            .collect();
        if is_reversed {
            members.reverse();
        }
        assignor.assign(&members, &self.counts)
    }

    /// Checks that each subscribed partition has one owner, which subscribes to it.
    fn assign(&self, assignor: Assignor) -> Vec<Assignment> {
        let assignments = self.run(assignor, false);
        for (assignment, topics) in assignments.iter().zip(&self.subscriptions) {
            assert!(assignment.iter().all(|(topic, indexes)| topics.contains(topic) && !indexes.is_empty()));
        }
        let mut assigned: Vec<_> = assignments.iter().flat_map(partitions).collect();
        assigned.sort();
        let subscribed = self.counts.iter().filter(|(topic, _)| self.subscriptions.iter().any(|s| s.contains(topic)));
        assert!(subscribed.flat_map(|(&topic, &count)| (0..count).map(move |index| (topic, index))).eq(assigned));
        assignments
    }
}

fn partitions(assignment: &Assignment) -> BTreeSet<(TopicId, i32)> {
    assignment.iter().flat_map(|(&topic, indexes)| indexes.iter().map(move |&index| (topic, index))).collect()
}

/// Members may subscribe to unknown topics, and own partitions that are gone or that others own too.
fn groups() -> impl Strategy<Value = Group> {
    let topics = || (0..6_usize).prop_map(topic);
    let member = (btree_set(topics(), 0..5), btree_map(topics(), btree_set(-1..25, 0..12), 0..4));
    (btree_map(topics(), 0..20, 0..6), vec(member, 0..9)).prop_map(|(counts, members)| {
        let (subscriptions, owned) = members.into_iter().unzip();
        Group { counts, subscriptions, owned }
    })
}

proptest! {
    #[test]
    fn the_order_of_members_does_not_matter_and_an_assignment_is_stable(mut group in groups()) {
        for assignor in Assignor::ALL {
            let assignments = group.assign(assignor);
            prop_assert!(group.run(assignor, true).iter().rev().eq(&assignments));
            group.owned = assignments;
            prop_assert_eq!(&group.assign(assignor), &group.owned);
        }
    }

    #[test]
    fn sharing_fills_the_partitions_of_a_pool_equally_and_is_stable(mut group in groups(), most in 1..6_i32) {
        group.counts.values_mut().for_each(|count| *count = most.min(*count));
        let ids = Vec::from_iter((0..group.owned.len()).map(|at| at.to_string()));
        let mut members: Vec<Member> = (ids.iter().zip(&group.subscriptions).zip(&group.owned))
            .map(|((id, topics), owned)| Member { id, instance_id: None, topics, owned })
            .collect();
        let assignments = sharing::assign(&members, &group.counts);
        for Pool { subscribers, topics } in pools(&members, &group.counts) {
            let all = partitions(&topics.into_iter().map(|(topic, count)| (topic, (0..count).collect())).collect());
            for partition in &all {
                let sharers = subscribers.iter().filter(|at| partitions(&assignments[**at]).contains(partition));
                prop_assert_eq!(sharers.count(), subscribers.len().div_ceil(all.len()));
            }
            prop_assert!(subscribers.iter().all(|at| !assignments[*at].is_empty()));
        }
        members.iter_mut().zip(&assignments).for_each(|(member, owned)| member.owned = owned);
        prop_assert_eq!(&sharing::assign(&members, &group.counts), &assignments);
    }

    #[test]
    fn uniform_leaves_no_move_that_improves_the_balance(group in groups()) {
        let assignments = group.assign(Assignor::Uniform);
        for giver in &assignments {
            for (taker, topics) in assignments.iter().zip(&group.subscriptions) {
                let can_take = giver.keys().any(|topic| topics.contains(topic));
                prop_assert!(!can_take || partitions(giver).len() <= partitions(taker).len() + 1);
            }
        }
    }

    #[test]
    fn uniform_moves_the_fewest_partitions_if_subscriptions_are_equal(mut group in groups(), joiners in 1..4_usize) {
        // Different subscriptions make an uneven start, and the member that leaves frees partitions.
        group.owned = group.assign(Assignor::Range).into_iter().skip(1).collect();
        let members = group.owned.len() + joiners;
        group.owned.resize(members, Assignment::new());
        group.subscriptions = vec![group.counts.keys().copied().collect(); members];
        let total = group.counts.values().sum::<i32>() as usize;
        let loads: Vec<usize> = group.owned.iter().map(|owned| partitions(owned).len()).collect();
        let share = total / members;
        let extras = loads.iter().filter(|&&load| load > share).count().min(total % members);
        let most_kept = loads.iter().map(|&load| load.min(share)).sum::<usize>() + extras;

        let assignments = group.assign(Assignor::Uniform);
        let kept = assignments.iter().zip(&group.owned).map(|(new, old)| (&partitions(new) & &partitions(old)).len());
        prop_assert_eq!(kept.sum::<usize>(), most_kept);
    }

    #[test]
    fn range_gives_even_blocks_and_co_partitions(mut group in groups()) {
        let twin = topic(99);
        group.counts.insert(twin, group.counts.get(&topic(0)).copied().unwrap_or(0));
        for topics in group.subscriptions.iter_mut().filter(|topics| topics.contains(&topic(0))) {
            topics.insert(twin);
        }
        for assignment in group.assign(Assignor::Range) {
            prop_assert_eq!(assignment.get(&topic(0)), assignment.get(&twin));
            for (topic, block) in assignment {
                let subscribers = group.subscriptions.iter().filter(|topics| topics.contains(&topic)).count();
                let count = group.counts[&topic] as usize;
                prop_assert!((count / subscribers..=count.div_ceil(subscribers)).contains(&block.len()));
                prop_assert_eq!(block.last().unwrap() - block.first().unwrap() + 1, block.len() as i32);
            }
        }
    }
}

#[test]
fn range_gives_a_static_member_the_same_block_under_a_new_member_id() {
    let (topics, owned) = (&BTreeSet::from([topic(0)]), &Assignment::new());
    for returned_as in ["a", "z"] {
        let members = [("b", None), (returned_as, Some("two")), ("m", Some("one"))];
        let members = members.map(|(id, instance_id)| Member { id, instance_id, topics, owned });
        let assignments = Assignor::Range.assign(&members, &BTreeMap::from([(topic(0), 4)]));
        let blocks: Vec<Vec<i32>> = assignments.iter().map(|a| a[&topic(0)].iter().copied().collect()).collect();
        assert_eq!(blocks, [vec![3], vec![2], vec![0, 1]]);
    }
}

#[test]
fn a_thousand_members_share_fifty_thousand_partitions() {
    let all = |_| (0..100).map(topic).collect();
    let chain = |member: usize| (0..3).map(|step| topic((member / 10 + step) % 100)).collect();
    let scattered = |member: usize| (0..100).filter(|t| (member + 1) * (t + 7) % 1009 < 300).map(topic).collect();
    let shapes: [&dyn Fn(usize) -> BTreeSet<TopicId>; 3] = [&all, &chain, &scattered];
    for shape in shapes {
        let mut group = Group {
            counts: (0..100).map(|number| (topic(number), 500)).collect(),
            subscriptions: (0..1_000).map(shape).collect(),
            owned: vec![Assignment::new(); 1_000],
        };
        // The first member was alone, so nearly all that it has must move.
        group.owned[0] = group.counts.keys().map(|&topic| (topic, (0..500).collect())).collect();
        group.assign(Assignor::Range);
        let assignments = group.assign(Assignor::Uniform);
        let most = assignments.iter().map(|assignment| partitions(assignment).len()).max().unwrap();
        assert!(most <= 55, "a member has {most} partitions");
    }
}
