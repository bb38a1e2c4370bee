//! The assignor of share groups, in which a partition may have several members.
//!
//! 1. The uniform assignor gives each partition one member.
//! 2. Each member that is left over keeps a partition that it had, or else joins one with the fewest members.
//! 3. Such a member moves if another partition has at least two members fewer.

use std::collections::BTreeMap;

use model::TopicId;

use super::{Assignment, Assignor, Member};

/// The name by which Kafka's tools know the assignor of share groups.
pub(crate) const NAME: &str = "simple";

/// Returns one assignment for each member, in the order of `members`.
pub(crate) fn assign(members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut assignments = Assignor::Uniform.assign(members, partition_counts);
    let mut extras = Extras(partition_counts.iter().map(|(id, count)| (*id, vec![0; *count as usize])).collect());
    let left_over = (0..members.len()).filter(|at| assignments[*at].is_empty());
    let mut left_over: Vec<_> = left_over.map(|at| (extras.keep(&members[at]), at)).collect();
    // Members without a partition come first, because they may fill the gaps.
    left_over.sort_by_key(|(kept, at)| (kept.is_some(), members[*at].id));
    for (kept, at) in left_over {
        assignments[at].extend(extras.choose(&members[at], kept).map(|(topic, index)| (topic, [index].into())));
    }
    assignments
}

type Partition = (TopicId, i32);

/// How many members each partition has beside its first.
struct Extras(BTreeMap<TopicId, Vec<usize>>);

impl Extras {
    fn of(&mut self, (topic, index): Partition) -> Option<&mut usize> {
        self.0.get_mut(&topic)?.get_mut(usize::try_from(index).ok()?)
    }

    fn keep(&mut self, member: &Member) -> Option<Partition> {
        let owned = member.owned.iter().filter(|(topic, _)| member.topics.contains(topic));
        let kept =
            owned.filter_map(|(topic, indexes)| Some((*topic, *indexes.first()?))).find(|it| self.of(*it).is_some())?;
        *self.of(kept)? += 1;
        Some(kept)
    }

    /// `None` if none of the member's topics exists.
    fn choose(&mut self, member: &Member, kept: Option<Partition>) -> Option<Partition> {
        if let Some(kept) = kept {
            *self.of(kept)? -= 1;
        }
        let topics = member.topics.iter().filter_map(|topic| self.0.get_key_value(topic));
        let partitions = topics.flat_map(|(topic, extras)| (0..).map(|index| (*topic, index)).zip(extras));
        let (chosen, _) = partitions.min_by_key(|(partition, extras)| (**extras, Some(*partition) != kept))?;
        *self.of(chosen)? += 1;
        Some(chosen)
    }
}
