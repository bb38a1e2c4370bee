//! Runs the assignor when the members or the topics have changed, and gives the group progress in new partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TopicId;

use super::{Group, Surroundings};
use crate::assignor::{self, Assignment, sharing};
use crate::record::share::Profile;
use crate::{Now, Refusal, limits};

/// The partitions that may be assigned, by the topic ids that clients know.
#[derive(Default)]
struct Assignable<'a> {
    ids: BTreeMap<&'a str, TopicId>,
    counts: BTreeMap<TopicId, i32>,
    /// Some topics must wait for the next batch.
    is_partial: bool,
}

impl Group {
    /// The partitions for the sender of a heartbeat, and whether they are final. `subscribing` is its profile if it joins
    /// or changes its topics.
    pub(super) fn target_for(
        &mut self,
        now: Now,
        around: &mut Surroundings<'_>,
        sender: &str,
        subscribing: Option<&Arc<Profile>>,
    ) -> Result<(Arc<Assignment>, bool), Refusal> {
        let is_current = subscribing.is_none() && self.assigned_version == Some(around.catalog.version());
        if is_current || now.monotonic_ms < self.assign_at {
            return Ok((self.target(sender), is_current));
        }
        let mut profiles: BTreeMap<_, _> =
            self.members.iter().map(|(id, it)| (id.clone(), it.profile.clone())).collect();
        profiles.extend(subscribing.map(|profile| (sender.into(), profile.clone())));
        let names = profiles.values().flat_map(|profile| &profile.topics).map(|name| &**name);
        let Assignable { ids, counts, is_partial } = self.assignable(around, names.clone().collect(), subscribing)?;

        let topics = |profile: &Profile| profile.topics.iter().filter_map(|name| ids.get(&**name)).copied().collect();
        let inputs: Vec<(_, BTreeSet<_>, _)> =
            profiles.iter().map(|(id, it)| (id, topics(it), self.target(id))).collect();
        let members: Vec<_> = inputs
            .iter()
            .map(|(id, topics, owned)| assignor::Member { id, instance_id: None, topics, owned })
            .collect();
        let targets = sharing::assign(&members, &counts).into_iter().map(Arc::new);
        let targets: BTreeMap<_, _> = members.iter().map(|member| member.id).zip(targets).collect();
        self.members.iter_mut().for_each(|(id, member)| member.target = targets.get(&**id).cloned());

        let work = (members.len() + names.count()) as u64 + counts.values().map(|count| *count as u64).sum::<u64>();
        self.assign_at = now.monotonic_ms + (work / limits::ASSIGNED_PER_PAUSE_MS).min(limits::ASSIGNOR_PAUSE_MS);
        self.assigned_version = (!is_partial && around.exceeded.is_none()).then(|| around.catalog.version());
        Ok((targets[sender].clone(), !is_partial))
    }

    fn assignable<'a>(
        &self,
        around: &mut Surroundings<'_>,
        names: BTreeSet<&'a str>,
        subscribing: Option<&Arc<Profile>>,
    ) -> Result<Assignable<'a>, Refusal> {
        let records_max = limits::SHARE_BATCH_BYTES / (limits::SHARE_TOPIC_RECORD_BYTES + self.id.len());
        let mut found = Assignable::default();
        for name in names {
            let Some((public_id, present)) = around.catalog.topic(name) else { continue };
            let Some(id) = around.topics.find(public_id.into()).map(|topic| topic.id.into()) else { continue };
            let mut count = self.counts(id).map_or(0, |counts| counts.present.min(present));
            if around.records.len() >= records_max {
                found.is_partial = true;
            } else if let Err(refusal) = self.count_partitions(around, id, present) {
                // Only a member that asks for a new topic is refused. The others go on with the partitions that they have.
                if count == 0 && subscribing.is_some_and(|profile| profile.topics.contains(name)) {
                    return Err(refusal);
                }
            } else {
                count = present;
            }
            found.ids.insert(name, public_id);
            found.counts.insert(public_id, count);
        }
        Ok(found)
    }

    fn target(&self, member_id: &str) -> Arc<Assignment> {
        let target = self.members.get(member_id).and_then(|member| member.target.clone());
        target.unwrap_or_else(|| self.current(member_id).assigned)
    }

    /// The batch of a heartbeat was refused, and the targets may rely on its records.
    pub(crate) fn forget_targets(&mut self) {
        self.assigned_version = None;
        self.members.values_mut().for_each(|member| member.target = None);
    }
}
