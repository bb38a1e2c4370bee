//! Chooses the data directory of a new replica: of those with room for it, the one with the fewest replicas of its topic,
//! then with the fewest of all.
//!
//! *Which core*: any; pure.
//! *Why* counts and not bytes: a new topic has no size yet, and the partitions of a topic usually grow alike. An empty
//! disk would otherwise get all of the next topic, and all its load.
//! *Why* each shard prefers one directory where the counts allow it: the replicas of a shard then share flush cycles.

use std::collections::BTreeMap;

use model::{ShardId, TopicId};
use uuid::Uuid;

pub(super) struct Spread {
    directories: Vec<Uuid>,
    /// The number of replicas in each directory: in all, and of each topic.
    counts: Vec<usize>,
    of_topics: BTreeMap<(TopicId, usize), usize>,
}

impl Spread {
    /// `directories` must not be empty. `counts` has the number of replicas in each directory. `siblings` has the topic and
    /// the directory of each replica of the topics that will get further ones.
    pub(super) fn new(
        directories: Vec<Uuid>,
        counts: &BTreeMap<Uuid, usize>,
        siblings: impl Iterator<Item = (TopicId, Uuid)>,
    ) -> Spread {
        let counts = directories.iter().map(|id| counts.get(id).copied().unwrap_or(0)).collect();
        let mut of_topics = BTreeMap::new();
        for (topic, directory) in siblings {
            if let Some(index) = directories.iter().position(|id| *id == directory) {
                *of_topics.entry((topic, index)).or_default() += 1;
            }
        }
        Spread { directories, counts, of_topics }
    }

    /// Returns the directory for a further replica. Only those with the lowest `rank` are considered.
    pub(super) fn add(&mut self, topic: TopicId, shard: ShardId, rank: impl Fn(Uuid) -> u64) -> Uuid {
        let count = self.directories.len();
        let from_preferred = (0..count).map(|step| (shard.0 + step) % count);
        let load = |index: &usize| (self.of_topics.get(&(topic, *index)).copied().unwrap_or(0), self.counts[*index]);
        let index = from_preferred
            .min_by_key(|index| (rank(self.directories[*index]), load(index)))
            .expect("there is a directory");
        self.counts[index] += 1;
        *self.of_topics.entry((topic, index)).or_default() += 1;
        self.directories[index]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn spread(directories: u128, held_in_first: usize) -> Spread {
        let held = std::iter::repeat_n((topic(0), Uuid::from_u128(0)), held_in_first);
        Spread::new(
            (0..directories).map(Uuid::from_u128).collect(),
            &[(Uuid::from_u128(0), held_in_first)].into(),
            held,
        )
    }

    #[test]
    fn a_large_topic_spreads_evenly_and_small_ones_fill_an_added_directory() {
        let mut spread = spread(2, 100);
        (0..8).for_each(|_| _ = spread.add(topic(1), ShardId(0), |_| 0));
        assert_eq!(spread.counts, [104, 4]);
        (2..12).for_each(|number| _ = spread.add(topic(number), ShardId(0), |_| 0));
        assert_eq!(spread.counts, [104, 14]);
    }

    #[test]
    fn partitions_that_go_round_the_shards_keep_each_shard_in_one_directory() {
        let mut spread = spread(8, 0);
        for shard in (0..640).map(|partition| (13 + partition) % 64) {
            assert_eq!(spread.add(topic(1), ShardId(shard), |_| 0).as_u128(), shard as u128 % 8);
        }
    }
}
