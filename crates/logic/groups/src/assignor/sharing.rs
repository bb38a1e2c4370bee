//! The assignor of share groups, in which a partition may have several members.
//!
//! A *pool* is a set of topics with the same subscribers. Every partition of a pool gets equally many members: its
//! subscribers divided by its partitions, rounded up, as in Kafka. So spare members help in all partitions, and a
//! member that hangs stops none. Where that number is one, the uniform assignor decides. Elsewhere each subscriber gets
//! one or two partitions, and keeps those that it had if they have room.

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
        let mut pool_members =
            Vec::from_iter(pool.subscribers.iter().map(|&at| TopicPoolMember::new(at, &members[at], &pool.topics)));
        // Members that had the fewest partitions choose first, because they have the fewest chances to keep one of
        // their previous partitions.
        pool_members
            .sort_by_key(|pool_member| (pool_member.previously_owned.len(), members[pool_member.member_index].id));
        assign_topic_pool(&pool.topics, &mut pool_members);
        for pool_member in pool_members {
            for (topic, index) in pool_member.assigned {
                assignments[pool_member.member_index].entry(topic).or_default().insert(index);
            }
        }
    }
    assignments
}

/// A member of a share group, with its partitions in one set of topics that have the same subscribers.
struct TopicPoolMember {
    /// The member's index in the group.
    member_index: usize,
    /// The partitions of the member's previous assignment that it has not been given again yet.
    previously_owned: Vec<Partition>,
    assigned: Vec<Partition>,
}

/// How many more members each partition needs.
type VacanciesByPartition = BTreeMap<Partition, usize>;

impl TopicPoolMember {
    fn new(member_index: usize, member: &Member, topics: &[(TopicId, i32)]) -> TopicPoolMember {
        let topics = topics.iter().filter_map(|(topic, _)| member.owned.get_key_value(topic));
        let owned = topics.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)));
        TopicPoolMember { member_index, previously_owned: owned.collect(), assigned: Vec::new() }
    }

    fn assign_partition(&mut self, partition: Partition, vacancies: &mut VacanciesByPartition) {
        vacancies.entry(partition).and_modify(|count| *count -= 1);
        self.previously_owned.retain(|owned| *owned != partition);
        self.assigned.push(partition);
    }

    fn keep_one_previous(&mut self, vacancies: &mut VacanciesByPartition) {
        let open = self.previously_owned.iter().filter_map(|partition| Some((*vacancies.get(partition)?, *partition)));
        if let Some((1.., partition)) = open.max() {
            self.assign_partition(partition, vacancies);
        }
    }
}

/// Assigns the partitions of `topics` so that each has equally many members. Every member gets one partition, and some
/// get a second one if partitions still lack members.
fn assign_topic_pool(topics: &[(TopicId, i32)], pool_members: &mut [TopicPoolMember]) {
    let partitions = topics.iter().flat_map(|&(topic, count)| (0..count).map(move |index| (topic, index)));
    let members_each = pool_members.len().div_ceil(partitions.clone().count());
    let vacancies = &mut VacanciesByPartition::from_iter(partitions.map(|partition| (partition, members_each)));
    pool_members.iter_mut().for_each(|pool_member| pool_member.keep_one_previous(vacancies));
    let open = list_vacancies(vacancies, pool_members);
    for (pool_member, partition) in
        pool_members.iter_mut().filter(|pool_member| pool_member.assigned.is_empty()).zip(open)
    {
        pool_member.assign_partition(partition, vacancies);
    }
    pool_members.iter_mut().for_each(|pool_member| pool_member.keep_one_previous(vacancies));
    let open = list_vacancies(vacancies, pool_members);
    let mut spare = Vec::from_iter(pool_members.iter_mut().filter(|pool_member| pool_member.assigned.len() == 1));
    for partition in open {
        let at = spare.iter().position(|pool_member| pool_member.assigned != [partition]);
        spare
            .swap_remove(at.expect("more members are spare than a partition has"))
            .assign_partition(partition, vacancies);
    }
}

/// Lists each partition once for each member that it still needs. Entries that could go to a member which had the
/// partition before come last, so that they stay free for that member.
fn list_vacancies(vacancies: &VacanciesByPartition, pool_members: &[TopicPoolMember]) -> Vec<Partition> {
    let mut unclaimed = vacancies.clone();
    let mut claimed = Vec::new();
    for partition in pool_members.iter().flat_map(|pool_member| &pool_member.previously_owned) {
        if let Some(count @ 1..) = unclaimed.get_mut(partition) {
            *count -= 1;
            claimed.push(*partition);
        }
    }
    unclaimed.into_iter().flat_map(|(partition, count)| std::iter::repeat_n(partition, count)).chain(claimed).collect()
}
