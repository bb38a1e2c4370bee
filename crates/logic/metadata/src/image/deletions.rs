//! Remembers the deletions of topics, so that a broker can check whether it may destroy their records.
//!
//! *Which core*: any. Pure.
//! *Invariants*: absence is not deletion. The metadata may have lost its last changes in a recovery, or be older than
//! a broker's files, so only a deletion that it remembers counts. It remembers the last [`DELETIONS_KEPT`].

use std::sync::Arc;

use model::{LeaderEpoch, TopicId};

use super::recover::LEADER_EPOCH_STEP;
use super::{Image, Partition};
use crate::limits::DELETIONS_KEPT;

impl Image {
    /// Whether the topic is known to have been deleted on purpose.
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.deletions.contains(&id)
    }

    pub(super) fn remember_deletion(&mut self, id: TopicId) {
        if self.remembers_deletions() {
            let deletions = Arc::make_mut(&mut self.deletions);
            if deletions.len() >= DELETIONS_KEPT {
                deletions.pop_front();
            }
            deletions.push_back(id);
        }
    }
}

impl Partition {
    /// Whether its leaders have inherited every record that was committed up to `epoch`. They may lack some after an
    /// unclean election, and after a recovery or a restore, which shows as a jump of the leader epoch.
    pub fn descends_from(&self, epoch: LeaderEpoch) -> bool {
        let distance = self.leader_epoch.0.saturating_sub(epoch.0);
        self.unclean_epoch <= epoch && (0..LEADER_EPOCH_STEP / 2).contains(&distance)
    }
}

#[cfg(test)]
mod tests {
    use model::Id;
    use model::level;

    use super::*;
    use crate::change::{Action, Change, CreateTopics, DeleteTopics, PartitionRecord, SetFeature, TopicRecord};
    use crate::image::Delta;

    fn id(low: usize) -> Id {
        Id { high: 1, low: low as u64 }
    }

    fn apply(image: &Image, action: Action) -> (Image, Delta) {
        image.apply(image.version() + 1, &Change::new(action)).unwrap()
    }

    fn with_topics(level: u32, count: usize) -> Image {
        let partitions = vec![PartitionRecord { replicas: vec![1], isr: vec![1], leader: 1, ..Default::default() }];
        let topic = |low| TopicRecord {
            id: id(low),
            name: format!("t{low}"),
            partitions: partitions.clone(),
            ..Default::default()
        };
        let feature = SetFeature { name: level::FEATURE.to_owned(), level };
        let (image, _) = apply(&Image::empty("c", []), Action::SetFeature(feature));
        apply(&image, Action::CreateTopics(CreateTopics { topics: (0..count).map(topic).collect() })).0
    }

    fn delete(image: &Image, count: usize) -> (Image, Delta) {
        apply(image, Action::DeleteTopics(DeleteTopics { ids: (0..count).map(id).collect(), at_ms: 0 }))
    }

    #[test]
    fn a_snapshot_tells_a_deleted_topic_from_an_absent_one() {
        let before = with_topics(level::OLDEST, 2);
        let after = Image::from_bytes(&delete(&with_topics(level::OLDEST, 1), 1).0.to_bytes()).unwrap();
        let delta = Delta::between(&before, &after);
        assert_eq!(delta.topics_deleted.len(), 2);
        assert_eq!(delta.topics_absent, [id(1).into()].into());
        let mut joined = Delta::default();
        joined.join(delta.clone());
        assert_eq!(joined, delta);
    }

    #[test]
    fn only_the_last_deletions_are_remembered() {
        let (image, delta) = delete(&with_topics(level::OLDEST, DELETIONS_KEPT + 1), DELETIONS_KEPT + 1);
        assert_eq!([0, 1, DELETIONS_KEPT].map(|low| image.was_deleted(id(low).into())), [false, true, true]);
        assert!(delta.topics_absent.is_empty(), "a broker that applies the entry has seen them all");
    }

    #[test]
    fn at_an_old_level_only_the_entry_shows_a_deletion() {
        let (image, delta) = delete(&with_topics(8, 1), 1);
        assert!(!image.was_deleted(id(0).into()) && delta.topics_absent.is_empty());
    }

    #[test]
    fn unclean_elections_and_recoveries_break_the_descent() {
        let descends = |leader_epoch, unclean_epoch, epoch| {
            let record = PartitionRecord { leader_epoch, unclean_epoch, ..Default::default() };
            Partition::from(&record).descends_from(LeaderEpoch(epoch))
        };
        assert!(descends(7, 0, 0) && descends(7, 5, 5) && descends(7, 5, 7));
        assert!(!descends(7, 5, 4), "an unclean election");
        assert!(!descends(7, 0, 8), "the metadata is older than the log");
        assert!(!descends(7 + LEADER_EPOCH_STEP, 0, 9), "a recovery that has lost two elections");
    }
}
