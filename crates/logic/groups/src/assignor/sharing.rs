//! The assignor of share groups, in which a partition may have several members.
//!
//! Every partition of a pool gets equally many members: its subscribers divided by its partitions, rounded up, as in
//! Kafka. So spare members help in all partitions, and a member that hangs stops none. Where that number is one, the
//! uniform assignor decides. Elsewhere each subscriber gets one or two partitions, and keeps those that it had if they
//! have room.

use std::collections::BTreeMap;

use model::TopicId;

use super::{Assignment, Assignor, Member, pools};

/// The name by which Kafka's tools know the assignor of share groups.
pub(crate) const NAME: &str = "simple";

type Partition = (TopicId, i32);

/// Returns one assignment for each member, in the order of `members`.
pub(crate) fn assign(members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let (shared, exclusive): (Vec<_>, Vec<_>) = pools(members, partition_counts)
        .into_iter()
        .partition(|pool| pool.subscribers.len() > pool.topics.iter().map(|(_, count)| *count as usize).sum());
    let exclusive = exclusive.into_iter().flat_map(|pool| pool.topics).collect();
    let mut assignments = Assignor::Uniform.assign(members, &exclusive);
    for pool in shared {
        let mut sharers =
            Vec::from_iter(pool.subscribers.iter().map(|&at| Sharer::new(at, &members[at], &pool.topics)));
        // The members with the least choice come first.
        sharers.sort_by_key(|sharer| (sharer.owned.len(), members[sharer.at].id));
        share(&pool.topics, &mut sharers);
        for sharer in sharers {
            for (topic, index) in sharer.assigned {
                assignments[sharer.at].entry(topic).or_default().insert(index);
            }
        }
    }
    assignments
}

/// A member, with its partitions in one pool.
struct Sharer {
    at: usize,
    /// Those of its previous target that it has not been given again.
    owned: Vec<Partition>,
    assigned: Vec<Partition>,
}

/// How many more members each partition needs.
type Vacancies = BTreeMap<Partition, usize>;

impl Sharer {
    fn new(at: usize, member: &Member, topics: &[(TopicId, i32)]) -> Sharer {
        let topics = topics.iter().filter_map(|(topic, _)| member.owned.get_key_value(topic));
        let owned = topics.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)));
        Sharer { at, owned: owned.collect(), assigned: Vec::new() }
    }

    fn take(&mut self, partition: Partition, vacancies: &mut Vacancies) {
        vacancies.entry(partition).and_modify(|count| *count -= 1);
        self.owned.retain(|owned| *owned != partition);
        self.assigned.push(partition);
    }

    fn keep_one(&mut self, vacancies: &mut Vacancies) {
        let open = self.owned.iter().filter_map(|partition| Some((*vacancies.get(partition)?, *partition)));
        if let Some((1.., partition)) = open.max() {
            self.take(partition, vacancies);
        }
    }
}

/// Gives every member a first partition, and then fills the remaining vacancies with second ones.
fn share(topics: &[(TopicId, i32)], sharers: &mut [Sharer]) {
    let partitions = topics.iter().flat_map(|&(topic, count)| (0..count).map(move |index| (topic, index)));
    let members_each = sharers.len().div_ceil(partitions.clone().count());
    let vacancies = &mut Vacancies::from_iter(partitions.map(|partition| (partition, members_each)));
    sharers.iter_mut().for_each(|sharer| sharer.keep_one(vacancies));
    let open = unclaimed_first(vacancies, sharers);
    for (sharer, partition) in sharers.iter_mut().filter(|sharer| sharer.assigned.is_empty()).zip(open) {
        sharer.take(partition, vacancies);
    }
    sharers.iter_mut().for_each(|sharer| sharer.keep_one(vacancies));
    let open = unclaimed_first(vacancies, sharers);
    let mut spare = Vec::from_iter(sharers.iter_mut().filter(|sharer| sharer.assigned.len() == 1));
    for partition in open {
        let at = spare.iter().position(|sharer| sharer.assigned != [partition]);
        spare.swap_remove(at.expect("more members are spare than a partition has")).take(partition, vacancies);
    }
}

/// One entry for each vacancy. Those that a previous owner could fill come last.
fn unclaimed_first(vacancies: &Vacancies, sharers: &[Sharer]) -> Vec<Partition> {
    let mut unclaimed = vacancies.clone();
    let mut claimed = Vec::new();
    for partition in sharers.iter().flat_map(|sharer| &sharer.owned) {
        if let Some(count @ 1..) = unclaimed.get_mut(partition) {
            *count -= 1;
            claimed.push(*partition);
        }
    }
    unclaimed.into_iter().flat_map(|(partition, count)| std::iter::repeat_n(partition, count)).chain(claimed).collect()
}
