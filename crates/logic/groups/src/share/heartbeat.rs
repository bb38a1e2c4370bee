//! ShareGroupHeartbeat: the one request with which a member joins, stays, gets its partitions and leaves.

use std::sync::Arc;

use model::share::ShareConfig;

use super::{Group, Surroundings};
use crate::membership::{self, JOIN_EPOCH, LEAVE_EPOCH};
use crate::record::share::{Change, Current, Profile};
use crate::{Budget, ConsumerBeat, Error, Now, Refusal, Settings, ShareHeartbeat, ShareHeartbeatOutcome, limits};

/// The checks that need no group.
pub(crate) fn validate(request: &ShareHeartbeat<'_>) -> Result<(), Refusal> {
    let ShareHeartbeat { group_id, member_id, member_epoch, rack_id, client_id, client_host, ref topics, .. } =
        *request;
    let texts = [group_id, member_id, client_id, client_host]
        .into_iter()
        .chain(rack_id)
        .chain(topics.iter().flatten().copied());
    membership::refuse_first_fault(&[
        (group_id.trim().is_empty(), "the group id is empty"),
        (member_id.trim().is_empty(), "the member id is empty"),
        (rack_id.is_some_and(|id| id.trim().is_empty()), "the rack id is empty"),
        membership::check_lengths(texts),
        (member_epoch < LEAVE_EPOCH, "the member epoch is below -1"),
        (
            member_epoch == JOIN_EPOCH && topics.as_ref().is_none_or(Vec::is_empty),
            "a member that joins must send its topics",
        ),
    ])
}

impl Group {
    pub(crate) fn heartbeat(
        &mut self,
        now: Now,
        around: &mut Surroundings<'_>,
        request: &ShareHeartbeat<'_>,
        config: &ShareConfig,
    ) -> Result<ShareHeartbeatOutcome, Refusal> {
        self.admit(around.settings, request)?;
        let id = request.member_id;
        let member_id = Arc::<str>::from(request.member_id);
        if request.member_epoch == LEAVE_EPOCH {
            around.records = self.remove(std::slice::from_ref(&member_id));
            return Ok(ShareHeartbeatOutcome {
                beat: membership::leave_response(member_id, LEAVE_EPOCH),
                awaiting_start_offsets: Vec::new(),
            });
        }
        let before = self.members.get(id).map(|member| &member.profile);
        let profile = updated(before, request);
        let mut has_new_topics = false;
        if before != Some(&profile) {
            around.take(Budget::Members, profile.bytes(id).saturating_sub(before.map_or(0, |it| it.bytes(id))))?;
            around.records.push(Change::Member(id, Some(profile.clone())).write(&self.id));
            has_new_topics = before.is_none_or(|before| before.topics != profile.topics);
        }
        let (mut assigned, is_final) = self.target_for(now, around, id, has_new_topics.then_some(&profile))?;
        let awaiting_start_offsets = self.withhold_unstarted_partitions(around, request, config, &mut assigned);
        let current = self.current(id);
        let mut member_epoch = self.group_epoch();
        // A new assignment needs a new member epoch, which shows later whether the member has received it.
        if has_new_topics || assigned != current.assigned && current.member_epoch == member_epoch {
            around.records.push(self.raise_epoch());
            member_epoch = self.next_epoch();
        }
        if member_epoch != current.member_epoch || assigned != current.assigned {
            let next = Current { member_epoch, previous_epoch: request.member_epoch, assigned: assigned.clone() };
            around.records.push(Change::Current(id, Some(next)).write(&self.id));
        }
        // A client sends its topics again after an error, when it may have missed an assignment.
        let is_news = request.member_epoch != member_epoch || request.topics.is_some();
        let longest_ms =
            if is_final && awaiting_start_offsets.is_empty() { i32::MAX } else { limits::SHORT_HEARTBEAT_MS };
        let beat = ConsumerBeat {
            member_id,
            member_epoch,
            heartbeat_interval_ms: config.heartbeat_interval_ms.min(longest_ms),
            assignment: is_news.then(|| Arc::unwrap_or_clone(assigned)),
        };
        Ok(ShareHeartbeatOutcome { beat, awaiting_start_offsets })
    }

    fn admit(&self, settings: &Settings, request: &ShareHeartbeat<'_>) -> Result<(), Refusal> {
        let members_max = membership::members_max(settings.share_max_size);
        let current = self.current(request.member_id);
        match (request.member_epoch, self.members.contains_key(request.member_id)) {
            (JOIN_EPOCH, false) if self.members.len() >= members_max => Err(Refusal::new(
                Error::GroupMaxSizeReached,
                format!("the share group has reached its limit of {members_max} members: see group.share.max.size"),
            )),
            (JOIN_EPOCH, _) | (LEAVE_EPOCH, true) => Ok(()),
            (_, false) if self.is_vacant() => Err(Error::GroupIdNotFound.into()),
            (_, false) => Err(Error::UnknownMemberId.into()),
            (sent, true) if sent == current.member_epoch || sent == current.previous_epoch => Ok(()),
            (_, true) => Err(Error::FencedMemberEpoch.into()),
        }
    }
}

/// Applies the fields that the request has.
fn updated(before: Option<&Arc<Profile>>, request: &ShareHeartbeat<'_>) -> Arc<Profile> {
    let before = before.filter(|_| request.member_epoch != JOIN_EPOCH).cloned().unwrap_or_default();
    let is_bare = request.rack_id.is_none() && request.topics.is_none();
    if is_bare && *before.client_id == *request.client_id && *before.client_host == *request.client_host {
        return before;
    }
    let names = |names: &Vec<&str>| names.iter().copied().map(Arc::from).collect();
    Arc::new(Profile {
        rack_id: request.rack_id.map(Arc::from).or_else(|| before.rack_id.clone()),
        client_id: request.client_id.into(),
        client_host: request.client_host.into(),
        topics: request.topics.as_ref().map_or_else(|| before.topics.clone(), names),
    })
}
