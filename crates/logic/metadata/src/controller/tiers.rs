//! Commits the changes that leaders of tiered partitions propose, such as uploads, and tracks purged tiers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a tier replaces exactly the one that its leader has built on. So a proposal that is late, repeated,
//! or from before tiering was switched off changes nothing.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId, TopicId};
use serde::{Deserialize, Serialize};

use super::brokers::incarnation;
use super::{Decision, IncarnationError};
use crate::change::{Action, Change, SetTiers, TierChange};
use crate::image::{Image, Tier, is_tiered};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierCommit {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The number of the tier that this one replaces; 0 if there is none.
    pub previous: u64,
    pub tier: Tier,
}

/// Combines the acceptable commits of one broker into one change. A request without commits makes an empty change,
/// which advances the history's last change id.
pub fn commit_tiers(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    commits: &[TierCommit],
) -> Decision<Result<Vec<bool>, IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let (mut accepted, mut room) = (BTreeMap::new(), image.room_for_tiers());
    let answers = Vec::from_iter(commits.iter().map(|commit| {
        let id = commit.partition;
        let before = accepted.get(&id).copied().or_else(|| image.tier(id).map(|tier| &**tier));
        let is_accepted = is_acceptable(image, broker, commit, before) && (before.is_some() || room > 0);
        if is_accepted {
            room -= usize::from(before.is_none());
            accepted.insert(id, &commit.tier);
        }
        is_accepted
    }));
    if accepted.is_empty() && !commits.is_empty() {
        return Decision::nothing(Ok(answers));
    }
    let tiers = accepted.into_iter().map(|(id, tier)| TierChange {
        topic_id: id.topic_id.into(),
        partition: id.partition,
        tier: tier.clone(),
    });
    Decision::propose(Ok(answers), Action::SetTiers(SetTiers { tiers: tiers.collect() }))
}

fn is_acceptable(image: &Image, broker: BrokerId, commit: &TierCommit, before: Option<&Tier>) -> bool {
    let TierCommit { partition: id, leader_epoch, previous, tier } = commit;
    let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(*id)) else { return false };
    // After tiering was switched off, the leader still commits the GC horizons by which it removes the objects.
    let is_allowed = is_tiered(&topic.configs) || (before.is_some() && tier.stored.is_none());
    is_allowed
        && (partition.leader, partition.leader_epoch) == (Some(broker), *leader_epoch)
        && *previous == before.map_or(0, |before| before.number)
        && tier.is_valid()
        && before.is_none_or(|before| tier.follows(before))
}

/// Gives the time to the changes that leave purged tiers. Many kinds of request can purge a topic, so the changes of
/// every request pass through here.
pub fn date_purges(image: &Image, changes: &mut [Change], wall_ms: i64) {
    for change in changes {
        if let Some(Action::DeleteTopics(delete)) = &mut change.action
            && delete.ids.iter().filter_map(|id| image.topic((*id).into())).any(|topic| image.may_have_objects(topic))
        {
            delete.at_ms = wall_ms;
        }
    }
}

/// The request may be repeated.
pub fn forget_tier(image: &Image, topic_id: TopicId) -> Decision<()> {
    match image.purged_tier(topic_id) {
        Some(_) => Decision::propose((), Action::ForgetTier(topic_id.into())),
        None => Decision::nothing(()),
    }
}

#[cfg(test)]
mod tests;
